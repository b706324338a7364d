"""Row factories, named as psycopg's: `dsdb.connect(url, row_factory=dsdb.rows.dict_row)`.

A factory is called with the cursor once for each result.  It returns the function that makes a row from a tuple of values.
"""

import functools
from collections import namedtuple
from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Any, Protocol, TypeAlias, TypeVar

from dsdb.errors import ProgrammingError

T = TypeVar("T")
RowMaker: TypeAlias = Callable[[Sequence[Any]], T]


class Described(Protocol):
    """The part of a cursor that these factories use."""

    @property
    def description(self) -> Sequence[Sequence[Any]] | None:
        """The columns, each with its name first."""


def tuple_row(cursor: Described) -> RowMaker[tuple[Any, ...]]:
    """Make tuples, as without a factory."""
    return tuple


def dict_row(cursor: Described) -> RowMaker[dict[str, Any]]:
    """Make dictionaries.  Of several columns with one name, they have the last."""
    names = _names(cursor)
    return lambda values: dict(zip(names, values))


def namedtuple_row(cursor: Described) -> RowMaker[Any]:
    """Make named tuples.  A column whose name is repeated, or is no identifier, is named by its position: `_0`."""
    return _namedtuple_maker(_names(cursor))


def scalar_row(cursor: Described) -> RowMaker[Any]:
    """Take the value of the first column.  Raises ProgrammingError if there is none."""
    if not cursor.description:
        raise ProgrammingError("scalar_row needs a result with a column")
    return itemgetter(0)


def kwargs_row[T](make: Callable[..., T]) -> Callable[[Described], RowMaker[T]]:
    """Return a factory that calls a function with a keyword argument for each column."""

    def factory(cursor: Described) -> RowMaker[T]:
        names = _names(cursor)
        return lambda values: make(**dict(zip(names, values)))

    return factory


def class_row[T](cls: type[T]) -> Callable[[Described], RowMaker[T]]:
    """Return a factory for a dataclass, or another class that takes the columns as keyword arguments."""
    return kwargs_row(cls)


def args_row[T](make: Callable[..., T]) -> Callable[[Described], RowMaker[T]]:
    """Return a factory that calls a function with a positional argument for each column."""
    return lambda cursor: lambda values: make(*values)


def _names(cursor: Described) -> tuple[str, ...]:
    return tuple([column[0] for column in cursor.description or ()])


@functools.lru_cache(maxsize=512)
def _namedtuple_maker(names: tuple[str, ...]) -> RowMaker[Any]:
    define: Callable[..., Any] = namedtuple  # type checkers accept only constant names in a direct call
    make: RowMaker[Any] = define("Row", names, rename=True)._make
    return make
