"""Runs schema changes beside other statements: their jobs, backfills and validations.  Start with `online_change`."""
