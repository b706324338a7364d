"""Decides how one run in the engine goes, by its parameters and estimates, and prints its stages.  Start with `strategy`."""
