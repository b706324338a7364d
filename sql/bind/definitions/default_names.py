"""The names that PostgreSQL gives to indexes and constraints without one, by which later migrations refer to them.

table_column_column_suffix      at most 63 bytes, with a number if the name is taken
"""

from collections.abc import Callable, Sequence
from itertools import count

from dsdb.sql.bind.queries.output_names import UNNAMED

NAME_BYTES_MAX = 63


def default_name(table: str, columns: Sequence[str], suffix: str, is_taken: Callable[[str], bool]) -> str:
    """Return the first name that is not taken."""
    names = (_shortened(table.encode(), "_".join(columns).encode(), f"{suffix}{number or ''}") for number in count())
    return next(name for name in names if not is_taken(name))


def index_words(names: Sequence[str]) -> list[str]:
    """Return different words for the keys and included columns of an index.  names: those that a query would give them."""
    words: list[str] = []
    for name in names:
        base = "expr" if name == UNNAMED else name
        words.append(next(word for number in count() if (word := f"{base}{number or ''}") not in words))
    return words


def _shortened(table: bytes, columns: bytes, suffix: str) -> str:
    """Join the parts of a name, and cut the longer one until it fits."""
    room = NAME_BYTES_MAX - len(suffix) - 1 - bool(columns)
    kept = min(len(columns), max(room // 2, room - len(table)))
    parts = [table[: room - kept], *([columns[:kept]] if columns else [])]
    return "_".join([*(part.decode(errors="ignore") for part in parts), suffix])
