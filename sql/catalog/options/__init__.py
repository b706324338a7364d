"""PostgreSQL's options of tables and indexes that are checked and kept, and have no effect."""
