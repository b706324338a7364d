"""Functions and operators of times of day with a zone."""
