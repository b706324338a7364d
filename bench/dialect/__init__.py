"""Compares dsdb's dialect `duckdb` with DuckDB."""
