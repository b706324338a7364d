"""Rules that bind operators as calls of their overloads: arithmetic, patterns, and those of JSON, arrays, rows and vectors.

    ip <<= ANY (networks)   ─▶   QUANTIFIED(ip, networks, '<<=(inet,inet)', false)

Not here: comparisons and logic, which have nodes of their own (`conditions`).
"""

from decimal import Decimal

from dsdb.sql.bind.literal_parameters import SLOT, converted
from dsdb.sql.bind.scalars.arrays import as_array, as_query
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import coerce, coerce_exactly, is_text_list, is_unknown, with_blanks
from dsdb.sql.bind.scalars.conditions import comparable, compare, row_of
from dsdb.sql.bind.scalars.overloads import choose_overload, fit_arguments, fold_time, make_call
from dsdb.sql.bind.scalars.pattern_order import PATTERN_COMPARISONS, compare_code_points
from dsdb.sql.bind.scalars.record_functions import populated_row
from dsdb.sql.bind.scalars.row_values import check_comparable
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.code.extensions import EXTENSIONS
from dsdb.sql.errors import FeatureNotSupportedError, InvalidEscapeError, WrongObjectTypeError
from dsdb.sql.functions import BY_NAME, OVERLOADS
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.extensions.citext import IGNORING_CASE
from dsdb.sql.functions.texts.similar import similar_pattern
from dsdb.sql.ir.scalars import (
    NULL_SAFE_COMPARATORS,
    Call,
    Comparator,
    Scalar,
    column,
    constant,
    constant_of,
    integer_type,
    is_constant,
    negated,
)
from dsdb.sql.parse.dialect.nodes import PrefixOperator, symbol_of, without_parentheses
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, own_position
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import BOOL, BYTEA, DOUBLE, TEXT, UNKNOWN, TypeName, array_of
from dsdb.sqlglot_copy import exp

_ASSIGNMENT = CastContext.ASSIGNMENT


_IMAGE_OPERATORS = {f"*{each}": each for each in Comparator if each not in NULL_SAFE_COMPARATORS}
"""The operators that compare rows by how they are stored, each with its comparison."""


def _operator_call(symbol: str, operands: list[Scalar], node: exp.Expr) -> Scalar:
    bound = make_call(symbol, operands, position_of(node))
    # The operator @@ has a type of the extension, and indexes know it.
    if (notes := current_notes()) and isinstance(bound, Call) and symbol != "@@" and (used := bound.overload).own_extension == "intarray":
        functions = EXTENSIONS["intarray"].functions.split()
        notes.extension_calls[own_position(node)] = next(name for name in functions if BY_NAME[name][0].evaluate is used.evaluate)
    return bound


@rule(PrefixOperator)
def _bind_other_prefix(node: exp.Expr, binder: Binder) -> Scalar:
    name, operand = symbol_of(node), binder.bind(node.this)
    if name == "+" or (name == "!!" and operand.type == BOOL):  # the latter as in MySQL
        return operand
    return _operator_call("abs" if name == "@" else name, [operand], node)


@rule(exp.Operator)
def _bind_operator(node: exp.Expr, binder: Binder) -> Scalar:
    name = symbol_of(node)
    if (found := _bind_quantified(name, node, binder)) is not None:
        return found
    if name == "<=>" and row_of(node.this) is not None:
        return binder.bind(exp.NullSafeEQ(this=copy_of(node.this), expression=copy_of(node.expression)))
    left, right = binder.bind(node.this), binder.bind(node.expression)
    if name in PATTERN_COMPARISONS:
        return compare_code_points(name, left, right, position_of(node))
    if name == "#=":
        return populated_row([left, right], position_of(node))
    if name in _IMAGE_OPERATORS and left.type.is_row and right.type.is_row:
        check_comparable(left, right, position_of(node))
        return compare(_IMAGE_OPERATORS[name], make_call("ROW_IMAGE", [left], None), make_call("ROW_IMAGE", [right], None))
    if name == "<=>" and not (vector_type(left.type) or vector_type(right.type)):
        # As in MySQL.
        return compare(Comparator.NOT_DISTINCT, left, right, position_of(node))
    return _operator_call(name, [left, right], node)


@rule(exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod, exp.Pow, exp.DPipe, exp.StartsWith)
@rule(exp.BitwiseAnd, exp.BitwiseOr, exp.BitwiseXor, exp.BitwiseLeftShift, exp.BitwiseRightShift)
def _bind_arithmetic(node: exp.Expr, binder: Binder) -> Scalar:
    if (found := _bind_quantified(symbol := symbol_of(node), node, binder)) is not None:
        return found
    left, right = binder.bind(node.this), binder.bind(node.expression)
    if symbol == "||":
        left, right = _coerce_concat(left, right)
    return fold_time(_operator_call(symbol, [left, right], node))


def _coerce_concat(left: Scalar, right: Scalar) -> tuple[Scalar, Scalar]:
    """Convert the operands of `||`: if one is a text, the other one becomes text, unless it is a BYTEA or an LTREE."""
    if left.type.is_array or right.type.is_array:
        if is_unknown(left) or is_unknown(right):
            # An untyped literal beside an array is an array too.
            left, right = comparable(left, right, symbol="||")
        return left, right
    if left.type.is_text and not is_unknown(right) and right.type.name not in (TypeName.BYTEA, TypeName.LTREE):
        return coerce(left, TEXT, _ASSIGNMENT), coerce(right, TEXT, _ASSIGNMENT)
    if right.type.is_text and not is_unknown(left) and left.type.name not in (TypeName.BYTEA, TypeName.LTREE):
        return coerce(left, TEXT, _ASSIGNMENT), coerce(right, TEXT, _ASSIGNMENT)
    if is_unknown(left) != is_unknown(right):
        known = right if is_unknown(left) else left
        code = known.type.definition.entry.name
        if f"||({code},{code})" not in OVERLOADS and not known.type.is_bits:
            return coerce(left, TEXT, _ASSIGNMENT), coerce(right, TEXT, _ASSIGNMENT)
    return left, right


_PREFIX: dict[type[exp.Expr], str] = {exp.Neg: "neg", exp.BitwiseNot: "~", exp.Sqrt: "sqrt", exp.Cbrt: "cbrt"}


@rule(*_PREFIX)
def _bind_prefix(node: exp.Expr, binder: Binder) -> Scalar:
    if isinstance(node, exp.Neg) and isinstance(node.this, exp.Neg) and node.this.this.is_number:
        return binder.bind(node.this.this)  # signs belong to the literal, so - -2147483648 does not overflow
    if isinstance(node, exp.Neg) and isinstance(node.this, exp.Literal) and not node.this.is_string:
        if SLOT.is_on(node.this):
            number = binder.bind(node.this)
            return converted(number, _negative, integer_type if number.type.is_integer else number.type)
        # -9223372036854775808 is a BIGINT, but 9223372036854775808 is not.
        least = _negative_literal(node.this.this)
        if least is not None:
            return least
    operand = binder.bind(node.this)
    if isinstance(node, exp.Neg) and is_constant(operand) and operand.type.name is TypeName.DECIMAL:
        value = constant_of(operand)
        if isinstance(value, Decimal) and not value.is_nan():
            return converted(operand, _negative, operand.type)
    if isinstance(node, exp.Sqrt | exp.Cbrt):
        operand = coerce(operand, DOUBLE)  # there is no |/ of a DECIMAL
    return make_call(_PREFIX[type(node)], [operand], position_of(node))


def _negative(value: int | Decimal) -> int | Decimal:
    return -value if isinstance(value, int) else value.copy_negate() if value else value


def _negative_literal(text: str) -> Scalar | None:
    if not text.isdigit():
        return None
    value = -int(text)
    type_ = integer_type(value)
    return constant(value, type_) if type_.is_integer else None


_PATTERNS: dict[type[exp.Expr], str] = {
    exp.Like: "~~",
    exp.ILike: "~~*",
    exp.SimilarTo: "~",
    exp.RegexpLike: "~",
    exp.RegexpILike: "~*",
}


@rule(*_PATTERNS)
def _bind_pattern(node: exp.Expr, binder: Binder) -> Scalar:
    return _pattern(node, binder, None)


def _pattern(node: exp.Expr, binder: Binder, escape: exp.Expr | None) -> Scalar:
    pattern = node.expression
    position = position_of(node)
    operand = binder.bind(node.this)
    if operand.type.name is TypeName.LTREE and (found := _bind_quantified(_PATTERNS[type(node)], node, binder)) is not None:
        return found
    if isinstance(pattern, exp.Any | exp.All):
        return _match_items(node, operand, binder.bind(_array_of_any(pattern).unnest()), position, every=isinstance(pattern, exp.All))
    operands = [with_blanks(operand), binder.bind(pattern)]
    if escape is not None and operand.type == BYTEA:
        operands[1], escape = make_call("like_escape", [operands[1], binder.bind_as(escape, BYTEA)], position), None
    if escape is not None:
        operands.append(constant(escape.name, TEXT) if escape.is_string else coerce(binder.bind(escape), TEXT))
    if isinstance(node, exp.SimilarTo):
        # A constant pattern lets DuckDB match without calls of Python.
        known = [text for each in operands[1:] if is_constant(each) and isinstance(text := constant_of(each), str)]
        is_known = len(known) == len(operands) - 1
        operands[1:] = [constant(similar_pattern(*known), TEXT) if is_known else make_call("similar_to_escape", operands[1:], position)]
    elif escape is not None and not escape.is_string:
        operands[1:] = [make_call("like_escape", operands[1:], position)]
    result = make_call(_PATTERNS[type(node)], operands, position)
    return negated(result) if node.args.get("negate") else result


def _array_of_any(quantifier: exp.Expr) -> exp.Expr:
    """Return the operand of ANY or ALL after another operator than a comparison.  A query becomes the array of its rows."""
    inner: exp.Expr = quantifier.this
    if not isinstance(query := as_query(without_parentheses(inner)), exp.Query):
        return inner
    return exp.Array(expressions=[copy_of(query)])


def _match_items(node: exp.Expr, operand: Scalar, array: Scalar, position: int | None, *, every: bool) -> Scalar:
    """Match a bound text with the items of a bound array of patterns."""
    if isinstance(node, exp.SimilarTo):
        raise FeatureNotSupportedError("SIMILAR TO does not take ANY or ALL", hint="Use ~ ANY (...).", position=position)
    is_negated = bool(node.args.get("negate"))
    word = "ALL" if every is not is_negated else "ANY"  # NOT LIKE ALL is NOT (… LIKE ANY)
    operands = [coerce(operand, TEXT), coerce(as_array(array, operand), array_of(TEXT))]
    name = _PATTERNS[type(node)]
    matched = make_call(f"{IGNORING_CASE.get(name, name) if operand.type.name is TypeName.CITEXT else name}{word}", operands, position)
    return negated(matched) if is_negated else matched


@rule(exp.Escape)
def _bind_escape(node: exp.Expr, binder: Binder) -> Scalar:
    escape, inner = node.expression, node.this.this if isinstance(node.this, exp.Not) else node.this
    if not isinstance(inner, exp.Like | exp.ILike | exp.SimilarTo):
        raise FeatureNotSupportedError("ESCAPE is only supported with LIKE, ILIKE and SIMILAR TO", position=position_of(node))
    if escape.is_string and len(escape.name) > 1:
        raise InvalidEscapeError("invalid escape string", hint="an escape is empty or one character", position=position_of(node))
    matched = _pattern(inner, binder, escape)
    return matched if inner is node.this else negated(matched)


def _bind_quantified(symbol: str, node: exp.Expr, binder: Binder) -> Scalar | None:
    """Bind a parsed operator whose right side is ANY or ALL; None for another one.  Raises SqlErrors."""
    right, position = node.expression, position_of(node)
    if not isinstance(right, exp.Any | exp.All):
        return None
    value, array = binder.bind(node.this), binder.bind(_array_of_any(right))
    item_type = None if is_unknown(array) or is_text_list(array) else as_array(array, value).type.element
    operands = [value, constant(None, UNKNOWN) if item_type is None else column("item", item_type, nullable=True)]
    overload = choose_overload(symbol, operands, position)
    if overload.result != "bool":
        raise WrongObjectTypeError("op ANY/ALL (array) requires operator to yield boolean", position=position)
    (value, item), _ = fit_arguments(overload, operands)
    if overload.evaluate is None or overload.setting is not None or not overload.strict or item.type.is_array:
        raise FeatureNotSupportedError(f"{symbol} of {value.type} does not take ANY or ALL", position=position)
    arguments = [value, coerce_exactly(array, array_of(item.type)), constant(overload.key, TEXT)]
    return make_call("QUANTIFIED", [*arguments, constant(not isinstance(right, exp.Any), BOOL)], position)
