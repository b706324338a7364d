"""Propagates a change of the fields of a composite type, or of the columns of a table whose row type others use.

    change                       if a table stores values of the type
    a field is added, renamed    the table's copy of the type is renewed; its rows stay, and have NULL in a new field
    a field is dropped           the table is rewritten (`row_copies`)
    any other                    refused, as in PostgreSQL

Invariants:
- No type contains itself.
- Each stored text follows a renamed, added or dropped field (`field_renames`).  It still binds afterwards, and a view keeps the types of
  its columns.
"""

import re
from collections.abc import Iterator, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.definitions.enum_migration import replace_dependent
from dsdb.sql.bind.definitions.field_renames import ROW_FUNCTIONS, bindings, follow_fields, may_expand_rows, may_name
from dsdb.sql.bind.definitions.row_shapes import may_spell_rows
from dsdb.sql.bind.definitions.views import present_types
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import contains_type, id_of_type, types_within, with_each_type
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_index import ObjectIndex, objects_naming, stored_texts
from dsdb.sql.catalog.rights import InSchema
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.catalog.stored.texts import ids_in, routine_ids_in, texts_of, type_ids_in
from dsdb.sql.ddl.tables.row_copies import without_fields
from dsdb.sql.errors import (
    DependentObjectsError,
    FeatureNotSupportedError,
    InvalidTableDefinitionError,
    SqlError,
    StatementTooComplexError,
    UndefinedColumnError,
)
from dsdb.sql.types.modifiers import without_modifiers
from dsdb.sql.types.sql_type import SqlType

_FIELD_OF = r"[)\]]\s*\.\s*"
_ROW_ARRAY = r'(?:array_agg\(|ARRAY\[|ARRAY\( ?SELECT )(?:\w+|"[^"]+")(?:\.\*)?[ ,)\]]'
"""An array of whole rows, which names no type."""
_INDIRECT_USERS = ObjectIndex()
"""Under "field": the objects whose texts may take a field from a row; under "any": the tables whose texts may meet any type;
under "rows": the members whose texts `may_spell_rows`."""
_ROW_EXPANDERS = ObjectIndex(
    lambda objects: [
        each
        for each in objects
        if isinstance(each, Member) or (isinstance(each, TableDescriptor) and (each.query or each.policies or each.rules))
    ]
)
"""The objects whose texts `may_expand_rows`, by the ids that may give them a row type; under "result", the routines that may be called."""
_NAMING_TYPES = ObjectIndex(lambda objects: [each for each in objects if b"pg_" in msgspec.msgpack.encode(each)])
"""The objects by the ids of the types that their texts name.  Such a name begins with `pg_`, which few descriptors have anywhere."""


def is_row_type_used(old: TableDescriptor, new: TableDescriptor, catalog: Catalog) -> bool:
    """Tell whether the row type of a table changes in a way that concerns others.  `follow_table_change` then needs a transaction."""
    if (old.columns, old.name, old.schema_id) == (new.columns, new.name, new.schema_id):
        return False
    before, after = row_type_of(old), row_type_of(new)
    if before == after:
        return False
    if _has_type(new, old.table_id) or catalog.tables_with_row_type(old.table_id):
        return True
    lost = _lost_fields(before, after)
    if _NAMING_TYPES.finder(catalog, old.database_id, _named_type_ids).objects(old.table_id):
        return True
    if any(lost or _may_shift(text, _lost_fields(after, before)) for text in _expanding_texts(old, catalog)):
        return True
    if not lost:
        return False
    others = _INDIRECT_USERS.finder(catalog, old.database_id, _indirect_uses).objects("field")
    texts = [text for each in (new, *others) for text in stored_texts(each)]
    return any(_may_take(text, name) for name in lost for text in texts)


def _expanding_texts(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the stored texts in which a function in FROM may give rows of a table."""
    finder = _ROW_EXPANDERS.finder(catalog, table.database_id, _expanded_ids)
    routines = [each for each in finder.objects("result") if isinstance(each, RoutineDescriptor)]
    ids = [table.table_id, *[each.routine_id for each in routines if contains_type(each.result, table.table_id)]]
    return [text for each in finder.objects(*ids) for text in stored_texts(each) if may_expand_rows(text)]


def _named_type_ids(desc: InSchema) -> set[int]:
    return {type_id for text in stored_texts(desc) for type_id in type_ids_in(text)}


def _expanded_ids(desc: InSchema) -> Iterator[int | str]:
    if isinstance(desc, RoutineDescriptor):
        yield from ["result"] if any(map(id_of_type, types_within(desc.result))) else ()
        yield from ids_in(desc.body) if desc.is_standard_body and may_expand_rows(desc.body) else ()
    elif isinstance(desc, TableDescriptor):
        for text in filter(may_expand_rows, [stored.text for stored in texts_of(desc)]):
            yield from ids_in(text)
            yield from [each.table_id for each in desc.references if "unnest(" in text and re.search(_ROW_ARRAY, text)]


def _may_shift(text: str, added: Sequence[str]) -> bool:
    """Tell whether new fields may take the place or the name of another column of a function in FROM."""
    return any(word in text for word in ("WITH ORDINALITY", "ROWS FROM") if added) or any(may_name(text, name) for name in added)


def _indirect_uses(desc: InSchema) -> Iterator[str]:
    texts = stored_texts(desc)
    if any(re.search(_FIELD_OF, text) for text in texts):
        yield "field"
    if isinstance(desc, TableDescriptor) and (desc.policies or any(type_ids_in(text) or routine_ids_in(text) for text in texts)):
        yield "any"
    if isinstance(desc, Member) and any(map(may_spell_rows, texts)):
        yield "rows"


def _lost_fields(old: SqlType, new: SqlType) -> list[str]:
    return [] if old.fields is None or new.fields is None else [name for name in old.fields.names if name not in new.fields.names]


def _may_take(text: str, name: str) -> bool:
    """Tell whether a text may take a field from a row."""
    spelt = re.escape(name.replace('"', '""'))
    return "." in text and re.search(rf'{_FIELD_OF}"?{spelt}(?![\w$])', text, re.IGNORECASE) is not None


def _has_type(table: TableDescriptor, type_id: int) -> bool:
    return any(contains_type(column.type, type_id) for column in table.columns)


def follow_table_change(old: TableDescriptor, new: TableDescriptor, editor: CatalogEditor, session: Session) -> None:
    """Do as `follow_row_change` for a table that the editor has replaced."""
    if not is_row_type_used(old, new, editor.catalog):
        return
    before, after = ([column for column in table.columns if not column.hidden] for table in (old, new))
    names = {column.column_id: column.name for column in after}
    dropped, before = [each.name for each in before if each.column_id not in names], [each for each in before if each.column_id in names]
    is_extended = [(each.column_id, each.type) for each in after[: len(before)]] == [(each.column_id, each.type) for each in before]
    has_default = any(each.default or each.identity or each.generated for each in after[len(before) :])
    renames = {each.name: names[each.column_id] for each in before if names.get(each.column_id, each.name) != each.name}
    keeps_values = is_extended and not has_default
    follow_row_change(
        row_type_of(old), row_type_of(new), "table", editor, session, keeps_values=keeps_values, renames=renames, dropped=dropped
    )


def retype_views(table: TableDescriptor, binder: StatementBinder, editor: CatalogEditor) -> None:
    """Give the views above a table or view the modifiers that their queries have in the binder's catalogue.

    A view whose rows a table stores keeps its types.
    """
    catalog, read, views = binder.catalog, [table.table_id], dict[int, TableDescriptor]()
    for number in read:
        for each in catalog.tables_using(number):
            if each.is_view and each.table_id not in read and any(used.table_id == number for used in each.references):
                read.append(each.table_id)
                views[each.table_id] = each
    for view in [each for each in views.values() if not catalog.tables_with_row_type(each.table_id)]:
        columns = [
            replace(each, type=now) if without_modifiers(now) == without_modifiers(each.type) else each
            for each, now in zip(view.columns, present_types(view, binder), strict=True)
        ]
        replace_dependent(editor, view, replace(view, columns=tuple(columns)))


def follow_row_change(
    old: SqlType,
    new: SqlType,
    noun: str,
    editor: CatalogEditor,
    session: Session,
    *,
    keeps_values: bool,
    renames: Mapping[str, str] | None = None,
    dropped: Sequence[str] = (),
) -> None:
    """Renew and check all that uses a row type, which the editor has changed.  keeps_values: those of the fields that stay are valid.

    renames: new names of fields.  Raises InvalidTableDefinitionError, FeatureNotSupportedError, DependentObjectsError, ObjectInUseError.
    """
    assert old.fields is not None, old
    assert new.fields is not None, new
    type_id, what = old.row_type_id, f'cannot alter {noun} "{old.fields.name}"'
    if any(contains_type(field, type_id) for field in new.fields.types):
        raise InvalidTableDefinitionError(f"composite type {old} cannot be made a member of itself")
    if old.fields.names != new.fields.names or dropped:
        kept = {(renames or {}).get(name, name): name for name in old.fields.names if name not in dropped}
        before = StatementBinder(editor.catalog, session, never_run).as_root()
        follow_fields(old, {name: kept.get(name) for name in new.fields.names}, _possible_spellers(type_id, before), editor, before)
    binder = StatementBinder(editor.catalog.changed(editor.changes), session, never_run).as_root()
    for table in binder.catalog.in_order(filter(None, map(binder.catalog.table_by_id, binder.catalog.tables_with_row_type(type_id)))):
        users = [column for column in table.columns if contains_type(column.type, type_id)]
        if not users:
            continue
        if not table.is_view and (not keeps_values or (dropped and _is_partitioned_by(table, type_id))):
            place = f'because column "{table.name}.{users[0].name}" uses {"it" if noun == "type" else "its row type"}'
            raise FeatureNotSupportedError(f"{what} {place}", hint="Create a new type, and convert the column with ALTER COLUMN ... USING.")
        _renew_table(table, type_id, dropped, binder.catalog, editor)
    _check_users(type_id, _lost_fields(old, new), what, binder.for_catalog(editor.catalog.changed(editor.changes)).as_root())


def _is_partitioned_by(table: TableDescriptor, type_id: int) -> bool:
    return any(contains_type(each, type_id) for each in table.partition_types())


def _renew_table(table: TableDescriptor, type_id: int, dropped: Sequence[str], changed: Catalog, editor: CatalogEditor) -> None:
    """Give a table's columns the row type as the changed catalogue has it, and remove dropped fields from the stored values."""
    renewed = with_each_type(table, changed.present_type)
    if dropped and not table.is_view:
        renewed = without_fields(renewed, type_id, dropped, editor)
    replace_dependent(editor, table, renewed)
    editor.excused.add(("table", table.table_id))


def _check_users(type_id: int, lost: Sequence[str], what: str, binder: StatementBinder) -> None:
    """Check that the stored texts which can meet a changed type still bind.  Raises DependentObjectsError, and other SqlErrors."""
    catalog, database_id = binder.catalog, binder.database.database_id
    members = [each for each in objects_naming(catalog, database_id, [*lost, *ROW_FUNCTIONS]) if isinstance(each, Member)]
    for domain in catalog.members_of_kind(database_id, DomainDescriptor.KIND):
        if isinstance(domain, DomainDescriptor):
            _check_domain(domain, what, binder)
    users: list[TableDescriptor | Member] = [*members, *_possible_users(type_id, binder)]
    for desc in users:
        for text, bind in bindings(desc, binder):
            try:
                if isinstance(desc, TableDescriptor) or (lost and may_expand_rows(text)) or any(may_name(text, name) for name in lost):
                    bind()
            except SqlError as error:
                hint = "Drop the view, default, constraint or index first, and create it again afterwards."
                hint = hint if isinstance(desc, TableDescriptor) else "Drop it first, and create it again afterwards."
                raise DependentObjectsError(f'{what} because "{desc.name}" depends on it', detail=error.message, hint=hint) from None


def _check_domain(domain: DomainDescriptor, what: str, binder: StatementBinder) -> None:
    """Check that the constraints of a domain still bind.  Raises DependentObjectsError for a missing field, and other SqlErrors."""
    for check in domain.checks:
        try:
            binder.bind_domain_check(check.expression, domain.base)
        except StatementTooComplexError:
            continue  # it uses its own domain, and fails before the change too
        except UndefinedColumnError as error:
            raise DependentObjectsError(f'{what} because constraint "{check.name}" depends on it', detail=error.message) from None


def _possible_spellers(type_id: int, binder: StatementBinder) -> Iterator[TableDescriptor | Member]:
    """Yield the objects whose stored texts can have a literal or a constructor of a type."""
    yield from _possible_users(type_id, binder)
    members = _INDIRECT_USERS.finder(binder.catalog, binder.database.database_id, _indirect_uses).objects("rows")
    yield from (each for each in binder.catalog.in_order(members) if isinstance(each, Member))


def _possible_users(type_id: int, binder: StatementBinder) -> Iterator[TableDescriptor]:
    """Yield the tables and views whose stored texts can meet a type: they have it, read a table that has it, or name a type or routine."""
    catalog = binder.catalog
    holders = [type_id, *catalog.tables_with_row_type(type_id)]
    tables = _INDIRECT_USERS.finder(catalog, binder.database.database_id, _indirect_uses).tables("any")
    tables += [each for number in holders for each in catalog.tables_using(number) if each.references]
    yield from catalog.in_order(filter(None, map(catalog.table_by_id, {*holders, *[each.table_id for each in tables]})))
