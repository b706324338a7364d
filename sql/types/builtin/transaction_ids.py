"""XID8, the id of a transaction, and PG_SNAPSHOT and TXID_SNAPSHOT, which say by ids which transactions have ended.

Each value is its text.  That of a snapshot is `xmin:xmax:id,id,…`.

Not here: how transactions get ids (`dsdb.sql.ports.transaction_ids`).
"""

import re
import struct
from collections.abc import Callable
from typing import Any, NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.types.sql_type import (
    Cast,
    CastContext,
    Conversion,
    SqlType,
    TypeDefinition,
    TypeName,
    define_casts,
    define_types,
    invalid_text,
)
from dsdb.storage.datum import Datum
from dsdb.storage.timestamp import SPACING

FIRST_ID = 2**62
"""The ids of transactions lie above this, and the versions of rows below."""
XID8, PG_SNAPSHOT = SqlType(TypeName.XID8), SqlType(TypeName.PG_SNAPSHOT)
_ID = deferrable_pattern(r"\s*([+-]?)(?:0[xX]([0-9a-fA-F]+)|(0[0-7]*)|([1-9][0-9]*))\s*", re.ASCII)
_SNAPSHOT = deferrable_pattern(r"([0-9]{1,20}):([0-9]{1,20}):((?:[0-9]{1,20},)*(?:[0-9]{1,20})?)")
_BINARY = struct.Struct("!Q")


class Snapshot(NamedTuple):
    """The transactions below xmin have ended.  So have those below xmax, except the open ones, which ascend."""

    xmin: int
    xmax: int
    open_ids: tuple[int, ...]

    def __str__(self) -> str:
        return f"{self.xmin}:{self.xmax}:{','.join(map(str, self.open_ids))}"

    def sees(self, transaction_id: int) -> bool:
        """Tell whether a transaction had ended."""
        return transaction_id < self.xmax and transaction_id not in self.open_ids


def snapshot_of(text: str) -> Snapshot:
    """Read a snapshot.  Raises InvalidTextError."""
    if (found := _SNAPSHOT.fullmatch(text)) is not None:
        xmin, xmax, *ids = bounds = [int(each) for each in (found[1], found[2], *found[3].split(",")) if each]
        if 0 < xmin == min(bounds) and xmax < 2**64 and ids == sorted(ids) and all(each < xmax for each in ids):
            return Snapshot(xmin, xmax, tuple(dict.fromkeys(ids)))
    raise invalid_text(text, PG_SNAPSHOT)


class _Xid8(TypeDefinition):
    has_one_spelling = True

    def parse(self, text: str, type_: SqlType) -> str:
        if (found := _ID.fullmatch(text)) is None:
            raise invalid_text(text, type_)
        sign, *forms = found.groups()
        [number] = [int(digits.lstrip("0")[:23] or "0", base) for digits, base in zip(forms, (16, 8, 10)) if digits]
        if number >> 64:
            raise NumericOutOfRangeError(f'value "{text}" is out of range for type xid8')
        return _id_text(-number if sign == "-" else number)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: _BINARY.pack(int(value))

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return lambda data: str(*_BINARY.unpack(data))

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: value.zfill(20).encode()

    def duckdb_key(self, text: str, type_: SqlType) -> str:
        return f"encode(lpad({text}, 20, '0'))"


class _Snapshot(TypeDefinition):
    has_equality = False

    def parse(self, text: str, type_: SqlType) -> str:
        return str(snapshot_of(text))

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        def send(value: str) -> bytes:
            xmin, xmax, ids = snapshot_of(value)
            return struct.pack(f"!i{2 + len(ids)}Q", len(ids), xmin, xmax, *ids)

        return send

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        def receive(data: bytes) -> str:
            _, xmin, xmax, *ids = struct.unpack(f"!i{2 + int.from_bytes(data[:4])}Q", data)
            return self.parse(str(Snapshot(xmin, xmax, tuple(ids))), type_)

        return receive


def _id_text(number: int) -> str:
    return str(number % 2**64)


def _from_bigint(_source: SqlType, _target: SqlType) -> Conversion:
    return _id_text


def token_of(transaction_id: int) -> int:
    """Return a number near the timestamps at which a transaction got its id.  No other transaction has it, and it is no timestamp."""
    return (transaction_id - FIRST_ID) * SPACING + 1


def _to_xid(_source: SqlType, _target: SqlType) -> Conversion:
    """Convert the id of a transaction to the xmin of its rows, as in `xmin = pg_current_xact_id()::xid`."""
    return lambda number: token if 0 < (token := token_of(number)) < FIRST_ID else number


define_types(
    _Xid8(TypeName.XID8, "xid8", "xid8 5069 271 8 U f d p 0 5070 5081 5082 5083"),
    _Snapshot(TypeName.PG_SNAPSHOT, "pg_snapshot", "pg_snapshot 5038 5039 -1 U f d x 0 5055 5056 5057 5058"),
    _Snapshot(TypeName.TXID_SNAPSHOT, "txid_snapshot", "txid_snapshot 2970 2949 -1 U f d x 0 2939 2940 2941 2942"),
)
# PostgreSQL lacks this cast.  Here pg_current_xact_id() returns a bigint, as released programs expect.
define_casts(Cast(TypeName.BIGINT, TypeName.XID8, CastContext.IMPLICIT, _from_bigint, "{udf}"))
define_casts(Cast(TypeName.BIGINT, TypeName.XID, CastContext.IMPLICIT, _to_xid, "{udf}"))
