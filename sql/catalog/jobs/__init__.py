"""The stored rows of work that outlives a statement: schema changes and scheduled backups."""
