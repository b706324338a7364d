"""The syntax of INSERT, UPDATE, DELETE and MERGE."""
