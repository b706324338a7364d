"""LIKE in CREATE TABLE: copies the columns of another table, and with INCLUDING more of its definition.

    CREATE TABLE t (LIKE u INCLUDING DEFAULTS, x int)   ─▶   CREATE TABLE t (a integer NOT NULL DEFAULT 1, x int)

Not here: foreign keys, which are never copied, as in PostgreSQL.
"""

from collections.abc import Iterator, Sequence
from functools import partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.constraints import is_relation
from dsdb.sql.bind.definitions.default_names import default_name, index_words
from dsdb.sql.bind.definitions.sequences import options_text
from dsdb.sql.bind.queries.output_names import output_name
from dsdb.sql.bind.stored.object_names import resolve_types
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.not_nulls import not_nulls, with_not_null
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.parse.parser import parse_expression, parse_part
from dsdb.sql.parse.schema.constraints import Check
from dsdb.sql.parse.schema.tables import ColumnDefinition, Default, Generated, Like, TableElement, take_element
from dsdb.sql.parse.trees import Node, without_positions
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.builtin.numeric import without_nan
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.definitions.deparse.constraint_text import constraints_of, shown_indexes, type_name
    from dsdb.sql.bind.definitions.deparse.display import display_for_dumps

_replace = msgspec.structs.replace


class LikeSource(msgspec.Struct, frozen=True):
    """A table that LIKE names.  options: what INCLUDING adds."""

    table: TableDescriptor
    options: frozenset[str]


def expand_like(elements: Sequence[TableElement | Like], binder: StatementBinder) -> tuple[list[TableElement], list[LikeSource]]:
    """Replace each LIKE by definitions of columns and constraints.  Raises UndefinedTableError, InsufficientPrivilegeError."""
    expanded: list[TableElement] = []
    sources: list[LikeSource] = []
    for element in elements:
        if not isinstance(element, Like):
            expanded.append(element)
            continue
        source = LikeSource(binder.names.table(element.table, position=element.position), element.options)
        binder.access.check(source.table, Right.SELECT, [column.column_id for column in source.table.columns])
        sources.append(source)
        # The texts name no schema for types of `public`, which the search_path may lack.
        names = Names(binder.catalog, binder.names.database_id, binder.names.database, (PUBLIC_SCHEMA,))
        expanded += [_resolved(parse_part(text, take_element), names) for text in _definitions(source, binder)]
    return expanded, sources


def _resolved(element: TableElement, names: Names) -> TableElement:
    """Return a parsed copy with its types looked up, and without positions, which are not those of the statement."""

    def tree(node: Node) -> Node:
        root = exp.Paren(this=without_positions(node))
        resolve_types(root, names.type)
        resolved: Node = root.this.pop()
        return resolved

    if isinstance(element, ColumnDefinition):
        clauses = [
            _replace(each, expression=tree(each.expression)) if isinstance(each, Default | Generated) else each for each in element.clauses
        ]
        return _replace(element, type=tree(element.type), clauses=tuple(clauses), position=None)
    return _replace(element, condition=tree(element.condition)) if isinstance(element, Check) else element


def _definitions(source: LikeSource, binder: StatementBinder) -> Iterator[str]:
    table, options = source.table, source.options
    for column in table.columns:
        if not column.hidden:
            yield _column_text(table, column, options, binder)
    if table.query is not None:
        return
    if binder.session.settings.postgres.names_not_null:
        yield from [f"CONSTRAINT {quoted_name(each.name)} {each.definition}" for each in not_nulls(table).values()]
    copied_later = {index.name for index in table.indexes if index.exclusion and not index.is_key}
    for constraint in constraints_of(table, binder.catalog):
        if constraint.kind == "CHECK" and "constraints" in options:
            yield f"CONSTRAINT {quoted_name(constraint.name)} {constraint.definition}"
        elif constraint.kind in ("PRIMARY KEY", "UNIQUE") and "indexes" in options and constraint.name not in copied_later:
            yield constraint.definition + constraint.storage


def _column_text(table: TableDescriptor, column: ColumnDescriptor, options: frozenset[str], binder: StatementBinder) -> str:
    display = display_for_dumps(binder.catalog, table)
    text = f"{quoted_name(column.name)} {type_name(column.type, binder.catalog)}{display.names.collate_clause(column.type)}"
    text += " ALLOW NAN" * (without_nan(column.type) != column.type)
    text += " NOT NULL" * column.is_required
    if column.generated is not None:
        clause = f"GENERATED ALWAYS AS ({display.expression(column.generated, table)}) {column.generation}"
        return f"{text} {clause}" if "generated" in options else text
    sequence = None if column.identity is None else binder.sequence(column.identity.sequence_id)
    # The sequence of a SERIAL column is shared, like any other in a default.
    if column.identity is not None and sequence is not None and not column.identity.is_default:
        if "identity" in options:
            described = options_text(sequence, column.type)
            return f"{text} GENERATED {'ALWAYS' if column.identity.always else 'BY DEFAULT'} AS IDENTITY ({described})".replace(" ()", "")
        return text
    default = display.default(column, table) if "defaults" in options else None
    if default is not None and sequence is not None:
        default = f"nextval({quoted_text(f'{quoted_name(binder.names.schema_of(sequence))}.{quoted_name(sequence.name)}')})"
    return text if default is None else f"{text} DEFAULT {default}"


def with_copies(table: TableDescriptor, sources: Sequence[LikeSource], catalog: Catalog) -> TableDescriptor:
    """Return a new table with the indexes and comments that INCLUDING copies."""
    for source in sources:
        for option, field in (("comments", "comment"), ("storage", "storage"), ("compression", "compression"), (None, "arrow_decimal")):
            if option is None or option in source.options:
                copied = {column.name: {field: getattr(column, field)} for column in source.table.columns}
                table = _replace(table, columns=tuple([_replace(column, **copied.get(column.name, {})) for column in table.columns]))
        if "indexes" in source.options:
            table = _with_indexes(table, source, catalog)
        if "comments" in source.options:
            table = _with_constraint_comments(table, source)
    return table


def _with_constraint_comments(table: TableDescriptor, source: LikeSource) -> TableDescriptor:
    """Copy the comments on CHECK constraints and on the indexes of keys.  PostgreSQL leaves out those on the keys themselves."""

    def key_of(owner: TableDescriptor, index: IndexDescriptor) -> tuple[object, ...]:
        return (index is owner.primary, *(owner.column_by_id(part.column_id).name for part in index.columns))

    old = source.table
    for name, found in not_nulls(old).items():
        table = table if found.stored.comment is None else with_not_null(table, name, comment=found.stored.comment)
    if "constraints" in source.options:
        texts = {check.name: check.comment for check in old.checks}
        table = _replace(table, checks=tuple([_replace(check, comment=texts.get(check.name, check.comment)) for check in table.checks]))
    if "indexes" not in source.options:
        return table
    of_keys = {
        key_of(old, index): index.index_comment for index in (old.primary, *old.indexes) if index.index_comment and not index.exclusion
    }
    primary, *indexes = (
        _replace(index, index_comment=of_keys.get(key_of(table, index), index.index_comment))
        if index is table.primary or (index.is_constraint and not index.exclusion)
        else index
        for index in (table.primary, *table.indexes)
    )
    return _replace(table, primary=primary, indexes=tuple(indexes))


def _with_indexes(table: TableDescriptor, like: LikeSource, catalog: Catalog) -> TableDescriptor:
    for index in shown_indexes(like.table):
        if (index.exclusion and not index.is_key) or not index.is_constraint:
            comments = (None if index.exclusion else index.comment, index.index_comment) if "comments" in like.options else (None, None)
            copied = _replace(index, comment=comments[0], index_comment=comments[1])
            table = with_copied_index(table, like.table, copied, catalog, "excl" if index.exclusion else "idx")
    return table


def with_copied_index(
    table: TableDescriptor, source: TableDescriptor, index: IndexDescriptor, catalog: Catalog, suffix: str
) -> TableDescriptor:
    """Return a table with a copy of another table's index, under a default name with a suffix."""
    by_name = {column.name: column.column_id for column in table.columns}
    ids = {column.column_id: by_name[column.name] for column in source.columns if column.name in by_name}
    computed = {found.column_id: table.next_column_id + at for at, found in enumerate(index.expressions)}
    named = {found.column_id: output_name(parse_expression(found.text), found.type.name) for found in index.expressions}
    words = [named.get(part.column_id) or source.column_by_id(part.column_id).name for part in index.columns]
    words += [source.column_by_id(column_id).name for column_id in index.stored]
    name = default_name(table.name, index_words(words), suffix, partial(is_relation, table, catalog=catalog))
    copied = _replace(
        index,
        index_id=table.next_index_id,
        name=name,
        parent_index="",
        is_valid=True,
        is_clustered=False,
        statistics_targets=(),
        is_replica_identity=False,
        columns=tuple([_replace(part, column_id={**ids, **computed}[part.column_id]) for part in index.columns]),
        stored=tuple([ids[column_id] for column_id in index.stored]),
        expressions=tuple([_replace(found, column_id=computed[found.column_id]) for found in index.expressions]),
    )
    return _replace(
        table,
        indexes=(*table.indexes, copied),
        next_index_id=table.next_index_id + 1,
        next_column_id=table.next_column_id + len(index.expressions),
    )
