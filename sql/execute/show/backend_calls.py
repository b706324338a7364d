"""Functions that concern sessions.

system_timestamp(), pg_backend_pid(), current_setting(), set_config(), pg_sleep() and pg_advisory_unlock_all() run once for each statement,
which then has their value in their place.  pg_cancel_backend(pid) and pg_terminate_backend(pid) are columns of a query:

    SELECT pg_terminate_backend(pid) FROM system.sessions WHERE state = 'idle'
      ─▶ SELECT pid FROM …  ─▶ all rows  ─▶ end these sessions  ─▶ true or false for each

Invariants:
- The query is read to its end before the first session is cancelled.
"""

from collections.abc import Callable, Sequence

import msgspec
import trio
from sqlglot import exp

from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.scalars.session_formats import formats_of, in_formats
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedFunctionError
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.roles.administration import cancel_session
from dsdb.sql.execute.services import Execution, Plan
from dsdb.sql.execute.setting_changes import change_setting
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.parse.parser import ParsedStatement, position_of
from dsdb.sql.plurals import counted
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT, BOOL, DOUBLE, INT, TEXT
from dsdb.storage.datum import Datum

_SLEEP = "pg_sleep"
_TIMESTAMP = "system_timestamp"
_CALLS = {
    _TIMESTAMP: (BIGINT, 0, ()),
    "pg_backend_pid": (INT, 0, ()),
    "current_setting": (TEXT, 1, (TEXT, BOOL)),
    "set_config": (TEXT, 3, (TEXT, TEXT, BOOL)),
    "pg_advisory_unlock_all": (TEXT, 0, ()),
    _SLEEP: (TEXT, 1, (DOUBLE,)),
}
"""Functions that run once for each statement: type of the result, least number of arguments, and their types."""
_DATA_TYPES = {BIGINT: exp.DType.BIGINT, BOOL: exp.DType.BOOLEAN, DOUBLE: exp.DType.DOUBLE, INT: exp.DType.INT, TEXT: exp.DType.TEXT}
_ENDS = {"pg_cancel_backend": False, "pg_terminate_backend": True}
"""Whether the function ends the session, or only cancels its statement."""


def has_backend_calls(tree: exp.Expr) -> bool:
    """Tell whether a statement calls one of these functions.  CREATE TABLE and CREATE INDEX only store their calls."""
    if isinstance(tree, exp.Create) and tree.expression is None:
        return False
    return any(_runs_once(call) or call.name.lower() in _ENDS for call in tree.find_all(exp.Anonymous))


def session_call(tree: exp.Expr) -> exp.Anonymous | None:
    """Find a call that only a statement itself can make.  current_setting() also works in stored expressions and queries."""
    calls = (call for call in tree.find_all(exp.Anonymous) if call.name != "current_setting")
    return next((call for call in calls if call.name in _CALLS or call.name in _ENDS), None)


def _runs_once(call: exp.Anonymous) -> bool:
    """Tell whether a call runs once for each statement.  current_setting() can also be computed for rows of pg_catalog."""
    name = call.name.lower()
    return name in _CALLS and not (name == "current_setting" and call.find(exp.Column))


class BackendPlan:
    """A statement that calls these functions.

    Each run puts in the values of those that run once, and then plans the rest.  plan: plans a statement.
    """

    def __init__(
        self, statement: ParsedStatement, binder: StatementBinder, plan: Callable[[ParsedStatement, StatementBinder], Plan]
    ) -> None:
        assert isinstance(statement.tree, exp.Expr), statement
        self._statement = statement
        self._binder = binder
        self._plan = plan
        # This decides the types of the parameters, which must be known before the run.
        planned = plan(msgspec.structs.replace(statement, tree=without_backend_calls(statement.tree)), binder)
        self.is_writing, self.is_reading = planned.is_writing, planned.is_reading

    async def run(self, execution: Execution) -> Result:
        """Run the query, then cancel the sessions that it returns."""
        try:
            return await self._run(execution)
        finally:
            if not execution.is_in_block:
                execution.session.end_local_settings()

    async def _run(self, execution: Execution) -> Result:
        assert isinstance(self._statement.tree, exp.Expr), self._statement
        tree, binder = self._statement.tree.copy(), self._binder.for_run(execution)
        ends = _take_calls(tree)
        for call in list(tree.find_all(exp.Anonymous)):
            if _runs_once(call):
                name = call.name.lower()
                if name == _SLEEP:
                    await _sleep(call, _arguments(call, binder, execution), execution)
                value = _value(name, _arguments(call, binder, execution), execution)
                if name == _TIMESTAMP:
                    value = await execution.txn.read_timestamp()
                _replace(call, exp.Null() if value is None else exp.Literal.string(str(value)))
        result = await self._plan(msgspec.structs.replace(self._statement, tree=tree), binder).run(execution)
        if not ends:
            return result
        rows: list[Row] = list(result.rows or [])
        if result.batches is not None:
            async for batch in result.batches:
                rows += rows_of_batch(batch, result.columns)
        done = [tuple([await _cancelled(execution, value, ends.get(at)) for at, value in enumerate(row)]) for row in rows]
        columns = tuple(ResultColumn(column.name, BOOL) if at in ends else column for at, column in enumerate(result.columns))
        return Result(f"SELECT {len(done)}", columns=columns, rows=done, row_count=len(done))


def _arguments(call: exp.Anonymous, binder: StatementBinder, execution: Execution) -> list[Datum]:
    """Evaluate the arguments of a function that runs once for each statement."""
    _, least, types = _CALLS[call.name.lower()]
    given = call.expressions
    if not least <= len(given) <= len(types):
        arguments = counted(len(given), "argument")
        raise UndefinedFunctionError(f"function {call.name.lower()} does not take {arguments}", position=position_of(call))
    if any(node.find(exp.Column) for node in given):
        raise FeatureNotSupportedError(f"{call.name.lower()}() takes no columns", position=position_of(call))
    context = binder.context.within("an argument of such a function")
    with in_formats(formats_of(binder.session.settings)):
        bound = [coerce(bind_scalar(node, QueryScope((), ()), context), type_) for node, type_ in zip(given, types)]
    return [binder.compile(node, {})((), execution.parameters) for node in bound]


async def _sleep(call: exp.Anonymous, arguments: Sequence[Datum], execution: Execution) -> None:
    """Wait as pg_sleep() does in a SELECT without tables.  With rows it would have to wait for each of them."""
    if call.root().find(exp.From, exp.Table) is not None:
        raise FeatureNotSupportedError("pg_sleep() is only supported in a SELECT without FROM", position=position_of(call))
    execution.release_catalog()
    if isinstance(seconds := arguments[0], float):
        await trio.sleep(max(seconds, 0))


def _value(name: str, arguments: Sequence[Datum], execution: Execution) -> Datum:
    """Run a function, and return its value."""
    session = execution.session
    match name, arguments:
        case "pg_backend_pid", _:
            return session.pid
        case "pg_sleep", [None]:
            return None
        case "pg_advisory_unlock_all" | "pg_sleep", _:
            return ""  # there are no such locks
        case "current_setting", [str(setting), *missing_ok]:
            return None if missing_ok == [True] and not session.has_setting(setting) else session.setting(setting)
        case "set_config", [str(setting), None | str() as value, is_local]:
            change_setting(execution, setting, value, is_local=bool(is_local))
            return session.setting(setting)
    return None


def _replace(call: exp.Anonymous, value: exp.Expr) -> None:
    """Put a value in the place of a call.  As a column of the result, it keeps the name of the function."""
    name = call.name.lower()
    typed = exp.cast(value, _DATA_TYPES[BOOL if name in _ENDS else _CALLS[name][0]])
    is_column = isinstance(call.parent, exp.Select) and call.arg_key == "expressions"
    call.replace(exp.alias_(typed, name, quoted=True) if is_column else typed)


def without_backend_calls(tree: exp.Expr) -> exp.Expr:
    """Return a statement with a value of the right type in place of each call, to describe it.  The arguments stay in it."""
    tree = tree.copy()
    for call in list(tree.find_all(exp.Anonymous)):
        name = call.name.lower()
        if name in _ENDS or _runs_once(call):
            types = (BIGINT,) if name in _ENDS else _CALLS[name][2]
            given = [
                exp.Is(this=exp.cast(node.copy(), _DATA_TYPES[type_]), expression=exp.Null())
                for node, type_ in zip(call.expressions, types)
            ]
            _replace(call, exp.Case(ifs=[exp.If(this=exp.or_(*given), true=exp.Null())]) if given else exp.Null())
    return tree


def _take_calls(tree: exp.Expr) -> dict[int, bool]:
    """Replace each cancelling function by its argument.  Return its columns, with whether the function ends sessions."""
    found = {}
    if isinstance(tree, exp.Select):
        for at, item in enumerate(list(tree.expressions)):
            call = item.this if isinstance(item, exp.Alias) else item
            if isinstance(call, exp.Anonymous) and (name := call.name.lower()) in _ENDS:
                if len(call.expressions) != 1:
                    raise UndefinedFunctionError(f"function {name} takes one argument, a pid", position=position_of(call))
                pid = exp.cast(call.expressions[0].copy(), exp.DType.BIGINT)
                call.replace(pid if isinstance(item, exp.Alias) else exp.alias_(pid, name, quoted=True))
                found[at] = _ENDS[name]
    for call in tree.find_all(exp.Anonymous):
        if call.name.lower() in _ENDS:
            raise FeatureNotSupportedError(f"{call.name}() is only supported as a column of a SELECT", position=position_of(call))
    return found


async def _cancelled(execution: Execution, value: Datum, is_ended: bool | None) -> Datum:
    if is_ended is None or value is None:
        return value
    assert isinstance(value, int)
    return await cancel_session(execution, value, is_ended=is_ended)
