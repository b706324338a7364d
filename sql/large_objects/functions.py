"""The functions of large objects, and the descriptors that lo_open gives to a transaction.

Invariants:
- Rights are checked when an object is opened, as in PostgreSQL.
- Each run of a statement, after a conflict or in a replay, begins with the descriptors that its first run began with.
"""

import itertools
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from dsdb.sql.errors import InvalidParameterError, NumericOutOfRangeError, ObjectNotInStateError, ProgramLimitError, UndefinedObjectError
from dsdb.sql.functions.sessions.effects import COMMENT
from dsdb.sql.large_objects import pages
from dsdb.sql.large_objects.store import LargeObjectStore, open_store
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.open_transaction import OpenObject
from dsdb.storage.datum import Datum

DESCRIPTORS_MAX = 10_000
"""Open descriptors of a transaction."""
_WRITE, _READ = 0x20000, 0x40000
"""The bits of lo_open's mode."""
_INT_MAX = 2**31 - 1


async def call_function(name: str, execution: Execution, *values: Datum) -> Any:
    """Call a function of large objects.  Raises SqlErrors, and the errors of nested statements."""
    with open_store(execution) as store:
        if name in _CHANGING:
            store.begin_change(f"{name}()")
        return await _FUNCTIONS[name](store, *values)


# ---- Descriptors ----


async def _descriptors(store: LargeObjectStore) -> Mapping[int, OpenObject]:
    execution, nesting = store.frame.execution, store.frame.nesting

    async def of_transaction() -> Mapping[int, OpenObject]:
        return {} if (transaction := execution.session.transaction) is None else transaction.open_objects

    if nesting.open_objects is None:
        nesting.open_objects = await execution.once(("open large objects",), of_transaction)
    return nesting.open_objects


def _keep(store: LargeObjectStore, descriptors: Mapping[int, OpenObject]) -> None:
    execution, store.frame.nesting.open_objects = store.frame.execution, descriptors
    if execution.session.transaction is not None and not execution.attempt.is_replay:
        execution.session.transaction.open_objects = descriptors


async def _opened(store: LargeObjectStore, number: int, *, writes: bool = False) -> OpenObject:
    if (found := (await _descriptors(store)).get(number)) is None:
        raise UndefinedObjectError(f"invalid large-object descriptor: {number}", hint="A descriptor ends with its transaction.")
    if writes and not found.can_write:
        raise ObjectNotInStateError(f"large object descriptor {number} was not opened for writing")
    return found


async def _move(store: LargeObjectStore, number: int, position: int) -> None:
    descriptors = await _descriptors(store)
    _keep(store, {**descriptors, number: descriptors[number]._replace(position=position)})


async def _open(store: LargeObjectStore, oid: int, mode: int) -> int:
    if not mode & (_READ | _WRITE):
        raise InvalidParameterError(f"invalid flags for opening a large object: {mode}")
    await store.check(oid, writes=bool(mode & _WRITE))
    if len(descriptors := await _descriptors(store)) >= DESCRIPTORS_MAX:
        raise ProgramLimitError(f"a transaction has at most {DESCRIPTORS_MAX} open large objects", hint="Close some with lo_close().")
    number = next(each for each in itertools.count() if each not in descriptors)
    _keep(store, {**descriptors, number: OpenObject(oid, bool(mode & _WRITE))})
    return number


async def _close(store: LargeObjectStore, number: int) -> int:
    await _opened(store, number)
    _keep(store, {each: held for each, held in (await _descriptors(store)).items() if each != number})
    return 0


async def _read(store: LargeObjectStore, number: int, count: int) -> bytes:
    opened = await _opened(store, number)
    data = await pages.read(store, opened.oid, opened.position, count)
    await _move(store, number, opened.position + len(data))
    return data


async def _write(store: LargeObjectStore, number: int, data: bytes) -> int:
    opened = await _opened(store, number, writes=True)
    await pages.write(store, opened.oid, opened.position, data)
    await _move(store, number, opened.position + len(data))
    return len(data)


async def _truncate(store: LargeObjectStore, number: int, size: int) -> int:
    await pages.truncate(store, (await _opened(store, number, writes=True)).oid, size)
    return 0


async def _seek(store: LargeObjectStore, number: int, offset: int = 0, whence: int = 1, *, most: int = pages.SIZE_BYTES_MAX) -> int:
    """Move to a position, and return it.  whence: 0 counts from the beginning, 1 from the present position, 2 from the end."""
    opened = await _opened(store, number)
    if whence not in (0, 1, 2):
        raise InvalidParameterError(f"invalid whence setting: {whence}")
    position = _checked(offset + (await pages.size_of(store, opened.oid) if whence == 2 else opened.position * whence))
    if position > most:
        raise NumericOutOfRangeError(f"position {position} of large-object descriptor {number} needs the function for 64 bits")
    await _move(store, number, position)
    return position


def _checked(position: int) -> int:
    if not 0 <= position <= pages.SIZE_BYTES_MAX:
        raise InvalidParameterError(f"invalid large object seek offset: {position}")
    return position


# ---- Whole objects ----


async def _create(store: LargeObjectStore, wanted: int, data: bytes = b"") -> int:
    oid = await store.create(wanted)
    if data:
        await pages.write(store, oid, 0, data)
    return oid


async def _unlink(store: LargeObjectStore, oid: int) -> int:
    await store.find_owned(oid)
    await store.remove(oid)
    _keep(store, {number: held for number, held in (await _descriptors(store)).items() if held.oid != oid})
    return 1


async def _get(store: LargeObjectStore, oid: int, start: int = 0, count: int = pages.SIZE_BYTES_MAX) -> bytes:
    if count < 0:
        raise InvalidParameterError("requested length cannot be negative")
    await store.check(oid, writes=False)
    return await pages.read(store, oid, _checked(start), count)


async def _put(store: LargeObjectStore, oid: int, start: int, data: bytes) -> str:
    await store.check(oid, writes=True)
    await pages.write(store, oid, _checked(start), data)
    return ""


_CHANGING: Mapping[str, Callable[..., Awaitable[Any]]] = {
    "lo_creat": lambda store, _: _create(store, 0),
    "lo_create": _create,
    "lo_from_bytea": _create,
    "lo_unlink": _unlink,
    "lo_put": _put,
    "lowrite": _write,
    "lo_truncate": _truncate,
    "lo_truncate64": _truncate,
}
_FUNCTIONS: Mapping[str, Callable[..., Awaitable[Any]]] = {
    **_CHANGING,
    "lo_get": _get,
    "lo_open": _open,
    "lo_close": _close,
    "loread": _read,
    **dict.fromkeys(("lo_lseek", "lo_tell"), partial(_seek, most=_INT_MAX)),
    **dict.fromkeys(("lo_lseek64", "lo_tell64"), _seek),
    COMMENT: LargeObjectStore.comment,
}
