"""The stored rows of the catalogue, in the system range: reading a version, and writing the next one.

    system_key("catalog", "version")            the version, to which each change adds one, and the format (`catalog_format`)
    system_key("catalog", "changes")            which descriptors the latest versions changed, so that a node reads only these
    system_key("catalog", "earlier_changes")    the same for more versions; only each LATEST_VERSIONS-th version writes it
    system_key("catalog", "cuts")               the cuts of the last version that had any (`published_cuts`)
    system_key("next_id", "descriptor")         next id of a role, database, schema, table or sequence
    system_key("role" | "database" | "schema" | "table" | "sequence", id)     descriptors, as MessagePack
    system_key(kind, id)                        those of the MEMBER_KINDS, which have no rows for their names
    system_key("namespace", parent id, name)    id: of a database (parent 0), of a table or sequence (parent: its schema)
    system_key("schema_name", database id, name)    id of a schema
    system_key("role_name", name)               id of a role
    system_key("garbage", database id, table id, index id)   an index that no descriptor names any more: a job deletes its keys
    system_key("ranges", id)                    settings of ALTER … CONFIGURE; this module only deletes them, with their object
    system_key("fence", table id)               a schema barrier: only one transaction may use the table
    system_key("watch", table id)               a table on which statements store their locks, because LOCK TABLE uses it

Invariants:
- Every change reads and writes the version, so two changes never commit the same version, and a loaded catalogue is consistent.
- If the list of changes lacks a version (an earlier release wrote it), the whole catalogue is read.
- Ids are never reused.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import accumulate, repeat
from operator import add, attrgetter
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.catalog.catalog import (
    KINDS,
    AnyDescriptor,
    Catalog,
    Changes,
    IndexGarbage,
    SchemaBarrier,
    TableWatch,
    VersionChange,
    key_of,
    pause_after,
    schema_of,
)
from dsdb.sql.catalog.cluster_settings import NEW_CLUSTER_VALUES, SETTINGS_KEY, decode_settings
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.descriptors import (
    DEFAULT_DATABASE,
    FIRST_DATABASE_ID,
    IMPLICIT_DATABASE,
    DatabaseDescriptor,
    SchemaDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.released.catalog_format import check_format, needed_format
from dsdb.sql.catalog.released.mended_descriptors import decode_without_nul, with_present_columns
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.sequence_rows import delete_mark
from dsdb.sql.catalog.stored_kinds import MEMBER_KINDS
from dsdb.sql.ports.placement_constraints import public_schema_id
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage import formats
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, point_span, prefix_span, system_key

VERSION_KEY = system_key("catalog", "version")
CHANGES_KEY = system_key("catalog", "changes")
EARLIER_CHANGES_KEY = system_key("catalog", "earlier_changes")
CUTS_KEY = system_key("catalog", "cuts")
CHANGES_MAX = 512
"""Length of the list of changes, in descriptors.  A node that is further behind reads the whole catalogue."""
LATEST_VERSIONS = 16
"""Versions whose changes every commit stores.  The whole list is several times as large as a usual change."""
READ_ROWS_MAX = 128
"""Descriptors that one request reads."""
NEXT_ID_KEY = system_key("next_id", "descriptor")
FIRST_FREE_ID = FIRST_DATABASE_ID + 1
_NO_PARENT = 0
_encode = msgspec.msgpack.Encoder().encode
_decode_int = msgspec.msgpack.Decoder(int).decode
_decode_version = msgspec.msgpack.Decoder(int | tuple[int, int]).decode
_decode_table = msgspec.msgpack.Decoder(TableDescriptor).decode

_DECODERS: dict[str, Callable[[bytes], Any]] = {
    "role": msgspec.msgpack.Decoder(RoleDescriptor).decode,
    "database": msgspec.msgpack.Decoder(DatabaseDescriptor).decode,
    "schema": msgspec.msgpack.Decoder(SchemaDescriptor).decode,
    "table": lambda stored: with_present_columns(_decode_table(stored)),
    "sequence": msgspec.msgpack.Decoder(SequenceDescriptor).decode,
    **{kind: msgspec.msgpack.Decoder(descriptor).decode for kind, descriptor in MEMBER_KINDS.items()},
    "fence": msgspec.msgpack.Decoder(SchemaBarrier).decode,
    "watch": msgspec.msgpack.Decoder(TableWatch).decode,
}
_decode_changes = msgspec.msgpack.Decoder(tuple[VersionChange, ...]).decode


Rows: TypeAlias = tuple[tuple[str, int, bytes | None], ...]
"""Kind, id and stored value of some descriptors; None for one that is gone."""


class NewVersion(msgspec.Struct, frozen=True, array_like=True):
    """All that a version has changed, so that a node which has the one before need not read it."""

    version: int
    format: int
    rows: Rows

    async def applied_to(self, known: Catalog) -> Catalog:
        """Return this version, given the one before it.  Raises NewerCatalogError."""
        assert known.version + 1 == self.version, (known.version, self.version)
        check_format(self.format)
        news = await _decoded_in_slices(self.rows)
        recent = (*known.recent, VersionChange(self.version, tuple(news)))
        is_cut = self.version % LATEST_VERSIONS == 0 or len(news) >= CHANGES_MAX
        return await known.later(self.version, _latest(recent) if is_cut else recent, news, self.format)


class Cut(msgspec.Struct, array_like=True):
    """The end of one part of a transaction's writes to a table (`published_cuts`)."""

    table_id: int
    rows_id: int
    """The index that has this part."""
    rows: Rows
    """The transaction's schema changes since its last cut of any table."""
    copy_id: int = 0
    """If a rewrite follows: an index with the rows as that has left them."""
    is_followed: bool = False
    """Whether the table may have been written after it."""


_decode_cuts = msgspec.msgpack.Decoder(tuple[int, tuple[Cut, ...]]).decode


def stored_rows(news: Mapping[tuple[str, int], object]) -> Rows:
    """Encode descriptors, by kind and id."""
    return tuple([(kind, number, None if new is None else _encode(new)) for (kind, number), new in news.items()])


def decoded_rows(rows: Rows) -> dict[tuple[str, int], Any]:
    """Undo `stored_rows`.  Raises CorruptionError."""
    return {(kind, number): None if value is None else _decoded(_DECODERS[kind], value, kind) for kind, number, value in rows}


async def _decoded_in_slices(rows: Iterable[tuple[str, int, bytes | None]]) -> dict[tuple[str, int], Any]:
    news: dict[tuple[str, int], Any] = {}
    for count, row in enumerate(rows, 1):
        news |= decoded_rows((row,))
        await pause_after(count)
    return news


async def read_cuts(txn: Transaction, version: int) -> Sequence[Cut]:
    """Read the cuts of the transaction that has committed the version that `txn` sees."""
    [stored] = await txn.get([CUTS_KEY])
    of_version, cuts = (0, ()) if stored is None else _decoded(_decode_cuts, stored, "list of cuts")
    return cuts if of_version == version else ()


async def lock_catalog(txn: Transaction, known: Catalog | None) -> Catalog:
    """Lock the version, and read the catalogue as `load_catalog` does."""
    [(_, stored)] = await txn.get_locked([VERSION_KEY])
    return known if known is not None and known.version == _version_and_format(stored)[0] else await load_catalog(txn, known)


async def read_version(txn: Transaction) -> int:
    """Read the catalogue's version; 0 before `bootstrap`.  Raises NewerCatalogError."""
    return (await _read_version_and_format(txn))[0]


async def read_format(txn: Transaction) -> int:
    """Read the catalogue's format."""
    return (await _read_version_and_format(txn))[1]


async def _read_version_and_format(txn: Transaction) -> tuple[int, int]:
    [stored] = await txn.get([VERSION_KEY])
    return _version_and_format(stored)


def _version_and_format(stored: bytes | None) -> tuple[int, int]:
    found = 0 if stored is None else _decode_version(stored)
    version, format = (found, 1) if isinstance(found, int) else found
    check_format(format)
    return version, formats.in_effect(format)


async def load_catalog(txn: Transaction, known: Catalog | None = None) -> Catalog:
    """Read the catalogue at the transaction's timestamp.  known: an earlier version; then only the changes since are read."""
    stored_version, *stored_changes = await txn.get([VERSION_KEY, EARLIER_CHANGES_KEY, CHANGES_KEY])
    version, format = _version_and_format(stored_version)
    if known is not None and known.version == version:
        return known
    listed = {each.version: each for stored in stored_changes if stored for each in _decoded(_decode_changes, stored, "list of changes")}
    recent = tuple([listed[number] for number in sorted(listed)])
    if known is not None and 0 <= known.version < version:
        missed = [change for change in recent if known.version < change.version <= version]
        if len(missed) == version - known.version:
            keys = list(dict.fromkeys(key for change in missed for key in change.changed))
            rows: list[tuple[str, int, bytes | None]] = []
            for part in [keys[at : at + READ_ROWS_MAX] for at in range(0, len(keys), READ_ROWS_MAX)]:
                values = await txn.get([system_key(*key) for key in part])
                rows += [(kind, id_, value) for (kind, id_), value in zip(part, values)]
            return await known.later(version, recent, await _decoded_in_slices(rows), format)
    news: dict[tuple[str, int], object] = {}
    for kind in (*KINDS, "fence", "watch"):
        news |= {key_of(each) if kind in KINDS else (kind, each.table_id): each for each in await _load(txn, kind)}
    return await Catalog(version, (), (), ()).later(version, recent, news, format)


async def read_watches(txn: Transaction, table_ids: Sequence[int] | None = None) -> list[TableWatch]:
    """Read the watches of some tables, or all."""
    if table_ids is None:
        return await _load(txn, "watch")
    found = await txn.get([system_key("watch", table_id) for table_id in table_ids])
    return [_decoded(_DECODERS["watch"], stored, "watch") for stored in found if stored is not None]


async def read_table(txn: Transaction, table_id: int) -> TableDescriptor | None:
    """Read the descriptor of a table at the transaction's timestamp; None if it did not exist then."""
    [stored] = await txn.get([table_key(table_id)])
    return None if stored is None else decode_table(stored)


def table_key(table_id: int) -> bytes:
    """Return the key of a table's descriptor."""
    return system_key("table", table_id)


def decode_table(stored: bytes) -> TableDescriptor:
    """Decode the descriptor of a table.  Raises CorruptionError."""
    found: TableDescriptor = _decoded(_DECODERS["table"], stored, "table")
    return found


async def _load(txn: Transaction, kind: str) -> list[Any]:
    span, found = prefix_span(system_key(kind)), list[Any]()
    while True:
        rows = await txn.scan(span, limit=READ_ROWS_MAX)
        for _, value in rows:
            found.append(_decoded(_DECODERS[kind], value, kind))
            await pause_after(len(found))
        if len(rows) < READ_ROWS_MAX:
            return found
        span = Span(point_span(rows[-1][0]).end, span.end)


def _decoded(decode: Callable[[bytes], Any], stored: bytes, what: str) -> Any:
    try:
        return decode_without_nul(decode, stored)
    except msgspec.DecodeError as error:
        raise CorruptionError(f"a stored {what} of the catalogue does not decode: {error}") from error


async def bootstrap(txn: Transaction) -> bool:
    """Write the first catalogue, which has only the default database, and the first settings.  Return whether anything was written.

    The catalogue of an older release only gets the format that is in effect.
    """
    stored, settings = await txn.get([VERSION_KEY, SETTINGS_KEY])
    if stored is not None:
        if (present := _encode(_version_and_format(stored))) != stored:
            txn.put(VERSION_KEY, present)
        return present != stored
    database = DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name=DEFAULT_DATABASE)
    txn.put(VERSION_KEY, _encode((1, formats.CLUSTER)))
    txn.put(NEXT_ID_KEY, _encode(FIRST_FREE_ID))
    txn.put(SETTINGS_KEY, _encode(NEW_CLUSTER_VALUES | decode_settings(settings)))
    txn.put(system_key("database", database.database_id), _encode(database))
    txn.put(_name_key(_NO_PARENT, database.name), _encode(database.database_id))
    return True


def _name_key(parent_id: int, name: str) -> bytes:
    return system_key("namespace", parent_id, name)


async def take_id(txn: Transaction, count: int = 1) -> int:
    """Take the next ids for databases, schemas, tables or sequences, as part of the transaction.  Return the first."""
    [stored] = await txn.get([NEXT_ID_KEY])
    taken = FIRST_FREE_ID if stored is None else _decode_int(stored)
    txn.put(NEXT_ID_KEY, _encode(taken + count))
    return taken


async def write_changes(
    txn: Transaction,
    catalog: Catalog,
    changes: Changes,
    discarded: Iterable[IndexGarbage],
    *,
    marks: Mapping[tuple[str, int], SchemaBarrier | TableWatch | None] | None = None,
    least_format: int = 0,
    cuts: Sequence[Cut] = (),
) -> NewVersion:
    """Write changes, and the next version, to the transaction that has read the catalogue.  Return that version.

    marks: barriers and watches by kind and table id, None for one that is removed.
    """
    changes = _with_implicit_database(changes, catalog)
    news: dict[tuple[str, int], object] = {key: new for key, (_, new) in changes.items()}
    news.update(marks or {})
    news.update({("fence", number): None for kind, number in changes if kind == "table" and number in catalog.barriers})
    rows: list[tuple[str, int, bytes | None]] = []
    for (kind, number), stored in news.items():
        rows.append((kind, number, value := None if stored is None else _encode(stored)))
        if value is None:
            txn.delete(system_key(kind, number))
        else:
            txn.put(system_key(kind, number), value)
        await pause_after(len(rows))
    await _write_names(txn, changes)
    for count, garbage in enumerate(discarded, 1):
        txn.put(garbage_key(garbage), _encode(garbage))
        await pause_after(count)
    version, format = catalog.version + 1, await format_after(changes, max(catalog.format, least_format))
    txn.put(VERSION_KEY, _encode((version, format)))
    recent = (*catalog.recent, VersionChange(version, tuple(news)))
    txn.put(CHANGES_KEY, _encode(_latest(recent[-LATEST_VERSIONS:])))
    if version % LATEST_VERSIONS == 0:
        txn.put(EARLIER_CHANGES_KEY, _encode(_latest(recent)))
    if cuts:
        txn.put(CUTS_KEY, _encode((version, cuts)))
    return NewVersion(version, format, tuple(rows))


async def _write_names(txn: Transaction, changes: Changes) -> None:
    """Write the names that have changed, and delete the other rows of dropped objects.  A name may pass from one object to another."""
    taken: set[bytes] = set()
    for count, ((kind, number), (old, new)) in enumerate(changes.items(), 1):
        before, after = _key_of_name(old), _key_of_name(new)
        if before is not None and before != after and before not in taken:
            txn.delete(before)
        # The implicit database has no row for its name yet.
        if after is not None and (before != after or kind == "database"):
            txn.put(after, _encode(number))
            taken.add(after)
        if new is None and kind == "sequence":
            delete_mark(txn, number)
        if new is None and kind in ("table", "schema", "database"):
            txn.delete(system_key("ranges", number))
        if kind == "database" and not (isinstance(new, DatabaseDescriptor) and new.has_public):
            txn.delete(system_key("ranges", public_schema_id(number)))
        await pause_after(count)


async def format_after(changes: Changes, format: int) -> int:
    """Return the format of a catalogue after some changes, as far as the fields of their descriptors decide it."""
    for count, (key, change) in enumerate(changes.items(), 1):
        format = needed_format({key: change}, format)
        await pause_after(count)
    return format


def _with_implicit_database(changes: Changes, catalog: Catalog) -> Changes:
    """Add the implicit database to changes that create its first object."""
    key = ("database", IMPLICIT_DATABASE.database_id)
    if catalog.implicit_database is None or key in changes:
        return changes
    is_used = any(new is not None and not isinstance(new, RoleDescriptor) and new.database_id == key[1] for _, new in changes.values())
    return {**changes, key: (None, IMPLICIT_DATABASE)} if is_used else changes


def _latest(changes: tuple[VersionChange, ...]) -> tuple[VersionChange, ...]:
    """Keep the latest changes, with at most CHANGES_MAX descriptors in all."""
    sizes = map(add, map(len, map(attrgetter("changed"), reversed(changes))), repeat(1))
    return changes[len(changes) - bisect_right(list(accumulate(sizes)), CHANGES_MAX) :]


def _key_of_name(descriptor: AnyDescriptor | None) -> bytes | None:
    match descriptor:
        case None | Member():
            return None
        case RoleDescriptor():
            return system_key("role_name", descriptor.name)
        case DatabaseDescriptor():
            return _name_key(_NO_PARENT, descriptor.name)
        case SchemaDescriptor():
            return system_key("schema_name", descriptor.database_id, descriptor.name)
        case _:
            return _name_key(schema_of(descriptor), descriptor.name)


def garbage_key(garbage: IndexGarbage) -> bytes:
    """Return the key of the row that has a job delete an index."""
    return system_key("garbage", garbage.database_id, garbage.table_id, garbage.index_id)
