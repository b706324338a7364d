"""PEP 249's type objects and constructors, and its optional attributes of connections.

The type codes in `Cursor.description` are members of `types.type_name.TypeName`.  A type object equals all type codes of its group.
"""

import datetime
import time
from collections.abc import Sequence
from typing import NoReturn

from dsdb import errors
from dsdb.driver.frames.change_stream import ChangeStreams

Date = datetime.date
Time = datetime.time
Timestamp = datetime.datetime
Binary = bytes


def DateFromTicks(ticks: float) -> datetime.date:  # noqa: N802, RUF100
    """Return the local date for a time in seconds since the epoch."""
    return datetime.date(*time.localtime(ticks)[:3])


def TimeFromTicks(ticks: float) -> datetime.time:  # noqa: N802, RUF100
    """Return the local time of day for a time in seconds since the epoch."""
    return datetime.time(*time.localtime(ticks)[3:6])


def TimestampFromTicks(ticks: float) -> datetime.datetime:  # noqa: N802, RUF100
    """Return the local date and time for a time in seconds since the epoch."""
    return datetime.datetime(*time.localtime(ticks)[:6])


class TypeObject:
    """An object that equals all type codes of a group, for example `description[0][1] == dsdb.NUMBER`."""

    def __init__(self, name: str, *codes: int) -> None:
        self.name = name
        self.codes = frozenset(codes)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, TypeObject):
            return self.codes == other.codes
        return isinstance(other, int) and other in self.codes

    def __hash__(self) -> int:
        return hash(self.codes)

    def __repr__(self) -> str:
        return f"dsdb.{self.name}"


# These are the numbers of TypeName.  It is not imported, to keep `import dsdb` fast.  A test compares them.
STRING = TypeObject("STRING", 8, 9, 10, 18, 19, 20, 21)
BINARY = TypeObject("BINARY", 11)
NUMBER = TypeObject("NUMBER", 2, 3, 4, 5, 6, 7)
DATETIME = TypeObject("DATETIME", 12, 13, 14, 15, 16, 50)
ROWID = TypeObject("ROWID")


class ConnectionExtensions(ChangeStreams):
    """PEP 249's optional attributes of a connection: the exceptions, and the notices as messages.  Also its streams of changes."""

    Warning = errors.Warning
    Error = errors.Error
    InterfaceError = errors.InterfaceError
    DatabaseError = errors.DatabaseError
    DataError = errors.DataError
    OperationalError = errors.OperationalError
    IntegrityError = errors.IntegrityError
    InternalError = errors.InternalError
    ProgrammingError = errors.ProgrammingError
    NotSupportedError = errors.NotSupportedError

    @property
    def notices(self) -> Sequence[str]:
        """The latest notices of the session."""
        raise NotImplementedError

    @property
    def messages(self) -> list[tuple[type[errors.Warning], str]]:
        """The notices in the form of PEP 249: pairs of an exception class and a text."""
        return [(errors.Warning, notice) for notice in self.notices]

    def __reduce__(self) -> NoReturn:
        raise TypeError("a connection cannot be pickled or copied: connect anew in the other process, or use clone()")
