"""Further functions of texts: `byte_strings` and encodings, `unicode_forms`, `trigrams`, and `match_positions`."""

from dsdb.sql.functions.texts import byte_strings, match_positions, trigrams, unicode_forms

TABLES = (byte_strings, match_positions, trigrams, unicode_forms)
"""Importing these modules registers their overloads."""
