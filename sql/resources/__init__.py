"""Limits on the size, memory and processor time of statements."""
