"""Changes a table and its stored rows while it is in use.  Start with `table_change`."""
