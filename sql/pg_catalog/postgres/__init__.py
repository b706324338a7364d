"""The rows of schema `pg_catalog`.  Start with `tables`."""
