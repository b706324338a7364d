"""Runs statements.  Its folders are floors, from `statements` at the top down to `connection` (docs/internals/queries.md)."""
