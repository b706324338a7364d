"""Limits the memory of functions: the length of a text, bytea or array that one returns, and the pieces into which it takes a text apart.

The sizes of the pieces were measured with short words and small values, which need most.
"""

from collections.abc import Callable, Sequence
from contextlib import closing
from typing import Any

from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.resources.memory_budget import Holding

FORMATTING = ("format", "NEWER_FORMAT")
LENGTHENING = frozenset({"repeat", "lpad", "rpad", *FORMATTING, "factorial", "array_fill"})
"""Functions that can make very long values of short ones.  They run only where their time and memory count."""
INLINE_CHARS_MAX = 16_384
"""Longest result that DuckDB's own repeat, lpad and replace build, for 2,048 rows at a time.  Longer ones use the Python UDF, which
checks limits.  DuckDB also computes branches of CASE that are not taken if they are constant, so they must be harmless too."""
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


UNCOUNTED_CHARS = 256 << 10
"""Calls with no longer argument run whatever memory the session has left."""
JSON_ITEM_BYTES = 200
"""Memory for each key and each value of a document that is parsed, changed and printed."""

_TIMES = {
    name: times
    for times, names in {
        4: "to_tsvector",
        13: "initcap split_part string_to_array regexp_split_to_array",
        40: "xpath xpath_exists xmlexists XML_ROWS",
        27: "plainto_tsquery phraseto_tsquery websearch_to_tsquery to_tsquery like_escape",
        80: "ts_headline TS_DEBUG json_to_tsvector jsonb_to_tsvector to_char LOWER_IN show_trgm",
    }.items()
    for name in names.split()
}
"""Bytes for each character of the longest argument, by the function's name."""
_TRIGRAM_OPERATORS = frozenset({"%", "<%", "%>", "<<%", "%>>", "<->", "<<->", "<->>", "<<<->", "<->>>"})
_JSON_PARSERS = frozenset({"@>", "<@", "?", "?|", "?&", "||", "-", "#-", "@?", "@@", "WITH_MEMBER", "ELEMENTS", "ELEMENT_TEXTS"})
"""These parse a whole document, as do the functions whose names begin with `json`."""


def with_working_memory(name: str, arguments: Sequence[str], evaluate: Callable[..., Any]) -> Callable[..., Any]:
    """Return the Python function of an overload, which raises OutOfMemoryError if the session lacks the memory for a call."""
    is_trigrams = tuple(arguments) == ("text", "text") and ("similarity" in name or name in _TRIGRAM_OPERATORS)
    times = _TIMES["show_trgm"] if is_trigrams else _TIMES.get(name, 0)
    is_json = not {"json", "jsonb"}.isdisjoint(arguments) and (name in _JSON_PARSERS or name.startswith("json"))
    if not is_json and not (times and not {"text", "json", "jsonb"}.isdisjoint(arguments)):
        return evaluate

    def counted(*values: Any) -> Any:
        for value in values:
            if type(value) is str and len(value) > UNCOUNTED_CHARS:
                break
        else:
            return evaluate(*values)
        text = max([value for value in values if type(value) is str], key=len)
        size = times * len(text) or 2 * len(text) + JSON_ITEM_BYTES * (text.count(",") + text.count(":"))
        with closing(Holding()) as holding:
            holding.cover_or_fail(size, f"{name.lower()} of so long a value needs")
            return evaluate(*values)

    return counted
