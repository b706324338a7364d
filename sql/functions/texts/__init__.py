"""Further functions of texts: `byte_strings`, `letter_cases`, `unicode_forms`, `trigrams`, `similar`, and `match_positions`."""

from dsdb.sql.functions.texts import byte_strings, letter_cases, match_positions, similar, trigrams, unicode_forms

TABLES = (byte_strings, letter_cases, match_positions, similar, trigrams, unicode_forms)
"""Importing these modules registers their overloads."""
