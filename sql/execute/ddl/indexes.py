"""CREATE INDEX: reads the definition of an index.

Invariants:
- Each clause is either used or refused.
- An index has a name that no other relation of its schema has.
"""

import re
from collections.abc import Sequence
from functools import partial

import msgspec
from sqlglot import exp

from dsdb.sql.bind.queries.output_names import output_name
from dsdb.sql.bind.queries.state import refuse_clauses
from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import IndexColumn, IndexDescriptor, IndexExpression, IndexState, TableDescriptor
from dsdb.sql.catalog.options.operator_classes import checked_class, key_types, method_of
from dsdb.sql.catalog.options.storage_parameters import OF_INDEXES, with_parameters
from dsdb.sql.catalog.stored.corrected_functions import newly_filled
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import (
    DuplicateTableError,
    FeatureNotSupportedError,
    InvalidParameterError,
    UndefinedColumnError,
)
from dsdb.sql.execute.ddl.default_names import default_name, index_words
from dsdb.sql.execute.ddl.stored_definitions import key_type, stored_expression
from dsdb.sql.execute.ddl.table_change import TableChange, TableChangePlan
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.services import find_table, table_parts
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.parse.missing_syntax import NULLS_DISTINCT
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.tables.storage_clauses import StorageParameter, parameters_of
from dsdb.sql.table.key_buckets import BUCKETS_MAX

BUCKETS_DEFAULT = 8
"""Buckets of USING HASH without a number."""


def plan_create_index(node: exp.Create, binder: StatementBinder) -> TableChangePlan:
    """Plan CREATE INDEX."""
    refuse_clauses(node, "this", "kind", "exists", "unique", "concurrently")
    index: exp.Index = node.this
    parameters: exp.IndexParameters = index.args["params"]
    refuse_clauses(parameters, "columns", "include", "where", "using", "with_storage")
    buckets, stored_parameters = read_storage(parameters, parameters_of(node))
    nulls_distinct = _null_treatment(parameters)
    parts = table_parts(index.args["table"])
    find_table(parts, binder.catalog, binder.session, position=position_of(index.args["table"]))

    async def edit(editor: CatalogEditor) -> TableChange | tuple[Notice, ...]:
        table = find_table(parts, editor.catalog, binder.session)
        keys, expressions = _keys(parameters, table, binder)
        name = index.name or _free_name(editor.catalog, table, _words(parameters, keys, expressions))
        if editor.catalog.is_relation(schema_of(table), name):
            if node.args.get("exists"):
                return (Notice(f'relation "{name}" already exists, skipping', DuplicateTableError.sqlstate),)
            raise DuplicateTableError(f'relation "{name}" already exists')
        where = parameters.args.get("where")
        new = IndexDescriptor(
            index_id=table.next_index_id,
            name=name,
            columns=keys,
            unique=bool(node.args.get("unique")),
            stored=tuple([_column_id(table, column) for column in parameters.args.get("include") or ()]),
            expressions=expressions,
            predicate=None if where is None else stored_expression(where.this, Use.INDEX_PREDICATE, table, binder),
            state=IndexState.PUBLIC,
            buckets=buckets,
            nulls_distinct=nulls_distinct,
            parameters=stored_parameters,
            other_nulls=_other_nulls(parameters),
        )
        new = newly_filled(_with_classes(new, parameters, table))
        return TableChange(
            table,
            msgspec.structs.replace(
                table,
                indexes=(*table.indexes, new),
                next_index_id=table.next_index_id + 1,
                next_column_id=table.next_column_id + len(expressions),
            ),
            _notices(parameters),
        )

    return TableChangePlan("CREATE INDEX", edit, binder)


_BRIN = "brin"
"""PostgreSQL's small indexes of block ranges.  A B-tree serves the same queries."""
_METHOD_HINTS = {
    "gin": "Leave the index out: all queries work without it. Values in a document or an array can be indexed one by one, as in "
    "CREATE INDEX ON t ((doc->>'id')).",
}


def _method(parameters: exp.IndexParameters) -> str:
    """Return the access method that USING names.  Raises FeatureNotSupportedError."""
    using = parameters.args.get("using")
    method: str = "btree" if using is None else using.name.lower()
    if method not in OF_INDEXES:
        hint = _METHOD_HINTS.get(method)
        raise FeatureNotSupportedError(f'access method "{method}" is not supported', hint=hint, position=position_of(using))
    return method


def read_storage(parameters: exp.IndexParameters, given: Sequence[StorageParameter]) -> tuple[int, tuple[str, ...]]:
    """Read USING and WITH.  Return the buckets of a hash index, else 0, and the other parameters.

    Raises FeatureNotSupportedError, InvalidParameterError.
    """
    method = _method(parameters)
    count = BUCKETS_DEFAULT if method == "hash" else 0
    for value in [value or "" for name, value in given if name == "buckets"]:
        if method != "hash":
            raise InvalidParameterError('unrecognized parameter "buckets"', hint="Hash indexes have the parameter buckets.")
        if not re.fullmatch("[0-9]{1,9}", value) or not 2 <= int(value) <= BUCKETS_MAX:
            raise InvalidParameterError(f"buckets must be a number from 2 to {BUCKETS_MAX}")
        count = int(value)
    others = with_parameters((), [each for each in given if each.name != "buckets"], OF_INDEXES[method])
    return count, () if method == _BRIN else others


def _with_classes(index: IndexDescriptor, parameters: exp.IndexParameters, table: TableDescriptor) -> IndexDescriptor:
    """Return a new index with the operator classes that its key names.  Raises UndefinedObjectError, DatatypeMismatchError."""
    names: list[str] = []
    for part, type_ in zip(parameters.args["columns"], key_types(table, index)):
        node = part.this if isinstance(part, exp.Ordered) else part
        name = node.args["expression"].name if isinstance(node, exp.Opclass) else ""
        if _method(parameters) == _BRIN:
            name = re.sub("_(minmax|minmax_multi|bloom)_ops$", "_ops", name)
        names.append(name and checked_class(name, method_of(index), type_))
    return msgspec.structs.replace(index, operator_classes=tuple(names) if any(names) else ())


def _null_treatment(parameters: exp.IndexParameters) -> bool:
    """Return whether NULLs are distinct, which the parser writes as a storage parameter."""
    given = [option for option in parameters.args.get("with_storage") or [] if option.name == NULLS_DISTINCT]
    return not given or given[0].args["value"].name == "1"


def _notices(parameters: exp.IndexParameters) -> tuple[Notice, ...]:
    """Return notices if the index has another access method than the statement says, or NULLs at another end.

    It serves the same queries, but for ORDER BY in the latter case.
    """
    others = _other_nulls(parameters)
    notices = [Notice("indexes have NULLs last in ascending columns, and first in descending ones")] if others else []
    using = parameters.args.get("using")
    if using is not None and using.name.lower() == _BRIN:
        notices.append(Notice('substituting access method "btree" for "brin"'))
    return tuple(notices)


def _other_nulls(parameters: exp.IndexParameters) -> tuple[int, ...]:
    ordered = [(at, part) for at, part in enumerate(parameters.args["columns"]) if isinstance(part, exp.Ordered)]
    return tuple([at for at, part in ordered if bool(part.args.get("nulls_first")) != bool(part.args.get("desc"))])


def _without_order(node: exp.Expr) -> exp.Expr:
    """Return the key of an index without operator class and collation.  All texts are ordered by code point."""
    if isinstance(node, exp.Opclass):
        node = node.this
    if isinstance(node, exp.Paren) and isinstance(node.unnest(), exp.Column):
        node = node.unnest()
    is_plain = isinstance(node, exp.Collate) and node.args["expression"].name in ("C", "POSIX", "default")
    return node.this if is_plain else node


def _keys(
    parameters: exp.IndexParameters, table: TableDescriptor, binder: StatementBinder
) -> tuple[tuple[IndexColumn, ...], tuple[IndexExpression, ...]]:
    keys: list[IndexColumn] = []
    expressions: list[IndexExpression] = []
    for part in parameters.args["columns"]:
        node, descending = (part.this, bool(part.args.get("desc"))) if isinstance(part, exp.Ordered) else (part, False)
        node = _without_order(node)
        if isinstance(node, exp.Column):
            keys.append(IndexColumn(_column_id(table, node), descending))
            continue
        text = stored_expression(node, Use.INDEX_KEY, table, binder)
        column_id = table.next_column_id + len(expressions)
        expressions.append(IndexExpression(column_id, text, key_type(text, table, binder)))
        keys.append(IndexColumn(column_id, descending))
    return tuple(keys), tuple(expressions)


def _column_id(table: TableDescriptor, node: exp.Expr) -> int:
    column = table.column(node.name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{node.name}" does not exist', position=position_of(node))
    return column.column_id


def _words(parameters: exp.IndexParameters, keys: Sequence[IndexColumn], expressions: Sequence[IndexExpression]) -> list[str]:
    """Return the words for the keys and included columns in the default name of an index: those that a query would call them."""
    types = {expression.column_id: expression.type.name for expression in expressions}
    parts = [_without_order(part.this if isinstance(part, exp.Ordered) else part) for part in parameters.args["columns"]]
    names = [output_name(part, types.get(key.column_id)) for part, key in zip(parts, keys)]
    return index_words([*names, *(column.name for column in parameters.args.get("include") or ())])


def _free_name(catalog: Catalog, table: TableDescriptor, words: Sequence[str]) -> str:
    return default_name(table.name, words, "idx", partial(catalog.is_relation, schema_of(table)))


def is_relation(catalog: Catalog, schema_id: int, name: str) -> bool:
    """Tell whether a table, sequence or index of a schema has a name."""
    return catalog.is_relation(schema_id, name)
