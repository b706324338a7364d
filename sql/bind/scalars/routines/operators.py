"""Binds an operator that may be a user's, as a call of its function.

    a === b                       ─▶    same(a, b)
    a === ANY (ARRAY[b, c])       ─▶    same(a, b) OR same(a, c)             any other array is reduced (a `Reduction`)
    a IN (b, c), NULLIF(a, b), …  ─▶    their comparisons, if one of these is a user's

Invariants:
- No node of a built-in operator stands for a user's, so the planner derives nothing from its symbol.  An inlined body has its own.
- A symbol that no user's operator has in the search path costs one look-up for each schema, which the plan then depends on.
- An operator in a stored text means the same in every session: a user's by its id, else the built-in one.
"""

from collections.abc import Sequence
from functools import partial

from dsdb.sql.bind.scalars.arrays import as_array, as_query
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import coerce, is_text_list, is_unknown
from dsdb.sql.bind.scalars.routines.arguments import as_parsed
from dsdb.sql.bind.scalars.routines.calls import as_argument
from dsdb.sql.bind.scalars.routines.polymorphism import actual_types
from dsdb.sql.bind.scalars.routines.references import bind_reference, for_items
from dsdb.sql.bind.scalars.routines.resolution import accepts, choose_operator
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.code.operators import OperatorDescriptor, operation_text
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    InvalidSchemaNameError,
    UndefinedFunctionError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.ir.scalars import Scalar, type_of
from dsdb.sql.parse.dialect.nodes import SPELLING, UserOperator, without_parentheses
from dsdb.sql.parse.dialect.spellings import Operation, compared_pairs, compares_rows, implied_symbols, operation_of, written_out
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, own_position
from dsdb.sql.types.sql_type import BOOL, UNKNOWN, SqlType, array_of
from dsdb.sqlglot_copy import exp


def bind_user_operator(node: exp.Expr, binder: Binder) -> Scalar | None:
    """Bind an operator that the search path resolves; None if it is a built-in one.  Raises SqlErrors."""
    spelling, context = SPELLING.of(node), binder.context
    if spelling.schema is not None and not context.has_schema(spelling.schema):
        raise InvalidSchemaNameError(f'schema "{spelling.schema}" does not exist', position=position_of(node))
    if context.names is None:
        return None
    if symbols := implied_symbols(node):
        return _bind_implied(node, symbols, binder)
    parts = (spelling.symbol,) if spelling.schema is None else (spelling.schema, spelling.symbol)
    operators = context.names.operators(parts)
    if not operators or (compares_rows(node) and spelling.symbol in ("<", "<=", ">", ">=")):
        return None
    context.names.check_usage(parts, context.access)
    operation = operation_of(node)
    if (operator := _chosen(parts, operators, operation, binder)) is None:
        return None
    if (notes := current_notes()) is not None and (position := own_position(node)) is not None:
        notes.operators[position] = operator
    return _bind_operation(operator, operation, binder)


@rule(UserOperator)
def _bind_stored(node: UserOperator, binder: Binder) -> Scalar:
    names, right = binder.context.names, node.expression
    operator = None if names is None else names.catalog.member(node.operator_id)
    if not isinstance(operator, OperatorDescriptor):
        raise UndefinedObjectError(f"operator {node.operator_id}, which a stored expression uses, does not exist")
    is_quantified = isinstance(right, exp.Any | exp.All)
    return _bind_operation(
        operator, Operation(node.this, right.this, type(right)) if is_quantified else Operation(node.this, right), binder
    )


def _bind_implied(node: exp.Expr, symbols: Sequence[str], binder: Binder) -> Scalar | None:
    """Bind IN, BETWEEN or another form as its comparisons, if one of them is a user's."""
    names = binder.context.names
    found = {symbol: operators for symbol in symbols if names is not None and (operators := names.operators((symbol,)))}
    pairs = compared_pairs(node) if found else []
    operations = [Operation(left, right, exp.Any if right is node.args.get("query") else None) for left, right in pairs]
    if not any(_chosen((symbol,), operators, each, binder) for symbol, operators in found.items() for each in operations):
        return None
    if (notes := current_notes()) is not None:
        notes.implied.add(own_position(node))
    values = {id(each) for operation in operations if operation.quantifier is None for each in operation[:2]}
    return binder.bind(written_out(node, lambda part: as_parsed(binder.bind_ahead(part)) if id(part) in values else copy_of(part)))


def _chosen(
    parts: Sequence[str], operators: Sequence[OperatorDescriptor], operation: Operation, binder: Binder
) -> OperatorDescriptor | None:
    """Return the user's operator for some operands; None if a built-in one is meant, or none takes them."""
    left = [] if operation.left is None else [binder.bind_ahead(operation.left).declared_type]
    operators = [each for each in operators if len(each.operands) == len(left) + 1 and accepts(each.operands, [*left, UNKNOWN])]
    if not operators:
        return None
    assert binder.context.names is not None, "they have found the operators"
    return choose_operator(parts, [*left, _right_type(operation, binder)], operators, binder.context.names)


def _right_type(operation: Operation, binder: Binder) -> SqlType:
    """Return the type of the right operand, or of its items."""
    if operation.quantifier is None:
        return binder.bind_ahead(operation.right).declared_type
    items = as_query(without_parentheses(operation.right))
    if isinstance(items, exp.Query):
        return binder.bind_subquery(items).type
    array = binder.bind_ahead(items)
    return UNKNOWN if is_unknown(array) or is_text_list(array) else as_array(array, array).declared_type.element or UNKNOWN


def _bind_operation(operator: OperatorDescriptor, operation: Operation, binder: Binder) -> Scalar:
    left = [] if operation.left is None else [binder.bind(operation.left)]
    if operation.quantifier is None:
        return _applied(operator, [*left, binder.bind(operation.right)], binder)
    if operator.result not in (BOOL, None):
        raise WrongObjectTypeError("op ANY/ALL (array) requires operator to yield boolean")
    items = as_query(without_parentheses(operation.right))
    array = binder.bind(exp.Array(expressions=[copy_of(items)]) if isinstance(items, exp.Query) else items)
    is_open = is_unknown(array) or is_text_list(array)
    item_type = UNKNOWN if is_open else as_array(array, array).type.element or UNKNOWN
    left_type, right_type = _operand_types(operator, [left[0].type, item_type])
    if right_type.is_array:
        raise FeatureNotSupportedError(f"{operator.name} of arrays does not take ANY or ALL")
    value, array = as_argument(left[0], left_type), coerce(array, array_of(right_type.base)) if is_open else array
    test = partial(_applied, operator, binder=binder)
    return for_items(value, operation.quantifier, array, test, operator.name, operator.operator_id)


def _operand_types(operator: OperatorDescriptor, given: Sequence[SqlType]) -> list[SqlType]:
    choice = actual_types(operator.operands, given)
    if choice is None:
        raise DatatypeMismatchError("arguments declared with polymorphic types are not all alike")
    return list(map(choice.actual, operator.operands))


def _applied(operator: OperatorDescriptor, operands: Sequence[Scalar], binder: Binder) -> Scalar:
    """Bind the call of an operator's function."""
    if operator.function is None:
        raise UndefinedFunctionError(f"operator is only a shell: {operation_text(operator.name, operator.operands)}")
    arguments = list(map(as_argument, operands, _operand_types(operator, list(map(type_of, operands)))))
    # As in PostgreSQL, the users of a definition need EXECUTE, and not its author.
    return bind_reference(operator.function, arguments, binder, binder.context.access if current_notes() is None else None)
