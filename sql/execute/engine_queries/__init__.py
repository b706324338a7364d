"""Runs the stages of a query in the engine.  Start with `select`."""
