"""Everything that prints or runs the SQL of DuckDB, the engine for queries over many rows."""
