"""Reads and writes the bytes of a large object.  The caller has checked the rights.

    page      0         1         2         3
    bytes     ████████  ········  ███·····  █████         a missing page, and the rest of a short one, read as zeros
                                                 ▲ the size: the end of the last page

Invariants:
- One statement reads or writes at most STEP_PAGES pages, so a call takes little more memory than its own argument or result.
"""

from dsdb.sql.catalog.large_objects import PAGE_BYTES, PAGES, SCHEMA
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.large_objects.store import LargeObjectStore
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.types.sql_type import BYTEA, INT, OID, array_of

STEP_PAGES = 512
SIZE_BYTES_MAX = (2**31 - 1) * PAGE_BYTES
"""As in PostgreSQL."""
_TABLE = f"{SCHEMA}.{PAGES}"
_LAST = f"SELECT number, length(data) FROM {_TABLE} WHERE oid = $1 ORDER BY number DESC LIMIT 1"
_BETWEEN = f"SELECT number, data FROM {_TABLE} WHERE oid = $1 AND number >= $2 AND number < $3"
_STORE = f"""
    INSERT INTO {_TABLE} SELECT $1, $2 + (place - 1), page FROM unnest($3) WITH ORDINALITY given (page, place)
    ON CONFLICT (oid, number) DO UPDATE SET data = excluded.data"""


async def size_of(store: LargeObjectStore, oid: int) -> int:
    """Return the number of an object's bytes."""
    return sum(number * PAGE_BYTES + length for number, length in await store.run(_LAST, Parameter(OID, oid)))


async def _pages(store: LargeObjectStore, oid: int, first: int, end: int) -> dict[int, bytes]:
    rows = await store.run(_BETWEEN, Parameter(OID, oid), Parameter(INT, first), Parameter(INT, end))
    return {row[0]: row[1] for row in rows}


async def _store(store: LargeObjectStore, oid: int, first: int, pages: list[bytes]) -> None:
    await store.run(_STORE, Parameter(OID, oid), Parameter(INT, first), Parameter(array_of(BYTEA), tuple(pages)))


async def read(store: LargeObjectStore, oid: int, start: int, count: int) -> bytes:
    """Return up to so many bytes from a position on.  Raises ProgramLimitError."""
    end = min(start + count, await size_of(store, oid))
    if end <= start:
        return b""
    check_length(end - start)
    first, after, parts = start // PAGE_BYTES, -(-end // PAGE_BYTES), list[bytes]()
    for begin in range(first, after, STEP_PAGES):
        numbers = range(begin, min(begin + STEP_PAGES, after))
        found = await _pages(store, oid, numbers.start, numbers.stop)
        parts += [found.get(number, b"").ljust(PAGE_BYTES, b"\0") for number in numbers]
    return b"".join(parts)[start - first * PAGE_BYTES : end - first * PAGE_BYTES]


async def write(store: LargeObjectStore, oid: int, start: int, data: bytes) -> None:
    """Replace the bytes from a position on.  Raises InvalidParameterError, UndefinedObjectError."""
    end = start + len(data)
    if end > SIZE_BYTES_MAX:
        raise InvalidParameterError(f"invalid large object write request size: {len(data)}")
    await store.find(oid, locks=True)
    if not data:
        return
    first, last = start // PAGE_BYTES, end // PAGE_BYTES
    # The pages at both ends keep their other bytes.
    head = (await _pages(store, oid, first, first + 1)).get(first, b"") if start % PAGE_BYTES else b""
    tail = (await _pages(store, oid, last, last + 1)).get(last, b"") if end % PAGE_BYTES else b""
    whole = b"".join([head[: start % PAGE_BYTES].ljust(start % PAGE_BYTES, b"\0"), data, tail[end % PAGE_BYTES :]])
    for begin in range(0, len(whole), STEP_PAGES * PAGE_BYTES):
        places = range(begin, min(begin + STEP_PAGES * PAGE_BYTES, len(whole)), PAGE_BYTES)
        await _store(store, oid, first + begin // PAGE_BYTES, [whole[at : at + PAGE_BYTES] for at in places])


async def truncate(store: LargeObjectStore, oid: int, size: int) -> None:
    """Cut an object to a size, or fill it with zeros up to that.  Raises InvalidParameterError, UndefinedObjectError."""
    if not 0 <= size <= SIZE_BYTES_MAX:
        raise InvalidParameterError(f"invalid large object truncation target: {size}")
    await store.find(oid, locks=True)
    last, length = divmod(size, PAGE_BYTES)
    kept = (await _pages(store, oid, last, last + 1)).get(last, b"") if length else b""
    await store.run(f"DELETE FROM {_TABLE} WHERE oid = $1 AND number > $2", Parameter(OID, oid), Parameter(INT, last))
    await _store(store, oid, last, [kept[:length].ljust(length, b"\0")])
