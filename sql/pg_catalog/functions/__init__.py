"""Answers the functions that read the catalogue or the session.  Start with `reader`."""
