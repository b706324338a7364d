"""Runs functions of plpython3u, and keeps their SD and GD for each session.

As in PostgreSQL, the arguments are global variables of their function, so that it needs `global x` to assign to one.
"""

from collections.abc import Iterable
from itertools import islice
from typing import Any, NamedTuple

from dsdb.sql.python.messages import ROWS_PER_MESSAGE, Call, Failure, Form, Log, Returned, Rows, Source
from dsdb.worker.channel import Channel
from dsdb.worker.exceptions import ConversionError
from dsdb.worker.plpy import Plpy
from dsdb.worker.sources import ENTRY, check, compiled, failure
from dsdb.worker.values import converted

_GIVEN_NAMES = frozenset({"__builtins__", "__name__", ENTRY, "plpy", "SD", "GD"})
"""The global variables that a function has between its calls, unless it adds some."""


class _Function(NamedTuple):
    source: Source
    variables: dict[str, Any]


class _Session:
    """GD, and the functions that have state or run."""

    def __init__(self) -> None:
        self.shared: dict[Any, Any] = {}
        self.functions: dict[tuple[int, int], _Function] = {}
        self.depth = 0

    def keep_state(self) -> bool:
        """Forget the functions without state.  Return whether anything is left."""
        if not self.depth:
            kept = [item for item in self.functions.items() if item[1].variables.get("SD") or item[1].variables.keys() - _GIVEN_NAMES]
            self.functions = dict(kept)
        return bool(self.shared or self.functions)


class Interpreter:
    """Runs the calls of a node."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._plpy = Plpy(channel)
        self._sessions: dict[int, _Session] = {}

    def call(self, call: Call) -> Returned | Failure:
        """Run a function."""
        for ended in call.ended:
            self._sessions.pop(ended, None)
        if isinstance(checked := check(call.source), Failure):
            return Failure(checked.sqlstate, checked.message, checked.fields, call.session in self._sessions)
        session = self._sessions.setdefault(call.session, _Session())
        outer, self._plpy.subtransactions = self._plpy.subtransactions, 0
        session.depth += 1
        value, error = None, None
        try:
            try:
                value = self._run(call, self._variables(call, session))
            finally:
                self._plpy.end_call()
        except BaseException as caught:  # the root of a call: the node gets it, also SystemExit
            error = caught
        self._plpy.subtransactions = outer
        session.depth -= 1
        if not (has_state := session.keep_state()) and not session.depth:
            del self._sessions[call.session]
        return Returned(value, has_state) if error is None else failure(call.source, error, has_state)

    def _variables(self, call: Call, session: _Session) -> dict[str, Any]:
        """Return the global variables of a function.  A changed function, or an anonymous one, begins with new ones."""
        function = session.functions.get(call.owner)
        if function is None or function.source != call.source:
            function = _Function(call.source, {"__name__": "__main__", "plpy": self._plpy.module, "SD": {}, "GD": session.shared})
            exec(compiled(call.source.body), function.variables)
            if call.source.kind != "block":
                session.functions[call.owner] = function
        return function.variables

    def _run(self, call: Call, variables: dict[str, Any]) -> Any:
        given = {name: value for name, value in zip(call.source.names, call.arguments) if name}
        given |= {"args": call.arguments} if call.trigger is None else {"TD": call.trigger}
        # The function may be running already, with other arguments.
        outer = {name: variables[name] for name in given if name in variables}
        variables.update(given)
        try:
            value = variables[ENTRY]()
            if call.trigger is not None:
                return self._trigger_result(call, call.trigger, value)
            return self._send_set(call, value) if call.returns_set else _result(call, value)
        finally:
            for name in given:
                variables.pop(name, None)
            variables.update(outer)

    def _send_set(self, call: Call, values: Iterable[Any]) -> list[Any]:
        """Send the rows of a set, and return its last ones."""
        try:
            rows = (_result(call, value) for value in values)
        except TypeError:
            error = ConversionError("42804", "returned object cannot be iterated")
            error.detail = "PL/Python set-returning functions must return an iterable object."
            raise error from None
        while len(part := list(islice(rows, ROWS_PER_MESSAGE))) == ROWS_PER_MESSAGE:
            self._channel.ask(Rows(part))
        return part

    def _trigger_result(self, call: Call, trigger: dict[str, Any], value: object) -> bool | dict[str, Any]:
        """Return whether the change goes on, or the new values of columns."""
        word = "OK" if value is None else value.upper() if isinstance(value, str) else None
        if word == "MODIFY" and trigger["event"] == "DELETE":
            self._channel.ask(Log("WARNING", 'PL/Python trigger function returned "MODIFY" in a DELETE trigger -- ignored', None, {}))
        elif word == "MODIFY" and trigger["level"] == "ROW":
            return _modified(call, trigger)
        elif word not in ("OK", "SKIP", "MODIFY"):
            error = ConversionError("22000", "unexpected return value from trigger procedure")
            error.detail = "Expected None or a string." if word is None else 'Expected None, "OK", "SKIP", or "MODIFY".'
            raise error
        return word != "SKIP"


def _result(call: Call, value: object) -> Any:
    if call.result.form is Form.VOID and call.source.kind != "function" and value is not None:
        if call.source.kind == "block":
            return None
        raise ConversionError("42804", "PL/Python procedure did not return None")
    try:
        return converted(value, call.result)
    except ConversionError as error:
        error.add_note("while creating return value")
        raise


def _modified(call: Call, trigger: dict[str, Any]) -> dict[str, Any]:
    new, shapes = trigger.get("new"), dict(zip(call.result.names, call.result.parts))
    if not isinstance(new, dict):
        raise ConversionError("42804", 'TD["new"] is not a dictionary')
    for name in new:
        if name not in shapes:
            raise ConversionError("42703", f'key "{name}" found in TD["new"] does not exist as a column in the triggering row')
    return {name: converted(value, shapes[name]) for name, value in new.items()}
