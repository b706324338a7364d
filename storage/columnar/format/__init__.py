"""The stored form of a columnar block: its directory entry, its keys and its columns.  Start with `directory_entry`."""
