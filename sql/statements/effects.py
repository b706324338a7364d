"""The functions with effects (`dsdb.sql.functions.sessions.effects`), which the row executor awaits for each row."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import trio

from dsdb.chance import CHANCE
from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import NullNotAllowedError, NumericOutOfRangeError
from dsdb.sql.functions.sessions.effects import AWAITED_READS, COLUMN_NUMBER, LARGE_OBJECT_FUNCTIONS, OF_SNAPSHOTS
from dsdb.sql.replication.slots import SLOT_FUNCTIONS
from dsdb.sql.session.commands.notifications import notify
from dsdb.sql.session.commands.sequences import column_number, current_value, last_value, next_value, sequence_data, set_value, stored_value
from dsdb.sql.session.commands.settings import change_setting
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.locks.advisory import ADVISORY_FUNCTIONS
from dsdb.sql.session.state.speculation import Effect, effect_of_function
from dsdb.storage.datum import Datum
from dsdb.timeline import Purpose, spending

with deferrable_imports():
    from dsdb.sql.admin.leaseholders import find_leaseholder
    from dsdb.sql.functions.sessions.seeded_random import SeededValues
    from dsdb.sql.large_objects.functions import call_function
    from dsdb.sql.session.commands.administration import cancel_session, reset_counts, reset_statements
    from dsdb.sql.session.commands.exported_snapshots import export_snapshot
    from dsdb.sql.session.commands.row_versions import new_row_version, old_row_version, row_version, version_age
    from dsdb.sql.session.commands.transaction_ids import current_snapshot

_END_POLL_S = 0.05
"""Time between two checks whether a session has ended."""


async def _set_config(execution: Execution, name: str | None, value: str | None, is_local: bool | None) -> str:
    if name is None:
        raise NullNotAllowedError("SET requires parameter name")
    # A replay sets it again for the rest of the statement, but only to the value that later statements have had.
    await execution.once(("set_config", name, value, is_local), trio.lowlevel.checkpoint_if_cancelled)
    change_setting(execution, name, value, is_local=bool(is_local))
    return execution.session.setting(name)


async def _sleep(execution: Execution, seconds: float) -> str:
    with spending(Purpose.SLEEP):
        await trio.sleep(seconds if seconds > 0 else 0)
    return ""


async def _terminate(execution: Execution, pid: int, timeout_ms: int = 0) -> bool:
    """End a session.  With a timeout, wait until it is gone, and return whether it is."""
    if timeout_ms < 0:
        raise NumericOutOfRangeError('"timeout" must not be negative')
    if not (is_found := await cancel_session(execution, pid, is_ended=True)) or not timeout_ms:
        return is_found
    with trio.move_on_after(timeout_ms / 1_000):
        while True:
            sessions, missing = await execution.services.cluster.sessions()
            if not missing and all(each.pid != pid for each in sessions):
                return True
            await trio.sleep(_END_POLL_S)
    return False


async def _set_seed(execution: Execution, seed: float) -> str:
    execution.session.random_values = SeededValues(seed)
    execution.session.end_epoch()
    return ""


async def _seeded_random(execution: Execution) -> float:
    values = execution.session.random_values
    return CHANCE.random() if values is None else values.draw()


async def _cursor_key(execution: Execution, name: str | None, table_id: int, table: str, place: int) -> Datum:
    if name is None:
        raise NullNotAllowedError("cursor variable is null")
    return execution.session.cursors.find(name).current_key(name, table_id, table)[place]


async def _read_sequence(execution: Execution, named: int | str | None = None) -> int:
    return last_value(execution) if named is None else current_value(execution, named)


_OF_SEQUENCES: dict[str, Callable[..., Awaitable[int | str | None]]] = {
    "nextval": next_value,
    "setval": set_value,
    "pg_sequence_last_value": stored_value,
    "SEQUENCE_DATA": sequence_data,
    COLUMN_NUMBER: column_number,
    **dict.fromkeys(AWAITED_READS.values(), _read_sequence),
}
_OF_VERSIONS: dict[str, Callable[..., Awaitable[int]]] = {
    "ROW_VERSION": row_version,
    "NEW_ROW_VERSION": new_row_version,
    "OLD_ROW_VERSION": old_row_version,
    "VERSION_AGE": version_age,
}
_FUNCTIONS: dict[str, Callable[..., Awaitable[Any]]] = {
    **_OF_SEQUENCES,
    "set_config": _set_config,
    "setseed": _set_seed,
    "SEEDED_RANDOM": _seeded_random,
    "CURSOR_KEY": _cursor_key,
    **_OF_VERSIONS,
    "LEASEHOLDER": find_leaseholder,
    "pg_sleep": _sleep,
    "pg_notify": notify,
    "pg_export_snapshot": export_snapshot,
    **dict.fromkeys(("pg_current_snapshot", "txid_current_snapshot"), current_snapshot),
    "pg_cancel_backend": partial(cancel_session, is_ended=False),
    "pg_terminate_backend": _terminate,
    "pg_stat_statements_reset": reset_statements,
    "pg_stat_reset": reset_counts,
    "pg_stat_reset_single_table_counters": reset_counts,
    # Each read of a view gets the present counts.
    **dict.fromkeys(("pg_stat_clear_snapshot", "pg_stat_force_next_flush"), partial(_sleep, seconds=0)),
    **ADVISORY_FUNCTIONS,
    **SLOT_FUNCTIONS,
    **{name: partial(call_function, name) for name in LARGE_OBJECT_FUNCTIONS},
}
_REPEATED = frozenset({"set_config", "pg_notify", "CURSOR_KEY", *_OF_SEQUENCES, *_OF_VERSIONS} | OF_SNAPSHOTS | LARGE_OBJECT_FUNCTIONS)
"""Functions that run again with their statement, because they record their effects themselves, or have none outside the attempt."""


def _dispatch(name: str, effect: Effect, execution: Execution, *values: Datum) -> Awaitable[Any]:
    """Call a function, if the attempt admits its effect.  Most give their earlier results instead when their statement runs again."""
    execution.attempt.admit(effect)
    if name in _REPEATED:
        return _FUNCTIONS[name](execution, *values)
    return execution.once((name, *values), partial(_FUNCTIONS[name], execution, *values))


EFFECTS = {name: partial(_dispatch, name, effect_of_function(name)) for name in _FUNCTIONS}
"""For `StatementServices.effects`."""
EXTERNAL_FUNCTIONS = frozenset(name for name in _FUNCTIONS if effect_of_function(name) is Effect.EXTERNAL)
"""A plan that calls one of these does not speculate."""
