"""The limit on the length of a text, bytea or array that a function returns."""

from typing import Any

from dsdb.sql.errors import ProgramLimitError

RESULT_CHARS_MAX = 64 << 20
RESULT_ITEMS_MAX = 8 << 20


def check_length(length: int) -> None:
    """Check the length of a result before building it.  Raises ProgramLimitError."""
    if length > RESULT_CHARS_MAX:
        raise ProgramLimitError(f"requested length too large: a function returns at most {RESULT_CHARS_MAX} characters")


def check_items(count: float) -> None:
    """Check the number of an array's items before building it.  Raises ProgramLimitError."""
    if count > RESULT_ITEMS_MAX:
        raise ProgramLimitError(f"array size exceeds the maximum allowed ({RESULT_ITEMS_MAX})")


def concatenate(left: Any, right: Any) -> Any:
    """Concatenate two texts or two byteas.  Raises ProgramLimitError."""
    check_length(len(left) + len(right))
    return left + right
