"""Functions and operators of network addresses."""
