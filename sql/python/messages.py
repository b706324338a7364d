"""The messages between a node and a worker.  They take turns, and each has its length in four bytes before it.

    node                     worker
    Call        ─────────▶
                ◀─────────   a Request: plpy.execute(…)
    Call        ─────────▶       the query calls a function in Python, in the same worker
                ◀─────────       Returned
    Answer      ─────────▶
                ◀─────────   Returned or Failure

Values reach the worker as PL/Python has them: bool, int, float, Decimal, bytes, list, dict for a row, and str for all other types.  They
return as their `Shape` says.
"""

import enum
from decimal import Decimal
from typing import Any, TypeAlias

import msgspec

MESSAGE_BYTES_MAX = 64 << 20
LENGTH_BYTES = 4
ROWS_PER_MESSAGE = 500
"""Rows of a set or a result go in parts, so that converting one does not hold the node's event loop."""
_DECIMAL = 1


class Form(enum.IntEnum):
    """How the worker converts a Python value for a type."""

    TEXT = 0
    """By str().  The node reads the type's text form."""
    BOOL = 1
    BYTES = 2
    ARRAY = 3
    ROW = 4
    """To a list of its fields; a str stays one."""
    VOID = 5


class Shape(msgspec.Struct, frozen=True, array_like=True):
    """What the worker knows of a type.  parts: of the items of an array, or of the fields of a row; names: of these fields."""

    form: Form
    parts: "tuple[Shape, ...]" = ()
    names: tuple[str, ...] = ()


class Source(msgspec.Struct, frozen=True, array_like=True):
    """A function's text.  kind: function, procedure or block; names: of its inputs, "" for one without a name."""

    kind: str
    name: str
    body: str
    names: tuple[str, ...] = ()


class ArrowSource(msgspec.Struct, frozen=True, array_like=True):
    """A function over Arrow arrays.  arguments, result: serialised schemas of the batches that it takes and gives."""

    source: Source
    arguments: bytes
    result: bytes
    is_strict: bool


class _Message(msgspec.Struct, frozen=True, array_like=True, tag=True):
    pass


class Check(_Message, frozen=True):
    """Compile a function."""

    source: Source


class Call(_Message, frozen=True):
    """Run a function.  owner: identifies its SD; trigger: its TD; ended: sessions whose SD and GD the worker can drop."""

    source: Source
    session: int
    owner: tuple[int, int]
    arguments: list[Any]
    result: Shape
    returns_set: bool
    trigger: dict[str, Any] | None
    ended: list[int]


class ArrowCall(_Message, frozen=True):
    """Run a function over a serialised record batch.  function: an encoded `ArrowSource`; batch: any buffer, which arrives as bytes."""

    function: bytes
    batch: Any


class Answer(_Message, frozen=True):
    """The result of a Request."""

    value: Any = None


class Unwind(_Message, frozen=True):
    """Answers a Request if the statement ends for a reason that the function must not catch, such as a conflict or a cancellation."""


class Returned(_Message, frozen=True):
    """The end of a call.  value: for a set its last rows; has_state: whether the worker keeps SD, GD or globals for the session."""

    value: Any = None
    has_state: bool = False


class Failure(_Message, frozen=True):
    """The end of a call by an error, or the answer to a Request that has failed.  fields: `detail`, `hint` and others of a SqlError."""

    sqlstate: str
    message: str
    fields: dict[str, str] = {}
    has_state: bool = False


class Rows(_Message, frozen=True):
    """Further rows of the set that the function returns."""

    values: list[Any]


class Log(_Message, frozen=True):
    """plpy.notice() and its relatives."""

    severity: str
    message: str
    sqlstate: str | None
    fields: dict[str, str]


class Prepare(_Message, frozen=True):
    """Check a text.  The answer has the shapes of the types."""

    text: str
    types: list[str]


class Execute(_Message, frozen=True):
    """Run statements; limit: 0 for all rows.  The answer is a `Table`, or the name of the cursor."""

    text: str
    types: list[str]
    values: list[Any]
    limit: int = 0
    is_cursor: bool = False


class MoreRows(_Message, frozen=True):
    """Send the next rows of the last `Table`."""


class Subtransaction(_Message, frozen=True):
    """Begin a subtransaction."""


class EndSubtransaction(_Message, frozen=True):
    """End the innermost one."""

    commit: bool


class EndTransaction(_Message, frozen=True):
    """plpy.commit() or plpy.rollback()."""

    commit: bool


class Table(msgspec.Struct, frozen=True, array_like=True):
    """The result of a statement.  status: as PostgreSQL's SPI has it; columns: name, oid and modifier; length: of all its rows."""

    status: int
    count: int
    columns: list[tuple[str, int, int]] | None
    length: int
    rows: list[Any]


Request: TypeAlias = Rows | Log | Prepare | Execute | MoreRows | Subtransaction | EndSubtransaction | EndTransaction
ToWorker: TypeAlias = Check | Call | ArrowCall | Answer | Unwind | Failure
ToNode: TypeAlias = Request | Returned | Failure


def _extension(_: int, data: memoryview) -> Decimal:
    return Decimal(str(data, "ascii"))


def decimal_value(value: Decimal) -> msgspec.msgpack.Ext:
    """Return the form of a Decimal in a message to the worker."""
    return msgspec.msgpack.Ext(_DECIMAL, f"{value:f}".encode())


encode = msgspec.msgpack.encode
decode_to_worker = msgspec.msgpack.Decoder(ToWorker, ext_hook=_extension).decode
decode_to_node = msgspec.msgpack.Decoder(ToNode).decode
