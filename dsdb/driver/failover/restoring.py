"""Gives a new session the settings, prepared statements and seed of a broken one, and lists the state that it cannot get."""

from collections.abc import Sequence

from dsdb.driver.adapt import dump_parameters
from dsdb.driver.failover.losses import SEED, STATE_LOST, Loss, has, loss_of
from dsdb.driver.failover.unreported import SettingStatement
from dsdb.driver.outcomes import encode_execute, error_of_message
from dsdb.driver.statement_text import skip_comments
from dsdb.driver.wire import FAIL_TRANSACTION, Wire, WireClosedError
from dsdb.errors import OperationalError, SessionStateLost
from dsdb.large_imports import deferrable_pattern
from dsdb.protocol.messages import ErrorMessage, Execute, Rows, ServerMessage

RESTORE_MS = 30_000
"""Time limit of a statement that restores a setting, in place of a statement_timeout that was just restored."""
DRAWS_MAX = 1_000_000
"""A new session draws as many values of random() as the lost one, which takes seconds at this number."""
_TRANSIENT = ("08", "40", "53", "57", "58")
_VOLATILE = """SELECT min(proname::text) FROM pg_catalog.pg_proc
    WHERE provolatile = 'v' AND pronamespace <> 'pg_catalog'::regnamespace AND lower(proname) = ANY (string_to_array($1, ' '))"""
_HIDDEN = """SELECT name, EXISTS (
        SELECT FROM pg_catalog.pg_proc WHERE pronamespace <> 'pg_catalog'::regnamespace
        AND (strpos(lower(prosrc), 'execute') > 0 OR lower(name) = ANY (regexp_split_to_array(lower(prosrc), '[^[:alnum:]_$]+'))
            OR name !~ '^[[:alnum:]_$]+$' AND strpos(prosrc, name) > 0))
    FROM unnest($1::text[]) AS name
    WHERE name IN (SELECT relname::text FROM pg_catalog.pg_class UNION ALL SELECT typname::text FROM pg_catalog.pg_type)"""
"""Which of some names a relation or a type has, and whether a routine has the name or builds statements."""
_SET = "SELECT pg_catalog.set_config($1, $2, false)"
_SET_BUILT_IN = "SELECT pg_catalog.set_config(name, boot_val, false) FROM pg_catalog.pg_settings WHERE lower(name) = $1"
_SET_SEED = "SELECT pg_catalog.setseed($1)"
_DRAW = "SELECT max(pg_catalog.random()) FROM pg_catalog.generate_series(1, $1)"
_LIMITS = deferrable_pattern(r"\A[^.]*(?:timeout|mem|limit|read_only|audit|log_)")
_IDENTITY = {"session_authorization": 1, "role": 2}
"""These come last, because they may give up the right to set others.  The first resets the second."""


def restore(lost: Wire, wire: Wire, *, has_lost_transaction: bool, is_clean: bool) -> list[Loss]:
    """Give a new session the state of a lost one, or else close it.  Return the state that it still lacks.

    is_clean: the program expects a new session, so that one keeps its own defaults.
    has_lost_transaction: the session must then refuse what the program still sends for that transaction.
    Raises SessionStateLost if the node refuses a setting, and OperationalError if another attempt may succeed.
    """
    statements = setting_statements(lost)
    try:
        if wire.report is not None and wire.report.defaults is None and lost.report is not None and lost.report.defaults is not None:
            run_on_wire(wire, "SELECT 1")  # a node that has just started reads the defaults at the first statement
        of_functions = _state_of_functions(lost, wire)
        losses = _with_hiding(wire, [*map(loss_of, [*held_by(lost), *of_functions])])
        if not is_clean:
            _restore_defaults(lost, wire)
        # A setting for superusers may need the role, so a refused one gets a second attempt.
        for statement in [each for each in statements if type(run_on_wire(wire, each.sql, each.types, each.values)) is ErrorMessage]:
            if isinstance(refusal := run_on_wire(wire, statement.sql, statement.types, statement.values), ErrorMessage):
                message = f"the session was lost, and a new one refuses {statement.what}: {refusal.message}"
                raise SessionStateLost(message, sqlstate=STATE_LOST, hint="The statement was not run, and the connection is closed.")
        losses += _restore_objects(lost, wire, losses)
        for sql in ("BEGIN", FAIL_TRANSACTION) if has_lost_transaction else ():
            run_on_wire(wire, sql)
    except BaseException as error:
        wire.close()
        if isinstance(error, WireClosedError):
            raise OperationalError(f"the new connection broke too: {error}", sqlstate="08006", hint="Try again.") from None
        raise
    wire.unreported.committed = statements
    return losses


def setting_statements(wire: Wire) -> list[SettingStatement]:
    """Return the statements that give another session the settings of this one."""
    if wire.report is None:
        return wire.unreported.committed
    return [
        SettingStatement(f'the setting "{name}"', _SET, *dump_parameters([name, value]))
        for name, value in sorted(wire.report.settings.items(), key=lambda item: _IDENTITY.get(item[0], 0))
    ]


def held_by(wire: Wire) -> list[str]:
    """Return the names of the state that ends with a session, because no new one can get it."""
    if wire.report is None:
        return [f"perhaps {kind}" for kind in wire.unreported.doubts]
    restorable = {f'prepared statement "{name}"' for name in wire.prepared}
    if wire.prepared:
        restorable.add("further prepared statements")
    if wire.report.random is not None and wire.report.random[1] <= DRAWS_MAX:
        restorable.add(SEED)
    return [each for each in wire.report.held if each not in restorable]


def state_of(wire: Wire) -> list[str]:
    """Return the names of all state of a session."""
    held = held_by(wire) if wire.report is None else wire.report.held
    return [*[each.what for each in setting_statements(wire)], *held]


def _state_of_functions(lost: Wire, wire: Wire) -> list[str]:
    """Name a user's volatile function that a session without reports has called."""
    if not lost.unreported.called:
        return []
    answer = run_on_wire(wire, _VOLATILE, *dump_parameters([" ".join(sorted(lost.unreported.called))]))
    if not isinstance(answer, Rows):
        return ["perhaps state of functions"]
    return [f'perhaps state of function "{name}"' for (name,) in answer.rows if name is not None]


def _with_hiding(wire: Wire, losses: list[Loss]) -> list[Loss]:
    """Widen the losses of temporary objects whose names would now find lasting ones."""
    names = [each.name for each in losses if each.is_temporary]
    if not names:
        return losses
    answer = run_on_wire(wire, _HIDDEN, *dump_parameters([names]))
    reached = {row[0]: row[1] for row in answer.rows} if isinstance(answer, Rows) else dict.fromkeys(names, True)
    return [each.as_hiding(is_reachable=reached[each.name]) if each.is_temporary and each.name in reached else each for each in losses]


def _restore_defaults(lost: Wire, wire: Wire) -> None:
    """Keep the defaults that an operator has changed meanwhile, as an unbroken session would, so that statements keep their meaning.

    The new session takes the operator's limits, and any default that it may not set.
    """
    if lost.report is None or wire.report is None or (old := lost.report.defaults) is None or (new := wire.report.defaults) is None:
        return
    names = sorted((old.keys() | new.keys()) - lost.report.settings.keys(), key=lambda name: (_IDENTITY.get(name, 0), name))
    for name in [each for each in names if old.get(each) != new.get(each) and not _LIMITS.search(each)]:
        run_on_wire(wire, _SET if name in old else _SET_BUILT_IN, *dump_parameters([name, old[name]] if name in old else [name]))


def _restore_objects(lost: Wire, wire: Wire, losses: list[Loss]) -> list[Loss]:
    """Prepare the statements again, and continue the values of random().  Return the losses of those that fail."""
    failed = []
    temporary = [each for each in losses if each.what.startswith(("temporary", "further temporary"))]
    for name, text in lost.prepared.items():
        # The node has reported the translation of a statement in DuckDB's dialect.
        sql = "PREPARE /* dialect: postgresql */" + skip_comments(text)[len("PREPARE") :]
        if any(has(each.pattern, text) for each in temporary) or type(run_on_wire(wire, sql)) is ErrorMessage:
            failed.append(loss_of(f'prepared statement "{name}"'))
    if lost.report is not None and lost.report.random is not None and lost.report.random[1] <= DRAWS_MAX:
        seed, draws = lost.report.random
        steps = ((_SET_SEED, seed), (_DRAW, draws))
        if any(type(run_on_wire(wire, sql, *dump_parameters([value]))) is ErrorMessage for sql, value in steps):
            failed.append(loss_of(SEED))
    return failed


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
