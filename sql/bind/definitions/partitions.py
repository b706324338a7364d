"""Reads PARTITION BY and the bound of a partition, and checks them against the table and its other partitions.

Not here: the parts that a partition inherits (`inherited_parts`).
"""

from collections.abc import Callable, Sequence
from functools import partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.indexes import bound_keys, redundant_collation
from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.system_columns import SYSTEM_COLUMNS
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.operator_classes import checked_class
from dsdb.sql.catalog.partitioning import MAXVALUE, MINVALUE, KeyExpression, PartitionBound, PartitionKey, PartitionStrategy
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    InvalidParameterError,
    InvalidTableDefinitionError,
    ProgramLimitError,
    UndefinedColumnError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.schema.partitions import BoundClause, PartitionBy
from dsdb.sql.parse.trees import copy_of, find, find_all
from dsdb.sql.table.partitions.hashing import hash_of_type
from dsdb.sql.table.partitions.levels import NONE, Level, bound_of, levels_in_two
from dsdb.sql.table.partitions.tree import operands_of
from dsdb.sql.table.table_rows import out_of_range
from dsdb.sql.types.sql_type import NUMERIC, SqlType
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_codec import encode_datum
from dsdb.storage.errors import ValueRangeError

KEY_PARTS_MAX = 32
_replace = msgspec.structs.replace
_ENDS = {"minvalue": MINVALUE, "maxvalue": MAXVALUE}


def with_partition_key(table: TableDescriptor, clause: PartitionBy, binder: StatementBinder) -> TableDescriptor:
    """Return a new table with its partition key.  Raises SqlErrors."""
    strategy = PartitionStrategy.__members__.get(clause.strategy.upper())
    if strategy is None:
        raise InvalidParameterError(f'unrecognized partitioning strategy "{clause.strategy}"')
    if len(clause.keys) > KEY_PARTS_MAX:
        raise ProgramLimitError(f"cannot partition using more than {KEY_PARTS_MAX} columns")
    if strategy is PartitionStrategy.LIST and len(clause.keys) > 1:
        raise InvalidObjectDefinitionError('cannot use "list" partition strategy with more than one column')
    for key in clause.keys:
        _check_columns(key.value, table)
    keys = clause.keys
    try:
        columns, computed = bound_keys(keys, table, binder)
    except InvalidObjectDefinitionError:
        raise InvalidObjectDefinitionError("functions in partition key expression must be marked IMMUTABLE") from None
    # An inferred scale would round the bounds.
    expressions = tuple([KeyExpression(each.column_id, each.text, NUMERIC if each.type.precision else each.type) for each in computed])
    new = PartitionKey(strategy=strategy, columns=tuple([part.column_id for part in columns]), expressions=expressions)
    collations = tuple([redundant_collation(key, table, binder) for key in keys])
    if any(collations):
        new = _replace(new, collations=collations)
    table = _replace(table, partition_key=new, next_column_id=table.next_column_id + len(expressions))
    types = table.partition_types()
    classes = tuple([_checked_class(type_, key.operator_class, strategy) for key, type_ in zip(clause.keys, types)])
    # Nodes that lack this field also lack the hashes for the types of extensions, so it keeps them from such a table.
    is_newer = any(classes) or (strategy is PartitionStrategy.HASH and any(each.definition.extension for each in types))
    return _replace(table, partition_key=_replace(new, operator_classes=classes)) if is_newer else table


def _check_columns(key: exp.Expr, table: TableDescriptor) -> None:
    used = list(find_all(key, exp.Column))
    if not used:
        raise InvalidObjectDefinitionError("cannot use constant expression as partition key")
    for node in used:
        column = table.column(node.name)
        if node.name in SYSTEM_COLUMNS and column is None:
            raise InvalidObjectDefinitionError(f'cannot use system column "{node.name}" in partition key', position=position_of(node))
        if node is key and (column is None or column.hidden):
            raise UndefinedColumnError(f'column "{node.name}" named in partition key does not exist', position=position_of(node))
        if column is not None and column.generated is not None:
            detail = f'Column "{column.name}" is a generated column.'
            raise InvalidObjectDefinitionError("cannot use generated column in partition key", detail=detail, position=position_of(node))


def _checked_class(type_: SqlType, operator_class: str, strategy: PartitionStrategy) -> str:
    """Check a part of a key, and return its operator class as it is stored."""
    method = "hash" if strategy is PartitionStrategy.HASH else "btree"
    if not all(each.definition.has_equality for each in types_within(type_)):
        raise UndefinedObjectError(f'data type {type_} has no default operator class for access method "{method}"')
    name, collation = checked_class(operator_class, method, type_), type_.item_collation
    if name and (
        not name.endswith("_pattern_ops")
        or (collation is not None and not collation.is_deterministic)
        or name.startswith("citext") != (type_.definition.extension == "citext")
    ):
        raise FeatureNotSupportedError(f'operator class "{operator_class}" is not supported in a partition key')
    if any(each.is_row or each.definition.key_hint is not None for each in types_within(type_)):
        raise FeatureNotSupportedError(f"type {type_} is not supported in a partition key")
    if strategy is PartitionStrategy.HASH and hash_of_type(type_) is None:
        raise FeatureNotSupportedError(
            f"type {type_} is not supported in the key of hash partitions",
            detail="dsdb would put a row into another partition than PostgreSQL does.",
        )
    return name


def key_column_names(table: TableDescriptor) -> set[str]:
    """Return the names of the columns that a table's partition key uses."""
    return {name for each in operands_of(table) for name in ([each.text] if each.is_column else columns_in(each.text))}


def check_partitioned(table: TableDescriptor) -> None:
    """Check that a partitioned table has only constraints and options that each leaf can enforce alone.  Raises SqlErrors."""
    if table.ttl is not None:
        raise FeatureNotSupportedError("a partitioned table cannot have a row TTL", hint="Give one to its partitions, or drop old ones.")
    if table.parameters:
        raise InvalidParameterError(f'unrecognized parameter "{table.parameters[0].partition("=")[0]}"', hint="Set it for the partitions.")
    if any(check.is_no_inherit for check in table.checks):
        raise InvalidTableDefinitionError(f'cannot add NO INHERIT constraint to partitioned table "{table.name}"')
    if any(column.not_null is not None and column.not_null.is_no_inherit for column in table.columns):
        raise FeatureNotSupportedError("not-null constraints on partitioned tables cannot be NO INHERIT")
    if any(index.is_clustered for index in table.indexes):
        raise FeatureNotSupportedError("cannot mark index clustered in partitioned table")
    for index in table.indexes:
        if index.refuses_rows:
            _check_has_partition_key(table, index)


def _check_has_partition_key(table: TableDescriptor, index: IndexDescriptor) -> None:
    """Check that rows that conflict in a unique or EXCLUDE constraint are in the same partition."""
    kind = "PRIMARY KEY" if index.is_key else "EXCLUDE" if index.exclusion else "UNIQUE"
    equal = {part.column_id for at, part in enumerate(index.columns) if not index.exclusion or index.exclusion[at] == "="}
    names = {column.name for column in table.columns if column.column_id in equal}
    for operand in operands_of(table):
        if not operand.is_column:
            detail = f"{kind} constraints cannot be used when partition keys include expressions."
            raise FeatureNotSupportedError(f"unsupported {kind} constraint with partition key definition", detail=detail)
        if operand.text not in names:
            raise FeatureNotSupportedError(
                "unique constraint on partitioned table must include all partitioning columns",
                detail=f'{kind} constraint on table "{table.name}" lacks column "{operand.text}" which is part of the partition key.',
            )


# ---- Bounds ----


def check_strategy(clause: BoundClause, parent: TableDescriptor) -> None:
    """Check that a bound has the form for a table's key.  Raises InvalidTableDefinitionError."""
    assert parent.partition_key is not None, parent.name
    strategy, position = parent.partition_key.strategy.name.lower(), clause.position
    if not clause.strategy and strategy == "hash":
        raise InvalidTableDefinitionError("a hash-partitioned table may not have a default partition")
    if clause.strategy not in ("", strategy):
        raise InvalidTableDefinitionError(f"invalid bound specification for a {strategy} partition", position=position)


def read_bound(clause: BoundClause, name: str, parent: TableDescriptor, binder: StatementBinder, values: Sequence[Datum]) -> PartitionBound:
    """Evaluate the bound of a new partition, and check that it fits among the others.  values: the statement's.  Raises SqlErrors."""
    check_strategy(clause, parent)
    strategy, position = clause.strategy, clause.position
    siblings = binder.catalog.partitions(parent.table_id)
    levels, encoded = levels_in_two(parent, siblings), partial(_encoded, parent, binder, values)
    if not clause.strategy:
        for level in [each for each in levels if each.default != NONE]:
            message = f'partition "{name}" conflicts with existing default partition "{level.partitions[level.default].name}"'
            raise InvalidObjectDefinitionError(message, position=position)
        return PartitionBound(is_default=True)
    level = levels[0]
    if strategy == "list":
        bound = PartitionBound(values=tuple(dict.fromkeys([encoded(node, 0) for node in clause.values])))
    elif strategy == "range":
        bound = PartitionBound(lower=_end(clause.values, "FROM", level, encoded), upper=_end(clause.upper, "TO", level, encoded))
        if level.encoded(bound.lower) >= level.encoded(bound.upper):
            detail = "The lower bound is greater than or equal to the upper bound."
            raise InvalidObjectDefinitionError(f'empty range bound specified for partition "{name}"', detail=detail, position=position)
    else:
        bound = _hash_bound(clause, siblings)
    for other in [each.partitions[number] for each in levels if (number := each.overlapping(bound)) != NONE]:
        raise InvalidObjectDefinitionError(f'partition "{name}" would overlap partition "{other.name}"', position=position)
    return bound


def _encoded(parent: TableDescriptor, binder: StatementBinder, values: Sequence[Datum], node: exp.Expr, place: int) -> bytes | None:
    """Evaluate a value for a part of the key."""
    if (found := find(node, exp.Column) or find(node, exp.Query)) is not None:
        what = "column reference" if isinstance(found, exp.Column) else "subquery"
        raise FeatureNotSupportedError(f"cannot use {what} in partition bound expression", position=position_of(found))
    operand = operands_of(parent)[place]
    column = ColumnDescriptor(column_id=0, name=operand.text, type=operand.type)
    value = binder.compile(binder.bind_assignment(copy_of(node), QueryScope((), ()), column, "partition bound"), {})((), values)
    try:
        return None if value is None else encode_datum(layout_column(0, operand.type), value)
    except ValueRangeError as error:
        raise out_of_range("a partition bound", error) from error


def _end(nodes: Sequence[exp.Expr], word: str, level: Level, encoded: Callable[[exp.Expr, int], bytes | None]) -> tuple[bytes | int, ...]:
    """Evaluate one end of a range."""
    if len(nodes) != len(level.types):
        raise InvalidTableDefinitionError(f"{word} must specify exactly one value per partitioning column")
    found: list[bytes | int] = []
    for place, node in enumerate(nodes):
        value = (_ENDS.get(node.name) if isinstance(node, exp.Column) and not node.table else None) or encoded(node, place)
        if value is None:
            raise InvalidObjectDefinitionError("cannot specify NULL in range bound")
        if found and isinstance(found[-1], int) and value != found[-1]:
            end = "MINVALUE" if found[-1] == MINVALUE else "MAXVALUE"
            raise DatatypeMismatchError(f"every bound following {end} must also be {end}", position=position_of(node))
        found.append(value)
    return tuple(found)


def _hash_bound(clause: BoundClause, siblings: Sequence[TableDescriptor]) -> PartitionBound:
    if clause.modulus <= 0:
        raise InvalidTableDefinitionError("modulus for hash partition must be an integer value greater than zero")
    if clause.remainder >= clause.modulus:
        raise InvalidTableDefinitionError("remainder for hash partition must be less than modulus")
    for other in siblings:
        smaller, larger = sorted((clause.modulus, bound_of(other).modulus))
        if larger % smaller:
            detail = f'Modulus {clause.modulus} does not fit {bound_of(other).modulus}, the modulus of partition "{other.name}".'
            raise InvalidObjectDefinitionError("every hash partition modulus must be a factor of the next larger modulus", detail=detail)
    return PartitionBound(modulus=clause.modulus, remainder=clause.remainder)


def check_parent(parent: TableDescriptor, table: TableDescriptor, catalog: Catalog, verb: str) -> None:
    """Check that a table may get a partition that is temporary, or is not.  verb: `create` or `attach`.  Raises WrongObjectTypeError."""
    kinds = ["temporary" if each.schema_id == catalog.temporary_schema_id else "permanent" for each in (table, parent)]
    if kinds[0] != kinds[1]:
        raise WrongObjectTypeError(f'cannot {verb} a {kinds[0]} relation as partition of {kinds[1]} relation "{parent.name}"')
