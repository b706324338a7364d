"""Sequence functions in statements: the gateway makes the calls first, and puts their values into the statement.

    SELECT nextval('s'), 1      ─▶  SELECT 7 AS nextval, 1
    INSERT … VALUES (nextval('s'), 'x'), (nextval('s'), 'y')

Invariants:
- Each call runs exactly once, in the order of the text.  So nextval and setval are allowed only in VALUES, and in the SELECT list of a
  query without FROM.

Not here: calls that run once for each row (`row_calls`).
"""

from collections.abc import Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InvalidParameterError,
    ObjectInUseError,
    UndefinedParameterError,
)
from dsdb.sql.execute.sequences.row_calls import row_call, set_value, take_values, wrong_arguments
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.names import name_parts
from dsdb.sql.parse.parser import ParsedStatement, position_of
from dsdb.storage.datum import Datum

_CALLS = frozenset({"nextval", "currval", "lastval", "setval"})
_CHANGING = frozenset({"nextval", "setval"})


class SequenceStateError(ObjectInUseError):
    """currval or lastval before the session's first nextval."""

    sqlstate = "55000"


def has_sequence_calls(node: exp.Expr) -> bool:
    """Tell whether a statement calls a sequence function."""
    return any(call.name in _CALLS for call in node.find_all(exp.Anonymous))


async def replace_sequence_calls(statement: ParsedStatement, binder: StatementBinder, execution: Execution) -> ParsedStatement:
    """Make all sequence calls, and return the statement with their values in place of the calls."""
    tree, calls = _calls_of(statement)
    for call in calls:
        _put_value(call, await _call(call, binder, execution))
    return msgspec.structs.replace(statement, tree=tree)


def without_sequence_calls(statement: ParsedStatement) -> ParsedStatement:
    """Return the statement with some value in place of each call.  Its plan has the types of the parameters, and finds errors early."""
    tree, calls = _calls_of(statement)
    for call in calls:
        _put_value(call, 1)
    for call in [each for each in tree.find_all(exp.Anonymous) if each.name in _CHANGING]:
        value = exp.cast(call.expressions[1] if len(call.expressions) > 1 else exp.Null(), exp.DType.BIGINT)
        is_column = isinstance(call.parent, exp.Select | exp.Returning) and call.arg_key == "expressions"
        call.replace(exp.alias_(value, call.name, quoted=True) if is_column else value)
    return msgspec.structs.replace(statement, tree=tree)


def _calls_of(statement: ParsedStatement) -> tuple[exp.Expr, list[exp.Anonymous]]:
    """Return a copy of the statement's tree, and the calls in it that run once, in the order of the text."""
    assert isinstance(statement.tree, exp.Expr), statement
    tree = statement.tree.copy()
    by_row = {id(call) for call in _calls_by_row(tree)}
    calls = [call for call in tree.find_all(exp.Anonymous) if call.name in _CALLS and id(call) not in by_row]
    _refuse_places(tree, calls)
    if isinstance(tree, exp.Select):
        for item in list(tree.expressions):
            if isinstance(item, exp.Anonymous) and any(item is call for call in calls):
                # The call moves, and stays the same node.
                item.replace(alias := exp.alias_(exp.Null(), item.name, quoted=True))
                alias.set("this", item)
    # The tree is walked by depth, so sort the calls by their position in the text.
    return tree, sorted(calls, key=lambda each: position_of(each) or 0)


def _calls_by_row(tree: exp.Expr) -> list[exp.Anonymous]:
    """Return the calls that run for each row of a query or an UPDATE."""
    if isinstance(tree, exp.Update):
        found = [row_call(pair.expression) for pair in tree.expressions if isinstance(pair, exp.EQ)]
        return [call for call in found if call is not None and call.name == "nextval"]
    query = tree.expression if isinstance(tree, exp.Insert) else tree
    if not isinstance(query, exp.Select):
        return []
    calls = [call for item in query.expressions if (call := row_call(item)) is not None]
    is_single = query is tree and not query.args.get("from_") and not query.args.get("where")
    if is_single and not any(value.find(exp.Query, exp.Binary, exp.Coalesce) for call in calls for value in call.expressions[1:]):
        return []
    return [call for call in calls if query is tree or call.name == "nextval"]


def _put_value(call: exp.Anonymous, value: int) -> None:
    literal = exp.Literal.number(abs(value))
    call.replace(exp.cast(exp.Neg(this=literal) if value < 0 else literal, exp.DType.BIGINT))


def _refuse_places(tree: exp.Expr, calls: Sequence[exp.Anonymous]) -> None:
    if not any(call.name in _CHANGING for call in tree.find_all(exp.Anonymous)):
        return
    for call in calls:
        query = call.find_ancestor(exp.Select, exp.Values, exp.Insert, exp.Update, exp.Delete, exp.Create)
        once = isinstance(query, exp.Values) and isinstance(query.parent, exp.Insert)
        once = once or (isinstance(query, exp.Select) and query is tree and not query.args.get("from_") and not query.args.get("where"))
        if not once or call.find_ancestor(exp.Case, exp.Coalesce):
            place = "in VALUES, DEFAULT and SET, and as a whole item of the SELECT list"
            raise FeatureNotSupportedError(f"{call.name}() is only supported {place}", position=position_of(call))


async def _call(call: exp.Anonymous, binder: StatementBinder, execution: Execution) -> int:
    session, arguments = execution.session, call.expressions
    wanted = {"nextval": (1,), "currval": (1,), "lastval": (0,), "setval": (2, 3)}[call.name]
    if len(arguments) not in wanted:
        raise wrong_arguments(call)
    if call.name == "lastval":
        if session.last_sequence is None:
            raise SequenceStateError("lastval is not yet defined in this session")
        return session.sequence_values[session.last_sequence]
    sequence = _sequence(arguments[0], binder, execution.parameters)
    number = sequence.sequence_id
    if call.name == "nextval":
        binder.access.check(sequence, Right.USAGE | Right.UPDATE)
        return (await take_values(sequence, 1, execution))[0]
    if call.name == "currval":
        binder.access.check(sequence, Right.USAGE | Right.SELECT)
        if number not in session.sequence_values:
            raise SequenceStateError(f'currval of sequence "{sequence.name}" is not yet defined in this session')
        return session.sequence_values[number]
    value = _integer(arguments[1], execution.parameters)
    is_called = len(arguments) < 3 or _constant(arguments[2], execution.parameters) is True
    await set_value(sequence, value, execution, is_called=is_called)
    return value


def _sequence(node: exp.Expr, binder: StatementBinder, parameters: Sequence[Datum]) -> SequenceDescriptor:
    if not node.find(exp.Parameter):
        return binder.sequence_of(node)
    name = _constant(node, parameters)
    if not isinstance(name, str):
        raise InvalidParameterError("a sequence is named by text", position=position_of(node))
    return binder.sequence_named(name_parts(name))


def _integer(node: exp.Expr, parameters: Sequence[Datum]) -> int:
    value = _constant(node, parameters)
    if isinstance(value, bool) or not isinstance(value, int):
        raise InvalidParameterError("setval takes an integer", position=position_of(node))
    return value


def _constant(node: exp.Expr, parameters: Sequence[Datum]) -> Datum:
    match node:
        case exp.Literal() if node.is_string:
            return str(node.this)
        case exp.Literal() if node.this.isdigit():
            return int(node.this)
        case exp.Neg():
            value = _constant(node.this, parameters)
            if isinstance(value, int):
                return -value
        case exp.Boolean():
            return bool(node.this)
        case exp.Parameter():
            number = int(node.this.this)
            if number > len(parameters):
                raise UndefinedParameterError(f"there is no parameter ${number}")
            return parameters[number - 1]
        case exp.Paren() | exp.Cast():
            return _constant(node.this, parameters)
    raise FeatureNotSupportedError("sequence functions take constants", position=position_of(node))
