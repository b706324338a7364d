"""Foreign keys, views and defaults that depend on a part of a table, which DROP removes with CASCADE only."""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.standard_bodies import conflict_targets
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, ForeignKeyDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.ddl.core.objects import CatalogObject
from dsdb.sql.ddl.core.removal import dependents_error, remove_objects
from dsdb.sql.ddl.routines.functions import Routine
from dsdb.sql.ddl.sequences import SequenceObject
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.objects import Column, Table, ViewQuery
from dsdb.sql.ddl.tables.policies import Policy
from dsdb.sql.ddl.tables.rules import TableRule
from dsdb.sql.errors import FeatureNotSupportedError, GroupingError, SqlError
from dsdb.sql.session.state.result import Notice

_replace = msgspec.structs.replace


async def drop_key_users(alteration: Alteration, dropped: Sequence[IndexDescriptor], what: str, *, cascade: bool) -> None:
    """Drop the foreign keys and routines that need one of some indexes of the table, which are being dropped.

    what: describes the object of the statement.  Raises DependentObjectsError without `cascade`.
    """
    table = alteration.table
    targets = {(table.table_id, index.name) for index in dropped}
    place = alteration.graph().place
    members = filter(alteration.editor.current, place.catalog.members_using(table.table_id))
    routines = [Routine(place, each) for each in members if isinstance(each, RoutineDescriptor)]
    await _drop_dependents(
        alteration, [each for each in routines if targets.intersection(conflict_targets(each.desc))], what, cascade=cascade
    )
    left = [_key_of(index) for index in (table.primary, *table.indexes) if index not in dropped and index.unique]
    lost = [columns for index in dropped if index.unique and (columns := _key_of(index)) not in left]
    users = [(child, key) for child in alteration.children() for key in child.foreign_keys if _uses(key, table, lost)]
    alteration.cascade_to([f"constraint {key.name} on table {child.name}" for child, key in users], what, cascade=cascade)
    for child, foreign_key in users:
        drop_foreign_key(alteration, child, foreign_key)
        if child.table_id != table.table_id:
            alteration.editor.excused.add(("table", child.table_id))


def drop_foreign_key(alteration: Alteration, child: TableDescriptor, key: ForeignKeyDescriptor) -> None:
    """Remove a foreign key of the table, or one that refers to it, from both tables."""
    child = alteration.other(child.table_id)
    child = _replace(child, foreign_keys=tuple([other for other in child.foreign_keys if other.name != key.name]))
    alteration.replace_other(child)
    if all(other.parent_id != key.parent_id for other in child.foreign_keys):
        parent = alteration.other(key.parent_id)
        alteration.replace_other(_replace(parent, referenced_by=tuple([each for each in parent.referenced_by if each != child.table_id])))


def keep_listed(alteration: Alteration) -> None:
    """Let parents that the statement changes list the table, which may have lost one foreign key to them and got another."""
    table = alteration.table
    for parent_id in sorted({key.parent_id for key in table.foreign_keys} - {table.table_id}):
        parent = alteration.other(parent_id)
        if ("table", parent_id) in alteration.editor.changes and table.table_id not in parent.referenced_by:
            alteration.replace_other(_replace(parent, referenced_by=(*parent.referenced_by, table.table_id)))


def _uses(key: ForeignKeyDescriptor, parent: TableDescriptor, lost: Sequence[frozenset[int]]) -> bool:
    return key.parent_id == parent.table_id and frozenset(key.parent_columns) in lost


def _key_of(index: IndexDescriptor) -> frozenset[int]:
    return frozenset(part.column_id for part in index.columns)


async def drop_views(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """Drop the views, routines, rules and other tables' policies that use a column.  Raises DependentObjectsError without `cascade`."""
    table, readers = alteration.table, _readers(alteration, column)
    found = [each for each in readers if each.stored_in != ("table", table.table_id)]
    if rules := {each.name: each.description for each in readers if isinstance(each, TableRule) and each not in found}:
        alteration.cascade_to(list(rules.values()), alteration.describe(column), cascade=cascade)
        alteration.set_access(rules=tuple([each for each in table.rules if each.name not in rules]))
    await _drop_dependents(alteration, found, alteration.describe(column), cascade=cascade)


def _readers(alteration: Alteration, column: ColumnDescriptor) -> list[CatalogObject]:
    """Return the objects whose stored queries read a column of the table."""
    graph = alteration.graph()
    users = {each.key: each for each, _ in graph.dependents(Column(graph.place, alteration.table, column), (ViewQuery, Policy, TableRule))}
    readers = [each for each in users.values() if each.COLUMN_USE]
    # A policy's own columns are not in a query.
    return [each for each in readers if not isinstance(each, Policy) or _reads(each, alteration.table, column)]


def _reads(policy: Policy, table: TableDescriptor, column: ColumnDescriptor) -> bool:
    return any(each.table_id == table.table_id and column.column_id in dict(each.columns) for each in policy.references)


async def drop_sequence_users(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """Drop the views and other columns' defaults that use a sequence of this one.  Raises DependentObjectsError without `cascade`."""
    table, catalog = alteration.table, alteration.editor.catalog
    sequences = [each for each in catalog.owned_sequences(table.table_id) if owning_column(table, each) == column]
    if not sequences:
        return
    own, graph = {each.sequence_id: each.name for each in sequences}, alteration.graph()
    await graph.prepare()
    ids = {user.stored_in[1] for each in sequences for user, _ in graph.dependents(SequenceObject(graph.place, each))}
    relations = catalog.in_order(filter(None, map(catalog.table_by_id, {table.table_id, *ids})))
    for known in relations:
        if not known.is_view:
            _drop_sequence_defaults(alteration, column, own, known, cascade=cascade)
    views = [each for each in relations if not own.keys().isdisjoint(ids_in(each.query or ""))]
    found = [Table(alteration.graph().place, each) for each in views if alteration.editor.current(each)]
    await _drop_dependents(alteration, found, alteration.describe(column), cascade=cascade)


def _drop_sequence_defaults(
    alteration: Alteration, column: ColumnDescriptor, sequences: dict[int, str], known: TableDescriptor, *, cascade: bool
) -> None:
    """Drop the defaults in the table `known` that use a sequence of a dropped column.  sequences: their names by id."""
    table_id, catalog = alteration.table.table_id, alteration.editor.catalog
    for user in alteration.other(known.table_id).columns:
        needed = ids_in(user.default or "") if user.identity is None else {user.identity.sequence_id}
        used = sorted(sequences.keys() & needed)
        if not used or (known.table_id, user) == (table_id, column):
            continue
        is_inherited = not user.is_local and user.name == column.name and table_id in catalog.ids_above(known.table_id)
        if not is_inherited:
            what = f"default value for column {user.name} of table {known.name}"
            if not cascade:
                raise dependents_error(alteration.describe(column), f"{what} depends on sequence {sequences[used[0]]}")
            alteration.notices.append(Notice(f"drop cascades to {what}"))
        holder = alteration.other(known.table_id)
        columns = [_replace(each, identity=None, default=None) if each == user else each for each in holder.columns]
        alteration.replace_other(_replace(holder, columns=tuple(columns)))
        if holder.table_id != table_id:
            alteration.editor.excused.add(("table", holder.table_id))


async def drop_grouping_views(alteration: Alteration, what: str, *, cascade: bool) -> None:
    """Drop the views whose GROUP BY needs the primary key that the table has just lost.  Raises DependentObjectsError without `cascade`."""
    first, catalog = alteration.first, alteration.binder.catalog
    graph = alteration.graph()
    users = {each.key: each for each, _ in graph.dependents(Table(graph.place, first))}
    views = [each for each in users.values() if isinstance(each, Table) and each.stored_in not in alteration.editor.changes]
    if views:
        hidden = alteration.table.column_by_id(alteration.table.primary.columns[0].column_id)
        keyless = _replace(first, columns=(*first.columns, hidden), primary=alteration.table.primary)
        binder = alteration.binder.for_catalog(catalog.changed({("table", first.table_id): (first, keyless)}))
        binder.context.access = None
        await _drop_dependents(alteration, [view for view in views if _is_ungrouped(view.desc, binder)], what, cascade=cascade)


def _is_ungrouped(view: TableDescriptor, binder: StatementBinder) -> bool:
    try:
        binder.bind_view(view)
    except SqlError as error:
        return isinstance(error, GroupingError)
    return False


async def _drop_dependents(alteration: Alteration, found: Sequence[CatalogObject], what: str, *, cascade: bool) -> None:
    if found:
        alteration.cascade_to([each.description for each in found], what, cascade=cascade)
        alteration.notices += await remove_objects(found, alteration.graph(), alteration.editor, cascade=True)


def check_no_view_uses(alteration: Alteration, column: ColumnDescriptor) -> None:
    """Check that a column may get another type.  Raises FeatureNotSupportedError if a view uses it."""
    for reader in _readers(alteration, column):
        what = f"rule _RETURN on {reader.description}" if isinstance(reader, Table) else reader.description
        detail = f'{what} depends on column "{column.name}"'
        raise FeatureNotSupportedError(f"cannot alter type of a column used {reader.COLUMN_USE}", detail=detail)
