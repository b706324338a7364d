"""UUIDs of versions 4 and 7, and the parts of UUIDs [RFC 9562].

    version 7    48 bits of milliseconds │ version │ 12 bits of their fraction │ variant │ 62 random bits

Invariants:
- The UUIDs of version 7 that a process makes with the same shift increase, even if its clock stands still or steps back.
"""

import threading
import time

from dsdb.chance import CHANCE
from dsdb.sql.errors import DatetimeOverflowError
from dsdb.sql.functions.call_record import recorded
from dsdb.sql.functions.conditional import random_uuid
from dsdb.sql.functions.python_udfs import define_volatile_udf
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.types.sql_type import INTERVAL, UUID
from dsdb.sql.types.times.calendar import add_interval
from dsdb.storage.datum import Interval

TICKS_BEFORE_1970 = 0x01B21DD213814000
"""Version 1 counts 100 nanoseconds since 1582."""
_STEP_NS = 1_000_000 // 4_096 + 1
"""The least time that changes the fraction."""


class _AscendingClock:
    """The wall clock, but each reading is a step later than the one before.  DuckDB's threads read it too."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._last_ns = 0

    def now_ns(self) -> int:
        with self._lock:
            self._last_ns = max(time.time_ns(), self._last_ns + _STEP_NS)
            return self._last_ns


_CLOCK = _AscendingClock()


def _of_time(shift: Interval | None = None) -> bytes:
    microseconds, nanoseconds = divmod(_CLOCK.now_ns(), 1_000)
    milliseconds, rest = divmod(microseconds if shift is None else add_interval(microseconds, shift), 1_000)
    if not 0 <= milliseconds < 1 << 48:
        raise DatetimeOverflowError("timestamp out of range for UUID version 7", detail="It has the years from 1970 to 10889.")
    fraction = (rest * 1_000 + nanoseconds) * 4_096 // 1_000_000
    return (milliseconds << 80 | 7 << 76 | fraction << 64 | 2 << 62 | CHANCE.getrandbits(62)).to_bytes(16)


def _recorded_of_time(*shift: Interval) -> bytes:
    return recorded("uuidv7", lambda: _of_time(*shift), *shift)()


def _version(value: bytes) -> int | None:
    return value[6] >> 4 if value[8] >> 6 == 2 else None


def _timestamp(value: bytes) -> int | None:
    if _version(value) == 1:
        ticks = (int.from_bytes(value[6:8]) & 0xFFF) << 48 | int.from_bytes(value[4:6]) << 32 | int.from_bytes(value[:4])
        return ticks // 10 - TICKS_BEFORE_1970 // 10
    return int.from_bytes(value[:6]) * 1_000 if _version(value) == 7 else None


_DRAWN = {"volatility": Volatility.VOLATILE, "since": 4}
define("uuidv4() -> uuid", duckdb="uuid()", evaluate=recorded("gen_random_uuid", random_uuid), never_null=True, **_DRAWN)
define(
    "uuidv7() -> uuid",
    duckdb=define_volatile_udf("uuid 7", [], UUID, _of_time),
    is_udf=True,
    evaluate=_recorded_of_time,
    never_null=True,
    **_DRAWN,
)
define(
    "uuidv7(interval) -> uuid",
    duckdb=define_volatile_udf("shifted uuid 7", [INTERVAL], UUID, _of_time),
    is_udf=True,
    evaluate=_recorded_of_time,
    **_DRAWN,
)
for _name, _type, _part in (("version", "int2", _version), ("timestamp", "timestamptz", _timestamp)):
    # Not strict, so that the binder knows that the result may be NULL.
    _evaluate = lambda value, part=_part: None if value is None else part(value)  # noqa: E731
    define(f"uuid_extract_{_name}(uuid) -> {_type} since=4", duckdb="{udf}", evaluate=_evaluate, strict=False)
