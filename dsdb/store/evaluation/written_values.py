"""Checks the references to large values in written rows, under the latches of their keys (rule 67).  Each function runs without a wait.

Invariants:
- A command carries exactly those values of its rows that the range lacks.
- The others stay until the command is applied, because garbage collection needs a latch over their keys.
"""

from collections.abc import Mapping, Sequence

from dsdb.kv.errors import Conflict, InvalidRequest, KvError
from dsdb.kv.intent_requests import LayBlockRequest
from dsdb.storage import large_values
from dsdb.storage.columnar.blocks.provisional import column_among, keys_among
from dsdb.storage.columnar.format.directory_entry import decode_entry
from dsdb.storage.encoding import references
from dsdb.storage.encoding.references import REFERENCES, References, decode_references, has_references
from dsdb.storage.keys import TABLE_PREFIX
from dsdb.storage.timestamp import Timestamp
from dsdb.store.replica.replica import Replica
from dsdb.store.state.value_references import written_references


def checked_rows(replica: Replica, keys: Sequence[bytes], rows: Sequence[bytes | None], ts: Timestamp) -> tuple[bytes | None, ...]:
    """Return the rows of a write at `ts` without the payloads that the range has.  Raises KvError, CorruptionError."""
    referring = {key: row for key, row in zip(keys, rows) if row and has_references(row) and key >= TABLE_PREFIX}
    found = {key: decode_references(row) for key, row in referring.items()}
    carried = {name: payload for own in found.values() for name, payload in references.carried(own).items()}
    needless = carried.keys() - _new_payloads(replica, found, carried, ts).keys()
    for key, own in found.items() if needless else ():
        referring[key] = references.with_references(referring[key], references.without_payloads(own, needless))
    return tuple([referring.get(key, row) for key, row in zip(keys, rows)])


def payloads_of_block(replica: Replica, request: LayBlockRequest, actions: bytes) -> dict[bytes, bytes]:
    """Return the payloads that a block intent needs and the range lacks.  Raises KvError, CorruptionError."""
    entry = decode_entry(request.last_key, request.entry)
    if (datums := column_among(entry, request.chunks, REFERENCES)) is None:
        return {}
    keys = keys_among(entry, request.chunks).keys()
    found = {keys[row]: own for row, own in written_references(datums, actions).items()}
    if any(map(references.carried, found.values())):
        raise KvError(InvalidRequest("the rows of a block must not carry their large values"))
    return _new_payloads(replica, found, request.large, request.ts)


def _new_payloads(replica: Replica, found: Mapping[bytes, References], carried: Mapping[bytes, bytes], ts: Timestamp) -> dict[bytes, bytes]:
    """Return the carried payloads that rows need.  found: their references, by key."""
    for key, own in found.items():
        if own.key != key:
            raise KvError(InvalidRequest(f"the row at key {key.hex()} refers to a large value of another row"))
    names = [name for own in found.values() for name in own.names]
    stored = large_values.sizes(replica.context.engine, names)
    for name in names:
        if name not in stored and name not in carried:
            key = large_values.owner_of(name)
            (newest,) = replica.rows.newest((key,))
            if newest.value and has_references(newest.value) and name in decode_references(newest.value).names:
                raise large_values.lost(name)
            # The writer has read a version that was replaced and collected since.
            raise KvError(Conflict(key, newest.ts or ts))
    return {name: carried[name] for name in names if name not in stored}
