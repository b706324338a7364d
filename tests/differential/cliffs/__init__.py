"""The search for cliffs: statements for which dsdb reads far more rows than PostgreSQL."""
