"""Binds CREATE INDEX.  Its columns are looked up again in each version of the table that gets the index.

Invariants:
- An index has a name that no other relation of its schema has.
"""

import re
from collections.abc import Callable, Sequence
from functools import partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.default_names import default_name, index_words
from dsdb.sql.bind.definitions.expressions import key_type, stored_expression
from dsdb.sql.bind.queries.output_names import output_name
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.descriptors import IndexColumn, IndexDescriptor, IndexExpression, IndexState, TableDescriptor
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import OPERATOR_CLASSES, checked_class, has_brin_class, key_types, method_of
from dsdb.sql.catalog.options.storage_parameters import OF_CLASSES, OF_INDEXES, with_parameters
from dsdb.sql.catalog.options.vector_indexes import finds_nearest, holds_vectors
from dsdb.sql.catalog.released.corrected_functions import newly_filled
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, UndefinedColumnError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.schema.indexes import ColumnName, CreateIndexStatement, IndexKey
from dsdb.sql.parse.schema.storage import StorageParameter
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.collation import C_COLLATION, CODE_POINTS, DEFAULT_NAME
from dsdb.sql.types.key_forms import compare_alike
from dsdb.sql.types.sql_type import TEXT, SqlType
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.table import key_buckets

BUCKETS_DEFAULT = 8
"""Buckets of USING HASH without a number."""


_BRIN = "brin"
"""PostgreSQL's small indexes of block ranges.  A B-tree serves the same queries."""


class CreateIndex(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE INDEX.  name: empty for a default one; included: the columns of INCLUDE; buckets, parameters: as in `IndexDescriptor`."""

    name: str
    table: TableName
    keys: tuple[IndexKey, ...]
    included: tuple[ColumnName, ...]
    predicate: exp.Expr | None
    method: str
    buckets: int
    parameters: tuple[str, ...]
    is_unique: bool
    nulls_distinct: bool
    if_not_exists: bool
    tablespace: str

    @property
    def notices(self) -> list[str]:
        """Notices about differences between the index and the statement.  An ORDER BY may move only the NULLs of its first column."""
        has_other_nulls = any(key.has_other_nulls for key in self.keys)
        found = ["indexes have NULLs last in ascending columns, and first in descending ones"] if has_other_nulls else []
        return [*found, 'an index with access method "brin" is stored as a B-tree'] if self.method == _BRIN else found

    def name_for(self, table: TableDescriptor, catalog: Catalog, binder: StatementBinder) -> str:
        """Check the keys, and return the name of the index."""
        default = self.default_name(table, binder, "idx", partial(catalog.is_relation, schema_of(table)))
        return self.name or default

    def default_name(self, table: TableDescriptor, binder: StatementBinder, suffix: str, is_taken: Callable[[str], bool]) -> str:
        """Return a free name with the names that a query would give the keys."""
        keys, expressions = bound_keys(self.keys, table, binder)
        types = {expression.column_id: expression.type.name for expression in expressions}
        names = [output_name(given.value, types.get(key.column_id)) for given, key in zip(self.keys, keys)]
        words = index_words([*names, *(column.name for column in self.included)])
        return default_name(table.name, words, suffix, is_taken)

    def added_to(self, table: TableDescriptor, name: str, binder: StatementBinder) -> TableDescriptor:
        """Return a version of the table with the index.  Raises SqlErrors."""
        keys, expressions = bound_keys(self.keys, table, binder)
        new = IndexDescriptor(
            index_id=table.next_index_id,
            name=name,
            columns=keys,
            unique=self.is_unique,
            stored=tuple([_column_id(table, column) for column in self.included]),
            expressions=expressions,
            predicate=None if self.predicate is None else stored_expression(self.predicate, Use.INDEX_PREDICATE, table, binder),
            state=IndexState.PUBLIC,
            buckets=self.buckets,
            tablespace_id=binder.tablespace_id(self.tablespace),
            nulls_distinct=self.nulls_distinct,
            parameters=self.parameters,
            other_nulls=tuple([at for at, key in enumerate(self.keys) if key.has_other_nulls]),
            method="" if ACCESS_METHODS[self.method].is_ordered else self.method,
            locale=binder.database.locale if expressions or self.predicate is not None else None,
        )
        if finds_nearest(new) and expressions:
            _check_cast(self.keys[0].value.unnest(), table, self.method)
        new = newly_filled(table, self._with_classes(new, table, binder), binder.catalog)
        return msgspec.structs.replace(
            table,
            indexes=(*table.indexes, new),
            next_index_id=table.next_index_id + 1,
            next_column_id=table.next_column_id + len(expressions),
        )

    def _with_classes(self, index: IndexDescriptor, table: TableDescriptor, binder: StatementBinder) -> IndexDescriptor:
        """Return an index with its operator classes, and with the other clauses that it only keeps for clients."""
        types, options = key_types(table, index), tuple(map(_class_options, self.keys))
        names = [key.operator_class for key in self.keys]
        if self.method == _BRIN:
            # Released versions made a B-tree of any such statement, also of one that PostgreSQL refuses.
            is_plain = not (index.unique or index.stored or index.other_nulls or any(key.is_descending for key in self.keys))
            has_classes = all(
                has_brin_class(type_) and (not name or (_BRIN, name) in OPERATOR_CLASSES) for name, type_ in zip(names, types)
            )
            if is_plain and has_classes:
                index = msgspec.structs.replace(index, is_brin=True)
            else:
                names, options = [re.sub("_(minmax|minmax_multi|bloom)_ops$", "_ops", name) for name in names], ()
                index = msgspec.structs.replace(index, parameters=())
        classes = tuple([checked_class(name, method_of(index), type_) for name, type_ in zip(names, types)])
        collations = tuple([redundant_collation(key, table, binder) for key in self.keys])
        return msgspec.structs.replace(
            index,
            operator_classes=classes if any(classes) else (),
            class_options=options if any(options) else (),
            collations=collations if any(collations) else (),
        )


def bind_create_index(statement: CreateIndexStatement, binder: StatementBinder) -> CreateIndex:
    """Bind CREATE INDEX.  Raises SqlErrors."""
    table = find_table(statement.table, binder.catalog, binder.session, position=statement.position)
    if statement.is_concurrent and table.partition_key is not None:
        hint = "Create it ON ONLY the table and CONCURRENTLY on each partition, and use ALTER INDEX ... ATTACH PARTITION."
        raise FeatureNotSupportedError(f'cannot create index on partitioned table "{table.name}" concurrently', hint=hint)
    return checked_index(statement)


def checked_index(statement: CreateIndexStatement) -> CreateIndex:
    """Check the clauses of an index that do not depend on its table.  Raises SqlErrors."""
    buckets, parameters = read_storage(statement.method, statement.parameters)
    bound = CreateIndex(
        name=statement.name,
        table=statement.table,
        keys=statement.keys,
        included=statement.included,
        predicate=statement.predicate,
        method=statement.method,
        buckets=buckets,
        parameters=parameters,
        is_unique=statement.is_unique,
        nulls_distinct=statement.nulls_distinct,
        if_not_exists=statement.if_not_exists,
        tablespace=statement.tablespace,
    )
    _check_features(bound)
    return bound


def _check_cast(key: exp.Expr, table: TableDescriptor, method: str) -> None:
    """Refuse an expression in a vector index, unless it only casts a column, or its `binary_quantize`."""
    operand = key.this.unnest() if isinstance(key, exp.Cast) else None
    call = operand.expression if isinstance(operand, exp.Dot) else operand
    if isinstance(call, exp.Anonymous) and call.name.lower() == "binary_quantize" and len(call.expressions) == 1:
        operand = call.expressions[0].unnest()
    column = table.column(operand.name) if isinstance(operand, exp.Column) else None
    if column is None or not holds_vectors(column.type):
        raise FeatureNotSupportedError(
            f'access method "{method}" supports no expression but the cast of a column of vectors, real[] or double precision[]',
            hint="Index binary_quantize(column)::bit(n), or a generated column that has the expression.",
        )


def _check_features(index: CreateIndex) -> None:
    """Raise FeatureNotSupportedError for a clause that the access method lacks."""
    method = ACCESS_METHODS.get(index.method)
    if method is None or method.is_ordered:
        return
    features = {
        "unique indexes": index.is_unique,
        "included columns": bool(index.included) and not method.can_include,
        "multicolumn indexes": len(index.keys) > 1 and method.has_one_column,
        "ASC/DESC options": any(key.is_descending for key in index.keys),
        "NULLS FIRST/LAST options": any(key.has_other_nulls for key in index.keys),
    }
    for feature, is_used in features.items():
        if is_used:
            raise FeatureNotSupportedError(f'access method "{index.method}" does not support {feature}')


def read_storage(method: str, given: Sequence[StorageParameter]) -> tuple[int, tuple[str, ...]]:
    """Read USING and WITH.  Return the buckets of a hash index, else 0, and the other parameters.

    Raises FeatureNotSupportedError, InvalidParameterError.
    """
    if method not in OF_INDEXES:
        raise FeatureNotSupportedError(f'access method "{method}" is not supported')
    count = BUCKETS_DEFAULT if method == "hash" else 0
    for value in [value or "" for name, value in given if name == "buckets"]:
        if method != "hash":
            raise InvalidParameterError('unrecognized parameter "buckets"', hint="Hash indexes have the parameter buckets.")
        if not re.fullmatch("[0-9]{1,9}", value) or not 2 <= int(value) <= key_buckets.BUCKETS_MAX:
            raise InvalidParameterError(f"buckets must be a number from 2 to {key_buckets.BUCKETS_MAX}")
        count = int(value)
    others = with_parameters((), [each for each in given if each.name != "buckets"], OF_INDEXES[method])
    return count, others


def _class_options(key: IndexKey) -> tuple[str, ...]:
    """Check and return the parameters of a key's operator class.  Raises InvalidParameterError."""
    known = next((each for ending, each in OF_CLASSES.items() if key.operator_class.endswith(ending)), None)
    if known is None and key.class_options:
        raise InvalidParameterError(f"operator class {key.operator_class} has no options")
    return with_parameters((), key.class_options, known or {})


def redundant_collation(key: IndexKey, table: TableDescriptor, binder: StatementBinder) -> str:
    """Return the name in a key's COLLATE clause, if it is a built-in collation that `bound_keys` drops as redundant; else ""."""
    if not isinstance(key.value, exp.Collate) or _without_own_collation(key.value, table, binder) is key.value:
        return ""
    given, own = [type_.item_collation for type_ in _collated_types(key.value, table, binder)]
    if given is not None and given.collation_id and given.locale == CODE_POINTS and own is None and binder.database.keyed(TEXT) != TEXT:
        return C_COLLATION.name  # it orders as the user's collation does, and the database does not
    return "" if given == own or (given is not None and given.collation_id) else DEFAULT_NAME if given is None else given.name


def _collated_types(node: exp.Collate, table: TableDescriptor, binder: StatementBinder) -> list[SqlType]:
    """Return the types of a key with and without its COLLATE."""
    scope = WriteTarget(table, binder.database.name, schema=binder.names.schema_of(table)).scope
    return [binder.bind_for(copy_of(each), Use.INDEX_KEY, scope).type for each in (node, node.this)]


def _without_own_collation(node: exp.Expr, table: TableDescriptor, binder: StatementBinder) -> exp.Expr:
    """Return a key without a clause COLLATE that does not change its order.  With another, a column is indexed as an expression."""
    if not isinstance(node, exp.Collate):
        return node
    return node.this if compare_alike(*_collated_types(node, table, binder)) else node


def bound_keys(
    given: Sequence[IndexKey], table: TableDescriptor, binder: StatementBinder
) -> tuple[tuple[IndexColumn, ...], tuple[IndexExpression, ...]]:
    """Return the parts of a key, and its expressions.  Raises SqlErrors."""
    keys: list[IndexColumn] = []
    expressions: list[IndexExpression] = []
    for key in given:
        node, descending = _without_own_collation(key.value, table, binder), key.is_descending
        if isinstance(node, exp.Column) and node.table in ("", table.name):
            keys.append(IndexColumn(_column_id(table, ColumnName(node.name, position_of(node))), descending))
            continue
        text = stored_expression(node, Use.INDEX_KEY, table, binder)
        column_id = table.next_column_id + len(expressions)
        expressions.append(IndexExpression(column_id, text, key_type(text, table, binder)))
        keys.append(IndexColumn(column_id, descending))
    return tuple(keys), tuple(expressions)


def _column_id(table: TableDescriptor, node: ColumnName) -> int:
    column = table.column(node.name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{node.name}" does not exist', position=node.position)
    return column.column_id
