"""Parses the statements about routines, and those that all kinds of objects have."""
