"""Creates and removes databases, schemas, tables, views, types and routines.  Start with `statements`."""
