"""Gives a new session the settings of a broken one, and lists the state that it cannot get."""

from collections.abc import Sequence

from dsdb.driver.adapt import dump_parameters
from dsdb.driver.failover.unreported import SettingStatement
from dsdb.driver.outcomes import encode_execute, error_of_message
from dsdb.driver.wire import FAIL_TRANSACTION, Wire, WireClosedError
from dsdb.errors import OperationalError, SessionStateLost
from dsdb.protocol.messages import ErrorMessage, Execute, Rows, ServerMessage

RESTORE_MS = 30_000
"""Time limit of a statement that restores a setting, in place of a statement_timeout that was just restored."""
_STATE_LOST = "08003"
_TRANSIENT = ("08", "40", "53", "57", "58")
_VOLATILE = """SELECT min(proname::text) FROM pg_catalog.pg_proc
    WHERE provolatile = 'v' AND pronamespace <> 'pg_catalog'::regnamespace AND lower(proname) = ANY (string_to_array($1, ' '))"""
_IDENTITY = {"session_authorization": 1, "role": 2}
"""These come last, because they may give up the right to set others.  The first resets the second."""


def restore(lost: Wire, wire: Wire, *, has_lost_transaction: bool) -> list[str]:
    """Give a new session the settings of a lost one, or else close it.  Return the names of the state that it still lacks.

    has_lost_transaction: the session must then refuse what the program still sends for that transaction.
    Raises SessionStateLost if the node refuses a setting, and OperationalError if another attempt may succeed.
    """
    statements = setting_statements(lost)
    try:
        if wire.report is not None and wire.report.defaults is None and lost.report is not None and lost.report.defaults is not None:
            run_on_wire(wire, "SELECT 1")  # a node that has just started reads the defaults at the first statement
        of_functions = _state_of_functions(lost, wire)
        # A setting for superusers may need the role, so a refused one gets a second attempt.
        for statement in [each for each in statements if type(run_on_wire(wire, each.sql, each.types, each.values)) is ErrorMessage]:
            if isinstance(refusal := run_on_wire(wire, statement.sql, statement.types, statement.values), ErrorMessage):
                message = f"the session was lost, and a new one refuses {statement.what}: {refusal.message}"
                raise SessionStateLost(message, sqlstate=_STATE_LOST, hint="The statement was not run, and the connection is closed.")
        for sql in ("BEGIN", FAIL_TRANSACTION) if has_lost_transaction else ():
            run_on_wire(wire, sql)
    except BaseException as error:
        wire.close()
        if isinstance(error, WireClosedError):
            raise OperationalError(f"the new connection broke too: {error}", sqlstate="08006", hint="Try again.") from None
        raise
    wire.unreported.committed = statements
    return [*held_by(lost), *of_functions, *_changed_defaults(lost, wire)]


def setting_statements(wire: Wire) -> list[SettingStatement]:
    """Return the statements that give another session the settings of this one."""
    if wire.report is None:
        return wire.unreported.committed
    return [
        SettingStatement(f'the setting "{name}"', "SELECT pg_catalog.set_config($1, $2, false)", *dump_parameters([name, value]))
        for name, value in sorted(wire.report.settings.items(), key=lambda item: _IDENTITY.get(item[0], 0))
    ]


def held_by(wire: Wire) -> list[str]:
    """Return the names of the state that ends with a session."""
    return [f"perhaps {kind}" for kind in wire.unreported.doubts] if wire.report is None else list(wire.report.held)


def state_lost(names: Sequence[str]) -> SessionStateLost:
    """Return the error for the first statement after a fail-over that has lost something."""
    return SessionStateLost(
        f"the session was lost, and with it: {', '.join(names)}",
        sqlstate=_STATE_LOST,
        hint="The statement was not run.  Later ones run in a new session: first set up again what they need.",
    )


def _state_of_functions(lost: Wire, wire: Wire) -> list[str]:
    """Name a user's volatile function that a session without reports has called."""
    if not lost.unreported.called:
        return []
    answer = run_on_wire(wire, _VOLATILE, *dump_parameters([" ".join(sorted(lost.unreported.called))]))
    if not isinstance(answer, Rows):
        return ["perhaps state of functions"]
    return [f'perhaps state of function "{name}"' for (name,) in answer.rows if name is not None]


def _changed_defaults(lost: Wire, wire: Wire) -> list[str]:
    """Name the defaults that an operator has changed meanwhile.  Restoring them would undo that change for good."""
    if lost.report is None or wire.report is None or (old := lost.report.defaults) is None or (new := wire.report.defaults) is None:
        return []
    names = sorted((old.keys() | new.keys()) - lost.report.settings.keys())
    return [f'the earlier default of "{name}"' for name in names if old.get(name) != new.get(name)]


def run_on_wire(wire: Wire, sql: str, types: bytes = b"", values: Sequence[object] = (), timeout_ms: int = RESTORE_MS) -> ServerMessage:
    """Run a statement, and return the last message of its answer.  Raises a transient error instead."""
    execute = Execute(stream=wire.side.open_stream(), sql=sql, types=types, values=list(values), timeout_ms=timeout_ms)
    wire.send(encode_execute(wire, execute))
    message = wire.receive()
    while wire.side.unanswered:
        message = wire.receive()
    if type(message) is ErrorMessage and message.sqlstate.startswith(_TRANSIENT):
        raise error_of_message(message)
    return message
