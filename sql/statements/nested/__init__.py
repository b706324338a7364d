"""Runs the statements of routines within the statement that calls them.  Start with `runner`."""
