"""Defines, alters, drops and shows the objects of the catalogue."""
