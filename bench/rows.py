"""The tables of the workloads and their rows, the same on every side.

kv    id INT, v VARCHAR(100)                      point reads
ins   id BIGINT, v VARCHAR(100)                   single inserts
bulk  the columns of wide                         inserts of BULK_ROWS rows
wide  8 columns like TPC-H's lineitem             fetches; doubles instead of decimals, as PostgreSQL's ADBC driver returns decimals as text
"""

import functools
import random

KV_ROWS = 100_000
WIDE_ROWS = 600_000
BULK_ROWS = 1_000
"""Rows per multi-row INSERT.  Range bounds are multiples of it, so that no statement touches two ranges."""
WIDE_RANGES = 3
VALUE = "x" * 100

KV_TABLE = "CREATE TABLE kv (id INT PRIMARY KEY, v VARCHAR(100))"
INS_TABLE = "CREATE TABLE ins (id BIGINT PRIMARY KEY, v VARCHAR(100))"
_WIDE_COLUMNS = (
    "id BIGINT PRIMARY KEY, supplier INT, quantity DOUBLE PRECISION, price DOUBLE PRECISION, discount DOUBLE PRECISION, "
    "shipped DATE, flag VARCHAR(1), mode VARCHAR(25)"
)
WIDE_TABLE = f"CREATE TABLE wide ({_WIDE_COLUMNS})"
BULK_TABLE = f"CREATE TABLE bulk ({_WIDE_COLUMNS})"
SUPPLIERS = 1_000
WIDE_COLUMNS = 8

_MODES = ("AIR", "FOB", "MAIL", "RAIL", "REG AIR", "SHIP", "TRUCK")
_FLAGS = "ANR"
_TAILS = 9_973
"""Number of different rows.  A prime, so that repetitions do not align with the blocks of a column store."""


def kv_insert(first: int, count: int) -> str:
    """Return an INSERT into `kv`."""
    return "INSERT INTO kv VALUES " + ",".join(f"({key},'{VALUE}')" for key in range(first, first + count))


def wide_insert(table: str, first: int, count: int = BULK_ROWS) -> str:
    """Return an INSERT into `wide` or `bulk`; the key determines the row."""
    tails = _wide_tails()
    return f"INSERT INTO {table} VALUES " + ",".join([f"({key},{tails[key % len(tails)]})" for key in range(first, first + count)])


def wide_fill(count: int) -> list[str]:
    """Return statements that fill `wide` with the same rows as `wide_insert`, by INSERT … SELECT."""
    columns = _WIDE_COLUMNS.partition(", ")[2]
    tails = ",".join(f"({number},{tail})" for number, tail in enumerate(_wide_tails()))
    return [
        f"CREATE TABLE tail (number INT, {columns})",
        f"INSERT INTO tail VALUES {tails}",
        "INSERT INTO wide SELECT k, supplier, quantity, price, discount, shipped, flag, mode "
        f"FROM generate_series(0, {count - 1}) AS g(k) JOIN tail ON number = k % {_TAILS} ORDER BY k",
        "DROP TABLE tail",
    ]


@functools.cache
def _wide_tails() -> list[str]:
    # Cached, so that making the texts is not measured.
    chance = random.Random(1)
    tails = []
    for _ in range(_TAILS):
        bits = chance.getrandbits(48)
        tails.append(
            f"{bits % SUPPLIERS},{bits % 50 + 1}.0,{bits % 9_999_991 / 100},{bits % 11 / 100},"
            f"'199{bits % 8}-{bits % 12 + 1:02d}-{bits % 28 + 1:02d}','{_FLAGS[bits % 3]}','{_MODES[bits % 7]}'"
        )
    return tails


def wide_bounds(rows: int) -> list[int]:
    """Return the first key of every range of `wide` but the first."""
    return [rows // WIDE_RANGES * number // BULK_ROWS * BULK_ROWS for number in range(1, WIDE_RANGES)]
