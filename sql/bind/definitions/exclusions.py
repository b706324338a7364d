"""Reads an EXCLUDE constraint into the descriptor of its table: an index with an operator for each of its columns.

Invariants:
- Each operator is commutative, and one that PostgreSQL has in the family of the column's operator class.

Not here: what the operators do (`dsdb.sql.table.exclusion.operators`).
"""

from collections.abc import Callable

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.indexes import checked_index
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.key_types import check_comparable
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import OPERATOR_CLASSES, class_names, key_types
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateTableError,
    FeatureNotSupportedError,
    ProgramLimitError,
    UndefinedColumnError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.constraints import Exclusion
from dsdb.sql.table.exclusion.operators import DIFFERS, EQUALS, OVERLAPS, SAME, TOUCHES
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import SqlType
from dsdb.sqlglot_copy import exp

ELEMENTS_MAX = 32
"""As in PostgreSQL."""
_OF_RANGES = (EQUALS, OVERLAPS, TOUCHES)
_OF_CLASSES = {
    "range_ops": _OF_RANGES,
    "multirange_ops": _OF_RANGES,
    **dict.fromkeys(("box_ops", "poly_ops", "circle_ops"), (OVERLAPS, SAME)),
    **dict.fromkeys(("point_ops", "quad_point_ops", "kd_point_ops"), (SAME,)),
    **dict.fromkeys(("gist__int_ops", "gist__intbig_ops"), (EQUALS, OVERLAPS)),
    "inet_ops": (EQUALS, DIFFERS, OVERLAPS),
    **dict.fromkeys(("text_ops", "gist_ltree_ops", "gist_trgm_ops"), (EQUALS,)),
    **dict.fromkeys(("tsvector_ops", "tsquery_ops", "gist_hstore_ops", "gist__ltree_ops"), ()),
}
"""The operators of the classes for gist and spgist.  Those of btree_gist have `=` and `<>`."""
_ONE_WAY = frozenset({"<", "<=", ">", ">=", "@>", "<@", "<<", ">>", "<<=", ">>=", "&<", "&>", "~", "~~"})


def with_exclusion(table: TableDescriptor, new: Exclusion, is_taken: Callable[[str], bool], binder: StatementBinder) -> TableDescriptor:
    """Return a table with one more constraint.  is_taken: tells whether a name is.  Raises SqlErrors."""
    _check_clauses(table, new)
    definition = checked_index(new.index)
    name = new.name or definition.default_name(table, binder, "key" if new.has_period else "excl", is_taken)
    if is_taken(name):
        raise DuplicateTableError(f'relation "{name}" already exists')
    table = definition.added_to(table, name, binder)
    index = msgspec.structs.replace(
        table.indexes[-1],
        exclusion=new.operators,
        method=new.index.method,
        buckets=0,
        is_constraint=True,
        has_period=new.has_period,
        is_key=new.is_key,
        is_deferrable=new.timing.is_deferrable,
        is_deferred=new.timing.is_deferred,
    )
    table = msgspec.structs.replace(table, indexes=(*table.indexes[:-1], index))
    check_operators(table, binder)
    return table


def _check_clauses(table: TableDescriptor, new: Exclusion) -> None:
    index, method = new.index, new.index.method
    if method not in ACCESS_METHODS:
        raise UndefinedObjectError(f'access method "{method}" does not exist')
    lacking = {"exclusion constraints": not ACCESS_METHODS[method].can_exclude}
    if method == "hash":
        lacking["included columns"], lacking["multicolumn indexes"] = bool(index.included), len(index.keys) > 1
        lacking["ASC/DESC options"], lacking["NULLS FIRST/LAST options"] = index.keys[0].is_descending, index.keys[0].has_other_nulls
        lacking["buckets in an exclusion constraint"] = any(each.name == "buckets" for each in index.parameters)
    if feature := next((feature for feature, is_used in lacking.items() if is_used), None):
        raise FeatureNotSupportedError(f'access method "{method}" does not support {feature}')
    if len(index.keys) > ELEMENTS_MAX:
        raise ProgramLimitError(f"cannot use more than {ELEMENTS_MAX} columns in an index")
    for name in [*[key.value.name for key in index.keys if isinstance(key.value, exp.Column)], *[each.name for each in index.included]]:
        if table.column(name) is None:
            raise UndefinedColumnError(f'column "{name}" named in key does not exist')


def check_operators(table: TableDescriptor, binder: StatementBinder) -> None:
    """Check that the operators of a table's EXCLUDE constraints fit their columns.  Raises SqlErrors."""
    for index in [each for each in table.indexes if each.exclusion]:
        if index.has_period and class_names(table, index)[-1] not in ("range_ops", "multirange_ops"):
            column = table.column_by_id(index.columns[-1].column_id)
            raise DatatypeMismatchError(f'column "{column.name}" in WITHOUT OVERLAPS is not a range or multirange type')
        for at, (symbol, name, type_) in enumerate(zip(index.exclusion, class_names(table, index), key_types(table, index))):
            is_ordered = ACCESS_METHODS[index.method].is_ordered
            if symbol not in ((EQUALS,) if is_ordered else _OF_CLASSES.get(name, (EQUALS, DIFFERS))):
                _bind_operator(table, index, at, binder)
                raise _refusal(symbol, name, type_)
            if (index.method, name) not in OPERATOR_CLASSES:
                raise UndefinedObjectError(
                    f'data type {type_.general_name} has no default operator class for access method "{index.method}"'
                )
            if symbol in (EQUALS, DIFFERS):
                check_comparable(type_)


def _bind_operator(table: TableDescriptor, index: IndexDescriptor, at: int, binder: StatementBinder) -> None:
    """Raise UndefinedFunctionError if the type of an element has no such operator at all."""
    column_id, texts = index.columns[at].column_id, {each.column_id: each.text for each in index.expressions}
    operand = texts.get(column_id) or quoted_name(table.column_by_id(column_id).name)
    scope = WriteTarget(table, binder.database.name).stored_scope
    binder.bind_stored(f"({operand}) {index.exclusion[at]} ({operand})", Use.INDEX_KEY, table, scope)


def _refusal(symbol: str, class_name: str, type_: SqlType) -> Exception:
    if (symbol, class_name) == ("%", "gist_trgm_ops"):
        return FeatureNotSupportedError("operator % is not supported in exclusion constraints", hint="They take =, <>, && and -|-.")
    operator = f"operator {symbol}({type_.general_name},{type_.general_name})"
    if symbol in _ONE_WAY:
        return WrongObjectTypeError(f"{operator} is not commutative", detail="The order of two rows must not decide whether they conflict.")
    return WrongObjectTypeError(
        f'{operator} is not a member of operator class "{class_name}"', hint="Say USING gist for &&, -|- and <>, and inet_ops for networks."
    )
