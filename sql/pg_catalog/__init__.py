"""The rows of pg_catalog, information_schema and system, and the text of dumps.  Start with `system_rows`."""
