"""The names that PostgreSQL gives to indexes and constraints without one, by which later migrations refer to them.

table_column_column_suffix      at most 63 bytes, with a number if the name is taken
"""

from collections.abc import Callable, Sequence
from itertools import count

from dsdb.sql.bind.queries.output_names import UNNAMED
from dsdb.sql.text.names import generated_name


def default_name(table: str, columns: Sequence[str], suffix: str, is_taken: Callable[[str], bool]) -> str:
    """Return the first name that is not taken."""
    names = (generated_name(table, "_".join(columns), f"{suffix}{number or ''}") for number in count())
    return next(name for name in names if not is_taken(name))


def free_sequence_name(wanted: str, table: str, columns: Sequence[str], is_taken: Callable[[str], bool]) -> str:
    """Return the name that a column's sequence wants, with a number if it is taken.  columns: those that may have given it."""
    for column in columns:
        if generated_name(table, column, "seq") == wanted:
            return default_name(table, [column], "seq", is_taken)
    return next(name for number in count() if not is_taken(name := f"{wanted}{number or ''}"))


def index_words(names: Sequence[str]) -> list[str]:
    """Return different words for the keys and included columns of an index.  names: those that a query would give them."""
    words: list[str] = []
    for name in names:
        base = "expr" if name == UNNAMED else name
        words.append(next(word for number in count() if (word := f"{base}{number or ''}") not in words))
    return words
