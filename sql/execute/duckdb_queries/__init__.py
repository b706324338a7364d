"""Runs the stages of a query in DuckDB.  Start with `select`."""
