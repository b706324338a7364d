"""Aggregate and window functions.  Start with `general`."""
