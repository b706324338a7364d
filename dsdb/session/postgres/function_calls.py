"""The message FunctionCall, by which libpq and JDBC use large objects.  It runs as the statement `SELECT schema.function($1, …)`.

Invariants:
- A call has the rights, the transaction and the errors of that statement.
"""

from contextlib import aclosing
from functools import partial
from typing import Any

from dsdb.protocol.postgres.messages import FunctionCall, function_result
from dsdb.session.postgres.copying import Connection
from dsdb.session.postgres.parameters import decoded_parameters
from dsdb.session.postgres.portals import OpenRows
from dsdb.session.postgres.prepared import Prepared
from dsdb.sql.errors import FeatureNotSupportedError, ProtocolViolationError, UndefinedFunctionError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import OID

_LOOK_UP = """
    SELECT nspname, proname, proargtypes::oid[], prokind = 'f' AND NOT proretset, provariadic <> 0
    FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = pronamespace WHERE p.oid = $1"""
_FIRST_OWN_OID = 16_384
"""Functions from this oid on are those of users, which may change."""


class FunctionCalls:
    """Answers the calls of one connection."""

    def __init__(self, connection: Connection, running_id: int) -> None:
        """running_id: the number of a call as a running statement."""
        self._connection, self._session, self._running_id = connection, connection.session, running_id
        self._run = partial(connection.run_statement, is_last=True)
        self._built_in: dict[int, Prepared] = {}
        """The statements for built-in functions, by oid."""

    async def run(self, call: FunctionCall) -> None:
        """Call a function, and queue the message with its result.  Raises SqlErrors."""
        self._session.begin_statement(self._running_id, "<FunctionCall>")
        prepared, given = self._built_in.get(call.oid) or await self._prepared(call.oid), call.arguments
        if len(given.values) != prepared.parameters:
            raise ProtocolViolationError(f"the call has {len(given.values)} arguments, but its function takes {prepared.parameters}")
        assert isinstance(prepared.statement, ParsedStatement), prepared.text
        result = await self._run(prepared.statement, decoded_parameters(given, prepared, self._session.state.settings))
        rows = OpenRows(result, self._session.state.settings, given.result_formats)
        answer = function_result(rows.values((await _all_of(rows))[0])[0])
        await self._connection.commit_implicit(self._running_id)
        self._connection.queue_rows(answer)

    async def _prepared(self, oid: int) -> Prepared:
        executor, state = self._session.executor, self._session.state
        (look_up,) = await executor.prepare_in_thread(_LOOK_UP)
        found = await _all_of(OpenRows(await self._run(look_up, (Parameter(OID, oid),)), state.settings, ()))
        if not found:
            raise UndefinedFunctionError(f"function with OID {oid} does not exist")
        schema, name, types, is_plain, is_variadic = found[0]
        if not is_plain:
            raise FeatureNotSupportedError(f'the message FunctionCall cannot call "{name}", which is no function with a single result')
        arguments = [f"{'VARIADIC ' * (is_variadic and number == len(types))}${number}" for number in range(1, len(types) + 1)]
        text = f"SELECT {quoted_name(schema)}.{quoted_name(name)}({', '.join(arguments)})"
        (statement,) = await executor.prepare_in_thread(text)
        prepared = Prepared(text, statement, tuple(types))
        prepared.described = await executor.describe(state, statement, prepared.types)
        if oid < _FIRST_OWN_OID:
            self._built_in[oid] = prepared
        return prepared


async def _all_of(rows: OpenRows) -> list[tuple[Any, ...]]:
    found: list[tuple[Any, ...]] = []
    async with aclosing(rows):
        while part := await rows.next_part(1):
            found += part
    return found
