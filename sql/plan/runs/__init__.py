"""Decides how one run in DuckDB goes, by its parameters and estimates, and prints its stages.  Start with `strategy`."""
