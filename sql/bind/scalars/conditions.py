"""Rules that bind conditions: AND, OR, NOT, comparisons, IS, IN and BETWEEN.

Invariants:
- The evaluator and DuckDB compare the types of both operands of a comparison in the same way, without a further cast (`comparable`).
- A column that is compared with a constant of a similar type gets no cast, so that the planner can derive key ranges.
"""

from dsdb.sql.bind.literal_parameters import converted
from dsdb.sql.bind.scalars.arrays import as_array, as_query, items_of
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import (
    adapted_parameters,
    cast,
    coerce,
    coerce_condition,
    in_collation,
    is_text_list,
    is_text_parameter,
    is_unknown,
    require_equality,
    require_order,
    unify,
    with_inferred_type,
    without_relabelling,
)
from dsdb.sql.bind.scalars.collations import common_collation, has_collation
from dsdb.sql.bind.scalars.database_order import database_order, in_database_order, unordered
from dsdb.sql.bind.scalars.meant_types import beside_meant
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.records import without_stars
from dsdb.sql.bind.scalars.row_values import check_comparable, is_never_compared, row_is_null
from dsdb.sql.bind.scalars.system_columns import compared_version, with_block_bounds
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, SqlSyntaxError, UndefinedFunctionError
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.relational import Derived, Output, Select, SubQuery, SubQueryKind, quantified, sub_query
from dsdb.sql.ir.scalars import (
    NULL_SAFE_COMPARATORS,
    ORDER_COMPARATORS,
    And,
    Comparator,
    Constant,
    Or,
    Parameter,
    Scalar,
    call_by_key,
    call_of,
    coalesce_of,
    column,
    comparison,
    conjunction,
    connected,
    constant,
    constant_of,
    in_list,
    is_constant,
    is_literal,
    negated,
    null_test,
)
from dsdb.sql.parse.dialect.nodes import COMPARISONS, SYMBOLS, without_parentheses
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import BIGINT, BOOL, DATE, DOUBLE, INT, REAL, TEXT, VARBIT, SqlType, TypeName, array_of
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import DAY_MICROSECONDS

_ASSIGNMENT = CastContext.ASSIGNMENT
_COMPARATORS = {class_: Comparator(SYMBOLS[class_]) for class_ in COMPARISONS}


@rule(exp.And, exp.Or)
def _bind_connector(node: exp.Expr, binder: Binder) -> Scalar:
    connective = And if isinstance(node, exp.And) else Or
    operands = []
    # The tree of a long chain is deep on its left side, so use a loop, not recursion.
    pending = [node]
    while pending:
        operand = pending.pop()
        if type(operand) is type(node):
            pending += [operand.expression, operand.this]
        else:
            operands.append(binder.bind_condition(operand, connective.__name__.upper()))
    return connected(connective, operands)


@rule(exp.Not)
def _bind_not(node: exp.Expr, binder: Binder) -> Scalar:
    return negated(binder.bind_condition(node.this, "NOT"))


def comparable(left: Scalar, right: Scalar, position: int | None = None, symbol: str = "=") -> tuple[Scalar, Scalar]:
    """Convert two bound operands to types that can be compared.

    Raises: UndefinedFunctionError, and the errors of `parse_text` for a literal.
    """
    left, right = beside_meant((left, right))
    if database_order() is None:
        return _of_one_collation(left, right, position, symbol)
    if symbol not in ("<", "<=", ">", ">="):
        return _of_one_collation(unordered(left), unordered(right), position, symbol)
    nodes = _of_one_collation(left, right, position, symbol)
    if any(node.type.is_json and is_constant(node) and '"' not in str(constant_of(node)) for node in nodes):
        return unordered(nodes[0]), unordered(nodes[1])  # the order of strings decides nothing
    left, right = in_database_order(nodes, (left, right))
    return left, right


def _of_one_collation(left: Scalar, right: Scalar, position: int | None, symbol: str) -> tuple[Scalar, Scalar]:
    if not has_collation((left, right)):
        return _of_comparable_types(left, right, position, symbol)
    collation, nodes = common_collation((left, right)), _of_comparable_types(left, right, position, symbol)
    # All deterministic collations agree on what is equal.  Without a cast, the index of either operand can serve the comparison.
    is_alike = symbol in ("=", "<>") and all(node.type.with_collation(collation).has_plain_equality for node in nodes)
    left, right = nodes if is_alike and all(node.type.has_plain_equality for node in nodes) else in_collation(collation, nodes)
    return left, right


def _of_comparable_types(left: Scalar, right: Scalar, position: int | None, symbol: str) -> tuple[Scalar, Scalar]:
    if is_unknown(left) and is_unknown(right):
        return coerce(left, TEXT), coerce(right, TEXT)
    if is_unknown(left):
        right, left = _of_comparable_types(right, left, position, symbol)
        return left, right
    left, right = adapted_parameters((left, right))
    one, other = left.type, right.type
    if TypeName.CHAR not in (one.name, other.name):
        left, right = without_relabelling(left), without_relabelling(right)
    if is_unknown(right):
        right = _coerce_unknown(right, one)
        return _comparable_arrays(left, right, symbol) if one.is_array and symbol != "||" and _needs_cast(one) else (left, right)
    if (one.is_text and is_text_parameter(right)) or (other.is_text and is_text_parameter(left)):
        return coerce(left, TEXT, _ASSIGNMENT), coerce(right, TEXT, _ASSIGNMENT)
    if one.is_row and other.is_row:
        return _comparable_rows(left, right, position)
    if one == other or _compare_alike(one, other):
        return left, right
    if one.element is not None and other.element is not None:
        return _comparable_arrays(left, right, symbol)
    if TypeName.CHAR in (one.name, other.name) and one.is_text and other.is_text:
        return _compare_char(left, right)
    if one.is_numeric and other.is_numeric:
        return coerce(left, DOUBLE), coerce(right, DOUBLE)
    if {one.name, other.name} == {TypeName.DATE, TypeName.TIMESTAMP}:
        left, right = _as_date(left), _as_date(right)
    try:
        nodes, _ = unify([left, right], symbol)
    except DatatypeMismatchError:
        raise UndefinedFunctionError(
            f"operator does not exist: {one} {symbol} {other}", hint="cast one of the operands", position=position
        ) from None
    return nodes[0], nodes[1]


def _needs_cast(array: SqlType) -> bool:
    """Tell whether the items of an array have another form than equal ones without their length or precision."""
    return array.element is not None and (array.element.definition.is_padded or array.has_spellings != array.plain.has_spellings)


def _comparable_arrays(left: Scalar, right: Scalar, symbol: str) -> tuple[Scalar, Scalar]:
    if is_text_list(left) != is_text_list(right):
        left, right = (left, _coerce_unknown(right, left.type)) if is_text_list(right) else (_coerce_unknown(left, right.type), right)
    (left, right), common = unify([left, right], symbol)
    if common.element is not None and common.element.definition.is_padded:
        return coerce(left, array_of(TEXT), _ASSIGNMENT), coerce(right, array_of(TEXT), _ASSIGNMENT)  # without their trailing blanks
    return left, right


def _comparable_rows(left: Scalar, right: Scalar, position: int | None) -> tuple[Scalar, Scalar]:
    """Give two rows one type.  Unlike the items of two written rows, their fields must have the same types."""
    require_equality(left)
    check_comparable(left, right, position)
    if left.type.row_type_id and right.type.row_type_id:
        return left, right
    nodes, _ = unify([left, right], "=")
    return nodes[0], nodes[1]


def _needs_double(one: SqlType, other: SqlType) -> bool:
    """Return whether a REAL meets an exact number.  They are compared as doubles, although their common type is REAL."""
    return REAL in (one, other) and one.is_numeric and other.is_numeric and one.is_float != other.is_float


def _compare_alike(one: SqlType, other: SqlType) -> bool:
    if all(type_.is_integer or type_.name is TypeName.DECIMAL for type_ in (one, other)):
        return True
    if (one.is_float and other.is_float) or (one.is_bits and other.is_bits) or (one.name is other.name and vector_type(one)):
        return True
    return _plain(one) == _plain(other) == TEXT


def _as_date(node: Scalar) -> Scalar:
    """Convert a constant TIMESTAMP at midnight to a DATE, so that a DATE column compared with it needs no cast."""
    value = constant_of(node) if is_constant(node) else None
    if node.type.name is not TypeName.TIMESTAMP or not isinstance(value, int) or value % DAY_MICROSECONDS:
        return node
    return constant(value // DAY_MICROSECONDS, DATE)


def _coerce_unknown(node: Scalar, type_: SqlType) -> Scalar:
    """Convert an UNKNOWN operand to the other operand's type, without the modifiers, which would round or cut it."""
    if type_.element is not None:
        return coerce(node, array_of(_plain(type_.element)))
    if type_.name is TypeName.CHAR:
        return _pad_to_length(coerce(node, type_.plain), type_)
    return coerce(node, VARBIT if type_.is_bits else _plain(type_))


def _plain(type_: SqlType) -> SqlType:
    """Return a type without length and digits, which would change the values that are compared with it."""
    return TEXT if type_.is_text and type_.name not in (TypeName.CHAR, TypeName.CITEXT) else type_.plain


def _pad_to_length(node: Scalar, type_: SqlType) -> Scalar:
    """Pad a constant or parameter with blanks to the length of a CHAR(n), so that the column compared with it needs no cast."""
    if type_.length is None:
        return node
    length = type_.length
    if is_literal(node) or (is_constant(node) and constant_of(node) is not None):
        return converted(node, lambda value: value.rstrip(" ").ljust(length), type_)
    return (
        node if is_constant(node) else call_by_key("PADDED(bpchar,int4)", [node, constant(length, INT)], type_, nullable=node.is_nullable)
    )


def _as_char(node: Scalar) -> Scalar:
    """Convert a VARCHAR to CHAR, whose comparisons ignore trailing blanks.  Other types stay as they are."""
    return cast(node, SqlType(TypeName.CHAR), explicit=False) if node.type.name is TypeName.VARCHAR else node


def _compare_char(left: Scalar, right: Scalar) -> tuple[Scalar, Scalar]:
    """Convert a CHAR and another string for comparison.  The CHAR loses its trailing blanks, a TEXT keeps them."""
    one, other = left.type, right.type
    if one.name is other.name:
        if one.length is not None and (is_constant(right) or isinstance(right, Parameter)):
            return left, _pad_to_length(right, one)
        if other.length is not None and (is_constant(left) or isinstance(left, Parameter)):
            return _pad_to_length(left, other), right
        return coerce(left, one.plain), coerce(right, one.plain)
    if TypeName.VARCHAR in (one.name, other.name):
        # Beside a CHAR, a VARCHAR is compared as CHAR too, but a TEXT is not.
        left, right = _as_char(left), _as_char(right)
    return coerce(left, TEXT, _ASSIGNMENT), coerce(right, TEXT, _ASSIGNMENT)


@rule(*COMPARISONS)
def _bind_comparison(node: exp.Expr, binder: Binder) -> Scalar:
    left, right = node.this, node.expression
    if isinstance(right, exp.Any | exp.All):
        return _bind_quantified(node, binder)
    if row_of(left) is not None and row_of(right) is not None:
        return _compare_rows(_COMPARATORS[type(node)], _bind_fields(left, binder), _bind_fields(right, binder), position_of(node))
    return compare(_COMPARATORS[type(node)], binder.bind(left), binder.bind(right), position_of(node))


def compare(operator: Comparator, left: Scalar, right: Scalar, position: int | None = None, *, is_bare: bool = False) -> Scalar:
    """Compare two bound operands.  is_bare: the result must be a `Comparison`."""
    left, right = comparable(left, right, position, operator)
    type_, is_order = left.type, operator in ORDER_COMPARATORS
    if not type_.definition.has_equality or (is_order and not type_.definition.has_order_operators):
        if (own := _by_own_operator(operator, left, right)) is not None:
            if is_bare:
                raise FeatureNotSupportedError(
                    f"{type_} cannot be compared with the rows of a sub-query", hint="Use EXISTS.", position=position
                )
            return own
        hint = "cast the operands to jsonb" if type_.is_json else None
        raise UndefinedFunctionError(f"operator does not exist: {type_} {operator} {type_}", hint=hint, position=position)
    if is_order:
        require_order(left)
    elif TypeName.XID in (type_.name, right.type.name) and type_.is_integer and right.type.is_integer:
        left, right = compared_version(left), compared_version(right)
    elif type_.element is not None and is_never_compared(type_):
        require_equality(left)
    bound = comparison(operator, left, right)
    return with_block_bounds(bound) if is_order and type_.name is TypeName.TID and not is_bare else bound


def _by_own_operator(operator: Comparator, left: Scalar, right: Scalar) -> Scalar | None:
    """Compare by an ordinary operator, as boxes have one for their areas; None if their type has none."""
    code, symbol = left.type.definition.entry.name, "=" if operator in NULL_SAFE_COMPARATORS else operator.value
    if f"{symbol}({code},{code})" not in OVERLOADS:
        return None
    found = make_call(symbol, [left, right], None)
    if operator in NULL_SAFE_COMPARATORS:
        found = coalesce_of([found, connected(And, [null_test(left), null_test(right)])], BOOL)
    return negated(found) if operator is Comparator.DISTINCT else found


def row_of(node: exp.Expr) -> list[exp.Expr] | None:
    """Return the values of an unbound row, ROW(a, b) or (a, b); None for any other expression."""
    if isinstance(node, exp.Tuple):
        return list(node.expressions)
    if isinstance(node, exp.Anonymous) and node.this == "row":
        return list(node.expressions)
    return None


def _bind_fields(row: exp.Expr, binder: Binder) -> list[Scalar]:
    return [binder.bind(each) for each in without_stars(row_of(row) or [], binder.bind)]


def _compare_rows(operator: Comparator, left: list[Scalar], right: list[Scalar], position: int | None) -> Scalar:
    if len(left) != len(right):
        raise SqlSyntaxError("unequal number of entries in row expressions", position=position)
    if not left and operator not in NULL_SAFE_COMPARATORS:
        raise FeatureNotSupportedError("cannot compare rows of zero length", position=position)
    pairs = list(zip(left, right))
    if operator not in ORDER_COMPARATORS:
        same = Comparator.EQ if operator not in NULL_SAFE_COMPARATORS else Comparator.NOT_DISTINCT
        equal = conjunction([compare(same, one, other, position) for one, other in pairs]) or constant(True, BOOL)
        return equal if operator is same else negated(equal)
    strict = Comparator.LT if operator in (Comparator.LT, Comparator.LE) else Comparator.GT
    # (a, b) < (c, d) is a < c OR (a = c AND b < d).  Build it from the last pair to the first.
    result = compare(operator, *pairs[-1], position)
    for one, other in reversed(pairs[:-1]):
        equal = compare(Comparator.EQ, one, other, position)
        result = connected(Or, [compare(strict, one, other, position), connected(And, [equal, result])])
    return result


def _bind_quantified(node: exp.Expr, binder: Binder) -> Scalar:
    quantifier = node.expression
    inner = without_parentheses(quantifier.this)
    left = binder.bind(node.this)
    inner = as_query(inner)
    if not isinstance(inner, exp.Query | exp.Subquery):
        return _compare_with_items(
            _COMPARATORS[type(node)], left, binder.bind(inner), position_of(node), every=isinstance(quantifier, exp.All)
        )
    kind = SubQueryKind.ALL if isinstance(quantifier, exp.All) else SubQueryKind.ANY
    return _compare_with_query(_COMPARATORS[type(node)], left, kind, binder.bind_subquery(inner), position_of(node))


def _compare_with_query(operator: Comparator, left: Scalar, kind: SubQueryKind, rows: SubQuery, position: int | None) -> Scalar:
    """Compare a bound value with the column of a bound sub-query.  Both are converted as in a comparison of two values."""
    query, name = rows.query, rows.query.columns[0]
    value = column(name, rows.type, nullable=True)
    left, right = compare(operator, left, value, position, is_bare=True).operands
    if right is not value:
        query = Select((Output(f"{name}_compared", right),), Derived(query, f"of_{name}"))
    return quantified(left, operator, sub_query(kind, query, right.type))


def _compare_with_items(operator: Comparator, left: Scalar, array: Scalar, position: int | None, *, every: bool) -> Scalar:
    """Compare a bound value with the items of a bound array."""
    left, array = beside_meant((left, array))
    array = as_array(array, left)
    if _needs_double(left.type, array.type.element or left.type):
        left, array = coerce(left, DOUBLE), coerce(array, array_of(DOUBLE))
    items = items_of(array)
    if items is None:
        element = array.type.element
        assert element is not None, array
        if is_text_list(array) and not is_unknown(left):
            array, element = coerce(array, array_of(_plain(left.type))), left.type
        if is_never_compared(element):
            own = compare(operator, left, column("item", element, nullable=True), position)
            return make_call("QUANTIFIED", [own.operands[0], array, constant(call_of(own), TEXT), constant(every, BOOL)], position)
        name = f"{operator}{'ALL' if every else 'ANY'}"
        if left.type.name is TypeName.XID and element.is_integer and name in ("=ANY", "<>ALL"):
            # An item may have all bits of the xid, or its binary form.
            forms, array = (coerce(left, BIGINT), compared_version(left)), coerce(array, array_of(BIGINT))
            return connected(And if every else Or, [make_call(name, [each, array], position) for each in forms])
        return make_call(name, [left, array], position)
    if not items:
        return constant(every, BOOL)
    if operator is Comparator.EQ and not every:
        return make_in(left, items, position)
    if operator is Comparator.NE and every:
        return negated(make_in(left, items, position))
    return connected(And if every else Or, [compare(operator, left, item, position) for item in items])


@rule(exp.Is)
def _bind_is(node: exp.Expr, binder: Binder) -> Scalar:
    what, row = node.expression, row_of(node.this)
    if row is not None and isinstance(what, exp.Null):
        # Both forms are about all values: a row with one NULL IS neither NULL nor NOT NULL.
        parts = [_is_null(binder.bind(part)) for part in without_stars(row, binder.bind)]
        parts = list(map(negated, parts)) if node.args.get("negate") else parts
        return connected(And, parts) if parts else constant(True, BOOL)
    operand = binder.bind(node.this)
    if isinstance(what, exp.Null):
        if operand.type.is_row:
            return row_is_null(operand, is_negated=bool(node.args.get("negate")))
        result = _is_null(operand)
    else:
        operand = coerce_condition(operand, "IS TRUE" if what.this else "IS FALSE")
        result = compare(Comparator.NOT_DISTINCT, operand, constant(bool(what.this), BOOL))
    return negated(result) if node.args.get("negate") else result


def _is_null(operand: Scalar) -> Scalar:
    return null_test(coerce(operand, TEXT) if is_unknown(operand) else operand)


@rule(exp.In)
def _bind_in(node: exp.Expr, binder: Binder) -> Scalar:
    query = node.args.get("query")
    if query is not None:
        return _compare_with_query(Comparator.EQ, binder.bind(node.this), SubQueryKind.ANY, binder.bind_subquery(query), position_of(node))
    if all(row_of(each) is not None for each in (node.this, *node.expressions)):
        fields = _bind_fields(node.this, binder)
        rows = [_compare_rows(Comparator.EQ, fields, _bind_fields(item, binder), position_of(node)) for item in node.expressions]
        return connected(Or, rows)
    operand = binder.bind(node.this)
    items = [binder.bind(item) for item in node.expressions]
    return make_in(operand, items, position_of(node))


def make_in(operand: Scalar, items: list[Scalar], position: int | None) -> Scalar:
    """Make `operand IN (items)` from bound nodes."""
    operand, *items = beside_meant((operand, *items))
    if is_unknown(operand):
        nodes, _ = unify([operand, *items], "IN")
        operand, items = nodes[0], nodes[1:]
    if operand.type.name is TypeName.XID and all(item.type.is_integer or is_unknown(item) for item in items):
        operand, *items = [compared_version(coerce(each, operand.type) if is_unknown(each) else each) for each in (operand, *items)]
    if not any(item.type.name is TypeName.CHAR for item in items):
        operand = without_relabelling(operand)
    operand, items = _comparable_with_all(unordered(operand), items, position)
    if not operand.type.definition.has_equality and items:
        return connected(Or, [compare(Comparator.EQ, operand, item, position) for item in items])
    require_equality(operand)
    return in_list(operand, items)


def _comparable_with_all(operand: Scalar, items: list[Scalar], position: int | None) -> tuple[Scalar, list[Scalar]]:
    """Convert the operand and the items of IN, so that one form of the operand can be compared with each item."""
    # Most long lists are of integers, which need no conversion.
    if len(items) > 1 and operand.type.is_integer and all(type(each) is Constant and each.type.is_integer for each in items):
        return operand, items
    pairs = [comparable(operand, item, position) for item in items]
    if len(pairs) == 1:
        return pairs[0][0], [pairs[0][1]]
    if all(left is operand for left, _ in pairs):
        return operand, [item for _, item in pairs]
    nodes, common = unify([operand, *map(with_inferred_type, items)], "IN")
    if _needs_double(operand.type, common):
        nodes = [coerce(node, DOUBLE) for node in (operand, *nodes[1:])]
    return nodes[0], nodes[1:]


@rule(exp.Between)
def _bind_between(node: exp.Expr, binder: Binder) -> Scalar:
    position, ends = position_of(node), [node.args["low"], node.args["high"]]
    if all(row_of(each) is not None for each in (node.this, *ends)):
        fields, *bounds = [_bind_fields(each, binder) for each in (node.this, *ends)]
        ways = [bounds, bounds[::-1]] if node.args.get("symmetric") else [bounds]
        tests = [[_compare_rows(each, fields, end, position) for each, end in zip((Comparator.GE, Comparator.LE), way)] for way in ways]
        return connected(Or, [connected(And, pair) for pair in tests])
    operand = binder.bind(node.this)
    low, high = binder.bind(node.args["low"]), binder.bind(node.args["high"])
    if is_unknown(operand) and not is_constant(operand):
        nodes, _ = unify([operand, low, high], "BETWEEN")
        operand, low, high = nodes
    above = compare(Comparator.GE, operand, low, position)
    below = compare(Comparator.LE, operand, high, position)
    if node.args.get("symmetric"):
        swapped = [compare(Comparator.GE, operand, high, position), compare(Comparator.LE, operand, low, position)]
        return connected(Or, [connected(And, [above, below]), connected(And, swapped)])
    return connected(And, [above, below])
