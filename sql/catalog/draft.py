"""Drafts: catalogue changes of an open transaction.  Its own statements see them; COMMIT applies them to the current catalogue.

    the transaction's catalogue ─ CREATE TABLE u ─▶ draft 1 ─ DROP TABLE t ─▶ draft 2 … ─ COMMIT ─▶ the current catalogue

A draft is immutable, so ROLLBACK TO SAVEPOINT only restores the draft of that moment.

Invariants:
- COMMIT fails if another transaction has changed a descriptor that the draft replaces, or taken a name that it needs.
- Ids that a draft has taken are not reused, even if the transaction rolls back.
- If only dsdb's own work has ended a COMMIT, it is repeated as a new attempt with the same reads and writes.

Not here: publishing a draft (`leases`), and DDL statements (`sql.ddl`).
"""

from collections.abc import Collection, Iterable, Iterator

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog import AnyDescriptor, Catalog, Changes, IndexGarbage, key_of, pause_after, schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import Cut, NewVersion, write_changes
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.extensions import ExtensionDescriptor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor, DictionaryDescriptor
from dsdb.sql.catalog.code.tablespaces import TablespaceDescriptor
from dsdb.sql.catalog.compatibility import can_coexist, can_outlive, enforces
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.published_tables import sent_as
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.rights import InSchema
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.row_layouts import is_rewritten, is_same_definition
from dsdb.sql.catalog.stored.indexed_routines import changed_code, check_indexed_routines, has_indexed_routines
from dsdb.sql.catalog.stored.needed_ids import needed_ids, place_and_name
from dsdb.sql.catalog.stored.texts import ids_in, texts_of
from dsdb.sql.catalog.table_fields import table_losing_used_columns
from dsdb.sql.errors import DependentObjectsError, SerializationError
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.types.enum_labels import EnumLabels

with deferrable_imports():
    from dsdb.sql.catalog.stored.dictionary_values import has_same_lexemes, value_of_dictionary

_Keys = Iterable[tuple[str, int]]
_AGAIN = "Run the transaction again."


class Exclusion(msgspec.Struct, eq=False):
    """What a change *at once* needs of others at its commit, instead of the locks that it would take (rule 55).

    pid: of its session; modes: by the id of each table to bar, the lock modes as bits that no other session may have there; keys: of the
    queues of locks that must be empty.
    """

    pid: int
    modes: dict[int, int] = {}
    keys: dict[bytes, None] = {}


class NotAtOnceError(SerializationError):
    """A schema change cannot be one commit without locks: its table is large or in use.  It has had no effect."""

    def __init__(self) -> None:
        super().__init__("the change cannot be made at once")


class CatalogDraft(msgspec.Struct, frozen=True, kw_only=True):
    """Uncommitted changes.

    catalog: the transaction's catalogue with these changes; discarded: indexes that they drop; own_sequences: ids of sequences that the
    transaction has created or restarted, so that no other session takes their values before the commit.
    """

    catalog: Catalog
    changes: Changes
    discarded: tuple[IndexGarbage, ...] = ()
    own_sequences: frozenset[int] = frozenset()
    base_version: int = -1
    """The stored version to which `catalog` adds the changes; negative if that is not known."""
    cuts: tuple[Cut, ...] = ()
    uncut: frozenset[tuple[str, int]] = frozenset()
    """For publications (`published_cuts`): its cuts, and the keys of the descriptors that it has changed since the last one."""

    def edited(self, editor: CatalogEditor) -> "CatalogDraft":
        """Return the draft with an editor's changes added."""
        changes = dict(self.changes)
        edited = {**editor.missing_listings(), **editor.changes}
        for key, (old, new) in edited.items():
            first = changes[key][0] if key in changes else old
            changes[key] = (first, new)
            if first is None and new is None:
                del changes[key]
        made = [number for (kind, number), (old, _) in editor.changes.items() if kind == "sequence" and old is None]
        catalog = self.catalog.changed(edited)
        check_indexed_routines(self.catalog, catalog, changed_code(edited))
        return msgspec.structs.replace(
            self,
            catalog=catalog,
            changes=changes,
            discarded=(*self.discarded, *editor.discarded),
            own_sequences=self.own_sequences.union(made, (sequence.sequence_id for sequence in editor.restarted)),
        )

    @property
    def is_empty(self) -> bool:
        """Whether there is nothing to commit, not even rows of a table that was created and dropped again."""
        return not self.changes and not self.discarded

    async def barred(self, *, is_alone: bool) -> list[TableDescriptor]:
        """Return the tables, as they were before, that nobody else may use while the draft is committed.

        is_alone: the transaction has used no rows.  Then it does not matter whether others still write to a table that it drops.
        """
        found: list[TableDescriptor] = []
        for count, (old, new) in enumerate(self.changes.values(), 1):
            await pause_after(count)
            if not isinstance(old, TableDescriptor):
                continue
            if isinstance(new, TableDescriptor) and new.primary.index_id == old.primary.index_id:
                # Others may delete rows of a parent without a look at its new children.
                if not can_coexist(old, new) or not set(new.referenced_by) <= set(old.referenced_by):
                    found.append(old)
                elif not is_alone and not can_outlive(old, new, has_written=True):
                    # It may have copied the rows, so no later write may use the old name or miss a new trigger.
                    found.append(old)
            elif not is_alone:
                found.append(old)
        return found

    def onto(self, catalog: Catalog) -> "CatalogDraft":
        """Apply the changes to another catalogue.  Raises SerializationError if other transactions have changed the same descriptors."""
        *_, moved = self._steps_onto(catalog)
        assert moved is not None, "the last step has it"
        return moved

    async def onto_in_slices(self, catalog: Catalog) -> "CatalogDraft":
        """Do as `onto`, and let other tasks run meanwhile."""
        for count, moved in enumerate(self._steps_onto(catalog), 1):
            if moved is not None:
                return moved
            await pause_after(count)
        raise AssertionError("the last step has it")

    def _steps_onto(self, catalog: Catalog) -> Iterator["CatalogDraft | None"]:
        """Yield None after the work on each descriptor, and at last the moved draft."""
        others = catalog.changed_since(self.base_version)
        if others is not None and all(kind in ("fence", "watch") for kind, _ in others):
            yield msgspec.structs.replace(self, catalog=catalog.with_descriptors_of(self.catalog), base_version=catalog.version)
            return
        # Tables first: a table of the same name has brought sequences of the same names, and the error should name the table.
        for key in sorted(self.changes, key=lambda key: key[0] != "table"):
            self.check_unchanged([key], catalog)
            yield None
        applied, steps = catalog.changed_in_steps(self.changes)
        yield from steps
        for old, new in self.changes.values():
            if isinstance(old, SchemaDescriptor) and new is None:
                _check_empty(old, catalog.changed({key: change for key, change in self.changes.items() if key[0] != "schema"}))
        yield from _check_public(self.changes, applied)
        yield from _check_views(self.changes, applied)
        _check_rewrites(self.changes, self.catalog, applied)
        yield from _check_needs(self.changes, self.catalog, applied, others)
        check_indexed_routines(catalog, applied, changed_code(self.changes))
        indexed = {new.database_id for _, new in self.changes.values() if isinstance(new, TableDescriptor) and has_indexed_routines(new)}
        try:
            check_indexed_routines(self.catalog, applied, indexed)
        except DependentObjectsError as error:
            raise SerializationError("could not serialize access: a function of an index was changed meanwhile", hint=_AGAIN) from error
        yield from _check_domains(self.changes, applied, others)
        yield from _check_configurations(self.changes, self.catalog, catalog, applied, others)
        yield msgspec.structs.replace(self, catalog=applied, base_version=catalog.version)

    def check_unchanged(self, keys: Iterable[tuple[str, int]], catalog: Catalog) -> None:
        """Check that another catalogue has the descriptors that some changes replace, and not their names.  Raises SerializationError."""
        for key in keys:
            old, new = self.changes[key]
            if not is_same_definition(catalog.descriptor(*key), old):
                raise changed_by_others(old or new, catalog)
            if new is not None and takes_name(old, new):
                _check_free(new, catalog, self)
            if isinstance(new, TableDescriptor):
                _check_index_names(new, catalog, self)

    def check_relatives(self, base: Catalog, present: Catalog) -> None:
        """Raise NotAtOnceError if others have changed a parent or a child of a table that the draft changes."""
        for table in [each for change in self.changes.values() for each in change if isinstance(each, TableDescriptor)]:
            for table_id in (*table.referenced_by, *[key.parent_id for key in table.foreign_keys]):
                if base.table_by_id(table_id) != present.table_by_id(table_id):
                    raise NotAtOnceError

    async def write(self, txn: Transaction, catalog: Catalog, format: int) -> NewVersion:
        """Write the changes to the transaction that has read `catalog`, after `onto` has accepted it.  Return the next version."""
        return await write_changes(txn, catalog, self.changes, dict.fromkeys(self.discarded), least_format=format, cuts=self.cuts)


def empty_draft(catalog: Catalog) -> CatalogDraft:
    """Return a draft without changes."""
    return CatalogDraft(catalog=catalog, changes={}, base_version=catalog.version)


class OutdatedTableError(SerializationError):
    """Another transaction has changed the definition of a table that this one has used.  A replay may succeed with the new one."""


def check_used(tables: Collection[int], written: Collection[int], base: Catalog, present: Catalog, *, owner: bytes | None = None) -> None:
    """Check that a transaction may commit although tables have changed since `base`, and that no other one's barrier closes them.

    written: ids of the tables whose rows it has changed.  Raises OutdatedTableError.
    """
    changed = present.changed_since(base.version)
    if changed is not None and not present.barriers and all(kind == "watch" for kind, _ in changed):
        return
    # A table that was created in a draft has no family there.
    for table_id, used in {member.table_id: member for number in tables for member in base.family(number)}.items():
        now = present.table_by_id(table_id)
        barrier = present.barriers.get(table_id)
        if now is used and barrier is None and table_id not in written:
            continue
        is_closed = barrier is not None and barrier.owner != owner and (table_id in written or not barrier.admits_readers)
        if is_closed or now is None or not can_outlive(used, now, has_written=table_id in written):
            raise OutdatedTableError(changed_by_others(used, present).message, hint=_AGAIN)
        # A child may have got a further foreign key to the table, which the table's own descriptor does not show.
        for child in present.children(now) if table_id in written else ():
            ids = {table_id, *[each.table_id for each in present.ancestors(table_id)]}
            if not enforces(base.table_by_id(child.table_id), [key for key in child.foreign_keys if key.parent_id in ids]):
                raise OutdatedTableError(changed_by_others(child, present).message, hint=_AGAIN)


def changed_by_others(descriptor: AnyDescriptor | None, present: Catalog) -> SerializationError:
    """Return the error that names the descriptor which another transaction has changed or dropped."""
    assert descriptor is not None, "a change of nothing"
    match descriptor:
        case RoleDescriptor():
            what, is_there = f'role "{descriptor.name}"', present.role_by_id(descriptor.role_id) is not None
        case TableDescriptor():
            what, is_there = f'table "{descriptor.name}"', present.table_by_id(descriptor.table_id) is not None
        case SequenceDescriptor():
            what, is_there = f'sequence "{descriptor.name}"', present.sequence_by_id(descriptor.sequence_id) is not None
        case SchemaDescriptor():
            what, is_there = f'schema "{descriptor.name}"', present.schema_by_id(descriptor.schema_id) is not None
        case DatabaseDescriptor():
            what, is_there = f'database "{descriptor.name}"', present.database(descriptor.name) is not None
        case Member():
            what, is_there = f'{descriptor.noun} "{descriptor.name}"', present.member(descriptor.object_id) is not None
    verb = "changed" if is_there else "dropped"
    return SerializationError(f"could not serialize access: {what} was {verb} by another transaction", hint=_AGAIN)


def takes_name(old: AnyDescriptor | None, new: AnyDescriptor) -> bool:
    """Tell whether a change creates, renames or moves an object."""
    return old is None or (getattr(old, "schema_id", 0), old.name) != (getattr(new, "schema_id", 0), new.name)


def _check_empty(schema: SchemaDescriptor, left: Catalog) -> None:
    """Check that nothing is left in a dropped schema: others may have created something there.  left: still has the schema."""
    database = left.descriptor("database", schema.database_id)
    enums = database.types if isinstance(database, DatabaseDescriptor) else ()
    held: list[InSchema | EnumLabels] = [*left.contents(schema.schema_id), *enums]
    for each in held:
        if each.schema_id == schema.schema_id:
            message = f'could not serialize access: "{each.name}" was created in schema "{schema.name}" by another transaction'
            raise SerializationError(message, hint=_AGAIN)


def _check_public(changes: Changes, applied: Catalog) -> Iterator[None]:
    """Check that nothing is in a dropped schema `public`: others may have created something there, or have dropped it."""
    held: list[InSchema] = []
    for _, new in changes.values():
        if isinstance(new, DatabaseDescriptor) and not new.has_public:
            held += applied.contents(new.database_id)
        elif isinstance(new, TableDescriptor | SequenceDescriptor | Member):
            held.append(new)
    for each in filter(is_in_public, held):
        yield
        if (database := applied.database_by_id(each.database_id)) is not None and not database.has_public:
            message = f'could not serialize access: "{each.name}" was created in schema "public" while that was dropped'
            raise SerializationError(message, hint=_AGAIN)


def is_in_public(held: InSchema) -> bool:
    """Tell whether an object is in schema `public`."""
    if isinstance(held, Member) and not held.IS_IN_SCHEMA:
        return False
    return not held.schema_id and not (isinstance(held, ExtensionDescriptor) and held.is_in_catalog)


def _check_rewrites(changes: Changes, drafted: Catalog, applied: Catalog) -> None:
    """Check that nobody has published a rewritten table meanwhile.  It has no cut, so a stream would miss the writes beside the rewrite."""
    for old, new in changes.values():
        if not isinstance(old, TableDescriptor) or not isinstance(new, TableDescriptor):
            continue
        if is_rewritten(old, new) and sent_as(new, applied) and not sent_as(new, drafted):
            raise SerializationError(f'could not serialize access: table "{new.name}" was published meanwhile', hint=_AGAIN)


def _check_views(changes: Changes, applied: Catalog) -> Iterator[None]:
    """Check that views and routines find all that they read: others may have made one of a table that this draft drops, or the reverse."""
    if (changing := table_losing_used_columns(changes, applied)) is not None:
        raise changed_by_others(changing, applied)
    for (_, number), (old, new) in changes.items():
        if not isinstance(old or new, TableDescriptor | Member):
            continue
        for reader in (new, *[each for each in applied.tables_using(number) if each.references], *applied.members_using(number)):
            if isinstance(reader, Member) or (isinstance(reader, TableDescriptor) and reader.references):
                yield
                for reference in reader.table_references if isinstance(reader, Member) else reader.references:
                    if reader is new or reference.table_id == number:
                        _check_reference(reference, reader, applied)


def _check_reference(reference: ViewReference, reader: TableDescriptor | Member, applied: Catalog) -> None:
    table = applied.table_by_id(reference.table_id)
    known = () if table is None else {column.column_id for column in table.columns}
    if table is None or any(column_id not in known for column_id, _ in reference.columns):
        what = f'{reader.noun if isinstance(reader, Member) else "view"} "{reader.name}" and its table "{reference.name}"'
        raise SerializationError(f"could not serialize access: {what} were changed at the same time", hint=_AGAIN)


def _check_needs(changes: Changes, seen: Catalog, applied: Catalog, others: _Keys | None) -> Iterator[None]:
    """Check that tables and members still find what they need: others may have used an object that this draft drops, or the reverse.

    seen: the catalogue of the draft.  A constant may have been written as a number that no object has.  others: what has
    changed beside the draft, if that is known.  Its statements have checked the rest.
    """
    drops = [old for old, new in changes.values() if old is not None and (new is None or isinstance(old, DatabaseDescriptor))]
    holders = [new for _, new in changes.values() if isinstance(new, TableDescriptor | Member)]
    if drops:
        holders += _unchecked_holders(drops, applied, others)
    before = {number for (kind, number), (old, _) in changes.items() if old is not None and kind != "role"}
    before.update([labels.type_id for old in drops if isinstance(old, DatabaseDescriptor) for labels in old.types])
    for holder in holders:
        yield
        _check_needed(holder, before, seen, applied)


def _unchecked_holders(drops: Iterable[AnyDescriptor], applied: Catalog, others: _Keys | None) -> list[TableDescriptor | Member]:
    """Return the tables and members that may have begun to use what a draft drops.  others: as of `_check_needs`."""
    if others is not None:
        return list(filter(None, [applied.table_by_id(number) or applied.member(number) for _, number in others]))
    holders: list[TableDescriptor | Member] = []
    for database_id in sorted({old.database_id for old in drops if not isinstance(old, RoleDescriptor)}):
        holders += [each for each in applied.relations(database_id) if isinstance(each, TableDescriptor)]
        holders += applied.members(database_id)
    return holders


def _check_needed(holder: TableDescriptor | Member, before: Collection[int], seen: Catalog, applied: Catalog) -> None:
    """Check that each object which one table or member needs, and which has existed, still exists.  before: ids that the draft changes."""
    for number in needed_ids(holder):
        if (number in before or place_and_name(number, seen)) and place_and_name(number, applied) is None:
            message = f'could not serialize access: an object that "{holder.name}" uses was dropped at the same time'
            raise SerializationError(message, hint=_AGAIN)


def _unchecked_tables(database_id: int, applied: Catalog, others: _Keys | None) -> list[TableDescriptor]:
    """Return the tables and views that a draft's statements may not have seen.  others: as of `_check_needs`."""
    found = applied.relations(database_id) if others is None else applied.tables_among([number for _, number in others])
    return [each for each in found if isinstance(each, TableDescriptor) and each.database_id == database_id]


def _check_configurations(changes: Changes, own: Catalog, others: Catalog, applied: Catalog, keys: _Keys | None) -> Iterator[None]:
    """Check that the text search configurations in each table have the mappings with which its lexemes were computed."""
    tables = {new.table_id: (new, own) for _, new in changes.values() if isinstance(new, TableDescriptor)}
    changed = sorted({new.database_id for _, new in changes.values() if isinstance(new, ConfigurationDescriptor | DictionaryDescriptor)})
    for number in changed:
        tables = {table.table_id: (table, others) for table in _unchecked_tables(number, applied, keys)} | tables
    for table, seen in [each for each in tables.values() if each[0].query is None]:
        yield
        for number in [number for stored in texts_of(table) if "::reg" in stored.text for number in sorted(ids_in(stored.text))]:
            old, new = seen.member(number), applied.member(number)
            if not has_same_lexemes(old, new):
                raise changed_by_others(new if seen is own else table, others)
    for number in changed:
        _check_mappings(number, applied)


def _check_mappings(database_id: int, applied: Catalog) -> None:
    """Check that the copies of dictionaries' options, which the mappings of configurations hold, are up to date."""
    members = applied.members_of_kind(database_id, ConfigurationDescriptor.KIND)
    for configuration in [each for each in members if isinstance(each, ConfigurationDescriptor)]:
        values = {value for _, listed in configuration.mapping for value in listed}
        for used in map(applied.member, needed_ids(configuration)):
            if isinstance(used, DictionaryDescriptor) and value_of_dictionary(used) not in values:
                raise changed_by_others(configuration, applied)


def _check_domains(changes: Changes, applied: Catalog, others: _Keys | None) -> Iterator[None]:
    """Check that columns have the present versions of their domains: others may have added one that this draft has not validated."""
    tables = [new for _, new in changes.values() if isinstance(new, TableDescriptor)]
    for database_id in sorted({old.database_id for old, _ in changes.values() if isinstance(old, DomainDescriptor)}):
        tables += _unchecked_tables(database_id, applied, others)
    for table in tables:
        yield
        for type_ in [each for column in table.columns for each in types_within(column.type)]:
            if type_.domain is not None and (
                applied.member(type_.domain.type_id) is None or applied.present_type(type_).domain != type_.domain
            ):
                message = f'could not serialize access: "{table.name}" and its domain {type_} were changed at the same time'
                raise SerializationError(message, hint=_AGAIN)


def _check_free(new: AnyDescriptor, catalog: Catalog, draft: CatalogDraft) -> None:
    """Check that a new name is free, or that the draft itself frees it."""
    if isinstance(new, RoleDescriptor):
        taken: AnyDescriptor | None = catalog.role(new.name)
    elif isinstance(new, DatabaseDescriptor):
        taken = next((found for found in catalog.databases() if found.name == new.name), None)
    elif isinstance(new, TablespaceDescriptor):
        taken = next(iter(catalog.members_named(new.database_id, new.name)), None)
    elif catalog.descriptor("database", new.database_id) is None and ("database", new.database_id) not in draft.changes:
        raise SerializationError("could not serialize access: the database was dropped by another transaction", hint=_AGAIN)
    elif isinstance(new, SchemaDescriptor):
        taken = catalog.schema(new.database_id, new.name)
    else:
        if new.schema_id and catalog.schema_by_id(new.schema_id) is None and ("schema", new.schema_id) not in draft.changes:
            raise SerializationError("could not serialize access: the schema was dropped by another transaction", hint=_AGAIN)
        if isinstance(new, Member):
            taken = next(filter(new.clashes_with, catalog.members_named(schema_of(new), new.name)), None)
        else:
            taken = _holder_of(new.name, schema_of(new), catalog)
    _check_own(new.name, taken, draft)


def _check_index_names(table: TableDescriptor, catalog: Catalog, draft: CatalogDraft) -> None:
    """Check that no other relation has taken the name of a new index."""
    known, schema_id = catalog.table_by_id(table.table_id), schema_of(table)
    names = () if known is None else {index.name for index in (known.primary, *known.indexes)}
    for index in () if table.is_view else (table.primary, *table.indexes):
        if index.name not in names and not table.has_hidden_key(index):
            _check_own(index.name, _holder_of(index.name, schema_id, catalog), draft)


def _holder_of(name: str, schema_id: int, catalog: Catalog) -> TableDescriptor | SequenceDescriptor | None:
    """Return the table or sequence that has a name, or the table whose index has it."""
    return catalog.table(schema_id, name) or catalog.sequence(schema_id, name) or (catalog.index(schema_id, name) or (None,))[0]


def _check_own(name: str, taken: AnyDescriptor | None, draft: CatalogDraft) -> None:
    if taken is not None and key_of(taken) not in draft.changes:
        raise SerializationError(f'could not serialize access: "{name}" was created by another transaction', hint=_AGAIN)


__all__ = [
    "CatalogDraft",
    "Exclusion",
    "NotAtOnceError",
    "OutdatedTableError",
    "changed_by_others",
    "check_used",
    "empty_draft",
    "takes_name",
]
