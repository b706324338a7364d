"""Explains a character that the encoding of standard output lacks.  No command replaces it, because the output may be data."""

import sys


def describe_unwritable(error: UnicodeEncodeError) -> str:
    """Return the message for the user."""
    character = f"the character U+{ord(error.object[error.start]):04X}"
    if error.encoding == "utf-8":
        return f"a text has {character}, which is not valid Unicode. Check the encoding of your input."
    return f"the output's encoding {sys.stdout.encoding} lacks {character}. Set PYTHONIOENCODING=utf-8 in the environment."
