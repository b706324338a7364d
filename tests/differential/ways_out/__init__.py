"""Compares all the ways in which a result leaves dsdb."""
