"""Further functions of texts: `byte_strings` and encodings, `letter_cases`, `unicode_forms`, `trigrams`, and `match_positions`."""

from dsdb.sql.functions.texts import byte_strings, letter_cases, match_positions, trigrams, unicode_forms

TABLES = (byte_strings, letter_cases, match_positions, trigrams, unicode_forms)
"""Importing these modules registers their overloads."""
