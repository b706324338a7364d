"""Further functions of texts: `byte_strings` and encodings, `unicode_forms`, and the `match_positions` of regular expressions."""

from dsdb.sql.functions.texts import byte_strings, match_positions, unicode_forms

TABLES = (byte_strings, match_positions, unicode_forms)
"""Importing these modules registers their overloads."""
