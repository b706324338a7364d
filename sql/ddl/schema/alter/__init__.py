"""Changes tables: ALTER TABLE, ALTER INDEX, DROP INDEX, REINDEX, COMMENT ON.  Start with `actions`."""
