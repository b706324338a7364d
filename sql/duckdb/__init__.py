"""Everything that prints or runs the SQL of DuckDB, which runs queries over many rows."""
