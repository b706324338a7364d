"""Runs queries in DuckDB, which has no access to anything but its input tables.  Start with `query_runner`."""
