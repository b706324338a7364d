"""Tells the types of a stored tree's operands, and the types to which PostgreSQL shows them cast.  The binder decides both.

    `annotate_types` a tree ─▶ the binder binds a copy, and fills the shared `Annotation` of each node ─▶ `annotated_type`
    these types ─▶ the binder's `choose` and `common_type` ─▶ `operator_types`, `argument_types`, `unified_type`

The casts of the bound tree are not those to show.  It has none in `price > 0`, where PostgreSQL has one, and has one in `int + bigint`,
where PostgreSQL has none.  So this module asks the binder's functions, and only says which of their casts are shown.

Invariants:
- A node that the binder has not reached, or that was added later, has the type UNKNOWN.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from dsdb.sql.bind.scalars.coerce import common_type
from dsdb.sql.bind.stored.notes import ANNOTATION, Annotation, annotation_of, noting
from dsdb.sql.errors import SqlError
from dsdb.sql.functions import TYPE_CODES, FunctionKind, Overload, choose
from dsdb.sql.functions.registry import type_of_code
from dsdb.sql.parse.dialect.chains import set_operation_chain
from dsdb.sql.parse.dialect.nodes import SYMBOLS, without_parentheses
from dsdb.sql.parse.trees import copy_of, walk
from dsdb.sql.types.builtin.integers import NUMBERS
from dsdb.sql.types.builtin.money import MONEY
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC, TEXT, TIMESTAMPTZ, UNKNOWN, VARCHAR, SqlType, TypeName
from dsdb.sqlglot_copy import exp

ARITHMETIC = (exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod, exp.Pow)
PATTERNS = (exp.Like, exp.ILike, exp.RegexpLike, exp.RegexpILike)
STRINGS = (TypeName.TEXT, TypeName.VARCHAR, TypeName.CHAR)
CHAR = SqlType(TypeName.CHAR)
_NUMBERS = frozenset(NUMBERS)
_MOMENTS = frozenset({TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ})
_QUANTITIES = _NUMBERS | _MOMENTS | {MONEY.name}
"""The casts of arithmetic are shown between these types, and for the factor of an interval."""


def annotate_types(tree: exp.Expr, bind: Callable[[exp.Expr], object], parameters: Sequence[SqlType] = ()) -> None:
    """Find the types of a tree's nodes.  bind: binds a copy in its context; parameters: the types of positional parameters."""
    for node in walk(tree):
        ANNOTATION.set(node, Annotation(parameters[int(node.name) - 1].evaluated if isinstance(node, exp.Parameter) else UNKNOWN))
    # With notes, the binder leaves calls as they are, and plans no locks.
    with noting(), suppress(SqlError):
        bind(copy_of(tree))


def annotated_type(node: exp.Expr) -> SqlType:
    """Return the type of a node.  That of ANY, ALL or a sub-query is the type of the values that it gives."""
    node = without_parentheses(node)
    if (values := quantified(node)) is not None:
        return annotated_type(values) if is_query(values) else annotated_type(values).element or UNKNOWN
    if is_query(node):
        return next(iter(column_types(node)), UNKNOWN)
    return UNKNOWN if (annotation := annotation_of(node)) is None else annotation.type


def is_query(node: exp.Expr) -> bool:
    """Tell whether a node is a sub-query."""
    return isinstance(node, exp.Query | exp.Values)


def quantified(node: exp.Expr) -> exp.Expr | None:
    """Return the array or query of ANY, SOME or ALL; None for other nodes."""
    return without_parentheses(node.this) if isinstance(node, exp.Any | exp.All) else None


def column_types(query: exp.Expr) -> list[SqlType]:
    """Return the types of a query's columns.  Where its branches differ, the built-in type wins, as `text` does beside `citext`."""
    if isinstance(query, exp.Subquery | exp.Paren):
        return column_types(query.this)
    if isinstance(query, exp.SetOperation):
        chain = set_operation_chain(query)
        rows = [column_types(chain[0].this), *[column_types(link.expression) for link in chain]]
    elif isinstance(query, exp.Values):
        rows = [list(map(annotated_type, row.expressions if isinstance(row, exp.Tuple) else [row])) for row in query.expressions]
    else:
        rows = [[annotated_type(item.unalias()) for item in query.expressions]]
    return [min(types, key=lambda type_: (type_ == UNKNOWN, type_.definition.extension is not None)) for types in zip(*rows)]


# ---- The types that operands are cast to ----


def overload_for(name: str, types: Sequence[SqlType]) -> Overload | None:
    """Return the overload that the binder chooses for some types; None if it finds none, or several."""
    try:
        return choose(name, tuple(types))
    except SqlError:
        return None


def _declared_type(overload: Overload, at: int) -> SqlType:
    """Return the type of an overload's argument; UNKNOWN for an array or a polymorphic one."""
    code = overload.argument(at)
    return type_of_code(code) if code in TYPE_CODES else UNKNOWN


def operator_types(kind: type[exp.Expr], types: Sequence[SqlType]) -> list[SqlType]:
    """Return the types that PostgreSQL's operator takes for operands of some types."""
    names = {type_.name for type_ in types}
    is_scaling = TypeName.INTERVAL in names and any(each.is_numeric for each in types)
    if kind in ARITHMETIC and (names <= _QUANTITIES or is_scaling):
        return _arithmetic_types(kind, types)
    if names <= _NUMBERS:
        # Comparisons have no overloads here.  PostgreSQL has them for the same pairs of numbers as subtraction.
        common = common_type(types)
        return [_arithmetic_types(exp.Sub, (each, common))[0] for each in types]
    return _string_types(kind, types)


def _arithmetic_types(kind: type[exp.Expr], types: Sequence[SqlType]) -> list[SqlType]:
    if (overload := overload_for(SYMBOLS[kind], types)) is None:
        return list(types)
    declared = [_declared_type(overload, at) for at in range(len(types))]
    # PostgreSQL has its operators for integers of different widths too, except for the remainder.
    return [given if wanted.is_integer and kind is not exp.Mod else wanted for given, wanted in zip(types, declared)]


def _string_types(kind: type[exp.Expr], types: Sequence[SqlType]) -> list[SqlType]:
    """Choose between TEXT and CHAR, for which only PostgreSQL has operators of its own.  Other operands keep their types."""
    if kind in PATTERNS:
        return [TEXT if each == VARCHAR or (at and each == CHAR) else each for at, each in enumerate(types)]
    if kind is exp.DPipe and any(each.is_array or each in (UNKNOWN, MONEY) for each in types):
        return list(types)
    names = {type_.name for type_ in types}
    is_padded = TypeName.CHAR in names and TypeName.TEXT not in names and kind is not exp.DPipe
    return [(CHAR if is_padded else TEXT) if each.name in STRINGS else each for each in types]


def argument_types(name: str, types: Sequence[SqlType]) -> list[SqlType]:
    """Return the types to which a built-in function casts its arguments; UNKNOWN for those that stay as they are."""
    if (overload := overload_for(name, types)) is None:
        return []
    if name in ("min", "max") and list(types) == [VARCHAR]:
        return [TEXT]  # they take any type here, but no VARCHAR in PostgreSQL
    declared = [_declared_type(overload, at) for at in range(len(types))]
    return [wanted if _shows_cast(overload, given, wanted) else UNKNOWN for given, wanted in zip(types, declared)]


def _shows_cast(overload: Overload, given: SqlType, wanted: SqlType) -> bool:
    """Tell whether the cast of an argument is shown.  In others, such as the widths of integers, PostgreSQL may differ."""
    if wanted in (NUMERIC, DOUBLE):
        return given.name in _NUMBERS and overload.kind is FunctionKind.SCALAR
    return (wanted == TEXT and given.name in STRINGS) or (wanted == TIMESTAMPTZ and given.has_date)


def unified_type(types: Sequence[SqlType]) -> SqlType:
    """Return the type to which values of some types are cast in CASE, IN and the like; UNKNOWN if their casts are not shown."""
    names = {type_.name for type_ in types}
    # TEXT and VARCHAR convert to each other, so PostgreSQL takes the first one.
    if len(set(types)) == 1 or names == {TypeName.TEXT, TypeName.VARCHAR}:
        return types[0]
    return common_type(types) if names and (names <= _NUMBERS or names <= _MOMENTS) else UNKNOWN
