"""The Python expressions that encode and decode one datum of a stored column.  Codecs compile them into their functions.

Not here: the bytes around them, in rows (`row_codec`) and arrays (`array_encoding`).
"""

import decimal
import functools
from collections.abc import Callable
from typing import Any

import msgspec

from dsdb.storage.datum import CALENDAR_BOUNDS, INFINITIES, Kind
from dsdb.storage.encoding.composite_codec import ValueShape, composite_decoder, encode_composite
from dsdb.storage.encoding.row_arrow import (
    DECIMAL_PRECISION_MAX,
    DECIMAL_UNITS,
    EXACT,
    INTERVAL_MICROSECONDS_MAX,
    LayoutColumn,
    plain_spelling,
)


def _row_tail(value: tuple[Any, ...]) -> bytes:
    if type(value) is not tuple:
        raise TypeError("not a row")
    return encode_composite(value)


def _nanoseconds(microseconds: int) -> int:
    if not -INTERVAL_MICROSECONDS_MAX <= microseconds <= INTERVAL_MICROSECONDS_MAX:
        raise ValueError("an interval's microseconds are beyond 292 years")
    return microseconds * 1000


def _refuse(reason: str = "out of range") -> int:
    raise ValueError(reason)


ENCODER_SCOPE: dict[str, Any] = {
    **{f"factor{scale}": decimal.Decimal(10**scale) for scale in range(DECIMAL_PRECISION_MAX + 1)},
    "integral": EXACT.to_integral_exact,
    "multiply": EXACT.multiply,
    "bool_byte": {False: 0, True: 1},
    "spelling": plain_spelling,
    "row": _row_tail,
    "nanoseconds": _nanoseconds,
    "refuse": _refuse,
}


def fixed_terms(column: LayoutColumn, name: str) -> list[str]:
    """Return the expressions for the struct items of a fixed column."""
    match column.kind:
        case Kind.BOOL:
            return [f"bool_byte[{name}]"]
        case Kind.DECIMAL:
            limit = 10 ** (column.precision or 0)
            number = f"int(integral(multiply({name}, factor{column.scale})))"
            checked = f"(n if {-limit} < (n := {number}) < {limit} else refuse())"
            return [checked if (column.precision or 0) <= 18 else f"{checked}.to_bytes(16, 'little', signed=True)"]
        case kind if kind in CALENDAR_BOUNDS:
            least, most = CALENDAR_BOUNDS[kind]
            infinity = INFINITIES.get(kind, most)
            return [f"({name} if {least} <= {name} <= {most} or {name} in ({infinity}, {-infinity}) else refuse())"]
        case Kind.INTERVAL:
            return [f"{name}[0]", f"{name}[1]", f"nanoseconds({name}[2])"]
        case Kind.UUID:
            return [f"({name} if type({name}) is bytes and len({name}) == 16 else refuse('a UUID has 16 bytes'))"]
        case _:
            return [name]


def tail_term(column: LayoutColumn, name: str) -> str:
    """Return the expression for the bytes of a variable column."""
    match column.kind:
        case Kind.DECIMAL:
            return f"spelling({name}).encode()"
        case Kind.TEXT:
            return rf"(refuse('text with a NUL character') if '\0' in {name} else {name}.encode())"
        case Kind.ROW:
            return f"row({name})"
        case _:
            return f"({name} if type({name}) is bytes else refuse('not bytes'))"


def _fail(message: str) -> None:
    raise ValueError(message)


@functools.lru_cache(1_024)
def _row_decoder(shape: bytes) -> Callable[[bytes], Any]:
    return composite_decoder(msgspec.msgpack.decode(shape, type=ValueShape))


DECODER_SCOPE: dict[str, Any] = {
    "row_decoder": _row_decoder,
    "Decimal": decimal.Decimal,
    "multiply": EXACT.multiply,
    **{f"unit{scale}": unit for scale, unit in enumerate(DECIMAL_UNITS)},
    "fail": _fail,
    "from_bytes": int.from_bytes,
}


def fixed_value(column: LayoutColumn, name: str) -> str:
    """Return the expression for the datum of a fixed column, from the struct items that begin with a name."""
    match column.kind:
        case Kind.BOOL:
            return f"{name} != 0"
        case Kind.DECIMAL if (column.precision or 0) <= 18:
            return f"multiply({name}, unit{column.scale})"
        case Kind.DECIMAL:
            return f"multiply(from_bytes({name}, 'little', signed=True), unit{column.scale})"
        case Kind.INTERVAL:
            return f"({name}_months, {name}_days, {name}_nanoseconds // 1000)"
        case _:
            return name


def tail_value(column: LayoutColumn, raw: str) -> str:
    """Return the expression for the datum of a variable column."""
    match column.kind:
        case Kind.DECIMAL:
            return f"Decimal({raw}.decode())"
        case Kind.TEXT:
            return f"{raw}.decode()"
        case Kind.ROW:
            return f"row_decoder({encode_composite(column.shape)!r})({raw})"
        case _:
            return raw
