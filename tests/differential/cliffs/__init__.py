"""The search for cliffs: statements that cost dsdb far more than PostgreSQL."""
