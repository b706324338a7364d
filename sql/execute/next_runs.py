"""Runs an INSERT, UPDATE or DELETE for further parameters that the client has sent with it, as `executemany` does.

    run ▸ next run ▸ …    one plan, one check of the catalogue and one request for the locks of all of them

Invariants:
- Each run sees the writes of the earlier ones, has its own result, and checks its constraints itself.
- A run that fails is undone.  The client's message for it runs it again, and so gets its error.
- Runs happen only in a transaction block.  In autocommit they share one that is begun for them (`SessionTransactions.run_together`).
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

import trio
from sqlglot import exp

from dsdb.sql.errors import SqlError
from dsdb.sql.execute.dml.foreign_keys import enforce_foreign_keys
from dsdb.sql.execute.result import Parameter, Result
from dsdb.sql.execute.services import Execution, Plan, Services
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.storage.datum import Datum

SECONDS_MAX = 0.25
"""Time for next runs, because it counts towards the time limit of the first statement."""
PAUSE_AFTER_S = 0.002
"""Other tasks run after so much time."""


def may_run_together(statement: ParsedStatement, services: Services) -> bool:
    """Tell whether a statement changes rows and returns none, and need not be recorded for an audit run by run."""
    tree, audit = statement.tree, services.audit
    return isinstance(tree, exp.Insert | exp.Update | exp.Delete) and not tree.args.get("returning") and (audit is None or not audit.is_on)


def next_parameters(
    statement: ParsedStatement, execution: Execution, values_of: Callable[[Sequence[Parameter]], Sequence[Datum]]
) -> list[Sequence[Datum]]:
    """Return the plan's parameter values for the next runs, up to the first that has a wrong value."""
    found: list[Sequence[Datum]] = []
    is_fit = execution.is_in_block and may_run_together(statement, execution.services)
    next_runs = execution.session.next_runs
    with suppress(SqlError):
        for parameters in next_runs() if is_fit and next_runs is not None else ():
            found.append(values_of(parameters))
    return found


async def run_next(plan: Plan, execution: Execution) -> list[Result]:
    """Run a plan for `next_parameters`, until one run fails or the time is over.  Raises PortErrors."""
    results: list[Result] = []
    runs, execution.next_parameters = execution.next_parameters, ()
    txn, until, notices = execution.txn, trio.current_time() + SECONDS_MAX, execution.notices
    pause_at = trio.current_time() + PAUSE_AFTER_S
    for parameters in runs:
        now = trio.current_time()
        if txn.is_full or now > until:
            break
        if now > pause_at:
            await trio.lowlevel.checkpoint()
            pause_at = trio.current_time() + PAUSE_AFTER_S
        execution.parameters, execution.unchecked_keys, execution.notices = parameters, None, []
        mark = txn.savepoint()
        try:
            result = await plan.run(execution)
            if execution.unchecked_keys:
                await enforce_foreign_keys(execution)
        except SqlError:
            txn.rollback_to(mark)
            break
        finally:
            txn.release(mark)
        result.notices = (*result.notices, *execution.notices)
        results.append(result)
    execution.notices = notices
    return results
