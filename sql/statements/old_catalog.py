"""Keeps statements from a catalogue that may have missed a change, as at a node that was idle, paused or cut off (rule 64).

    the lease is old ─▶ confirm the catalogue ─┬─▶ run
                                               └ no answer in a second ─┬─ the statement is listed here ─▶ run
                                                                        └─ wait for the cluster ─▶ run, or 57P03

The list lets operators look at a cluster without a quorum, and keeps reads of the past available.

Invariants:
- The check precedes binding, and so all effects.  A statement that this module does not know needs a confirmed catalogue.
- Only root, whose privileges cannot be withdrawn, affects other sessions without one.

Not here: that the lease covers a statement's reads and its commit (`attempt`), and what the tables of `system` hide (`redaction`).
"""

from collections.abc import Sequence

from msgspec.structs import replace

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.bind.statements.text_cache import exact
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.node_lease import CONFIRM_S, NodeLease
from dsdb.sql.catalog.roles import ROOT
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.functions.registry import BY_NAME
from dsdb.sql.functions.sessions.effects import SLEEP
from dsdb.sql.parse.admin.cluster import CancelSessionStatement, ShowClusterStatement
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.calls import DeallocateStatement
from dsdb.sql.parse.session.cursors import CloseStatement
from dsdb.sql.parse.session.settings import DiscardStatement, SetStatement
from dsdb.sql.parse.session.transactions import TransactionStatement
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.resources.worker_thread import run_in_thread
from dsdb.sql.session.settings.values import SUPERUSER_SETTINGS
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import IDENTITY_SETTINGS, SessionState
from dsdb.sql.statements.planning import StatementPlanner, make_plan

HISTORICAL_CONFIRM_S = 0.25
"""How long a read of the past waits for the present catalogue.  Clients choose such a read to avoid distant nodes."""
_OF_SUPERUSERS = ("consistency", "structure", "statistics")
"""Subjects of SHOW that check privileges, and read no rows."""
_FUNCTIONS = frozenset({SLEEP, "pg_backend_pid", "pg_blocking_pids", "current_setting", "pg_is_in_recovery"})
"""The functions with effects, or with access to the catalogue, that need no privilege and no object."""
_FUNCTIONS_OF_ROOT = _FUNCTIONS | {"pg_cancel_backend", "pg_terminate_backend", "set_config"}


async def confirm_catalog(
    lease: NodeLease, planner: StatementPlanner, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]
) -> None:
    """Wait until the node's catalogue is recent enough for a statement.  Raises CannotConnectNowError, SerializationError."""
    if type(statement.tree) is TransactionStatement or session.status is TransactionStatus.FAILED:
        return
    limit_s = HISTORICAL_CONFIRM_S if _reads_past(session, statement) else CONFIRM_S
    if lease.unanswered_s < limit_s and await lease.try_to_confirm(limit_s):
        return
    if lease.newest is None or not await _runs_unconfirmed(planner, session, statement, parameters, lease.newest):
        await lease.confirm()


def _reads_past(session: SessionState, statement: ParsedStatement) -> bool:
    return statement.as_of is not None or (session.transaction is not None and session.transaction.is_historical)


async def _runs_unconfirmed(
    planner: StatementPlanner, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
) -> bool:
    tree, is_root = statement.tree, session.current_user == ROOT.name == session.login_user
    if isinstance(tree, DeallocateStatement | CloseStatement | DiscardStatement | ShowClusterStatement):
        return True
    if isinstance(tree, SetStatement):
        return tree.name.lower() not in IDENTITY_SETTINGS and (is_root or tree.name.lower() not in SUPERUSER_SETTINGS)
    if isinstance(tree, CancelSessionStatement):
        return is_root
    if statement.row_tree is None and not isinstance(tree, ShowStatement):
        return False
    given = session, statement, parameters, session.temporary.shown_in(catalog)
    try:
        cached = planner.known_plan(*given) or await planner.plan_in_thread(*given)
        if isinstance(tree, ShowStatement):
            return not cached.plan.is_reading and (is_root or tree.subject not in _OF_SUPERUSERS)
        if type(plan := cached.plan) is not QueryPlan:
            return False
        if plan.is_reading:
            # Its attempt checks that the lease covers the time that it reads.
            return not plan.has_effects and _reads_past(session, statement)
        if cached.tables or _has_guarded_calls(plan, is_root=is_root):
            return False
        # Binding fails without the users' objects if the query names one, such as an enum.
        database = replace(current_database(catalog, session), types=())
        bare = Catalog(catalog.version, [database], [], [], roles=catalog.roles(), format=catalog.format)
        await run_in_thread(make_plan, session, exact(statement), parameters, bare)
    except SqlError:
        return False  # the old catalogue may be the cause
    return True


def _has_guarded_calls(plan: QueryPlan, *, is_root: bool) -> bool:
    """Tell whether a query calls a function that has an effect or reads the catalogue, and is not listed as an exception."""
    calls = plan.query.effects.calls - (_FUNCTIONS_OF_ROOT if is_root else _FUNCTIONS)
    return any(each.has_effect or each.reads_catalog for name in calls for each in BY_NAME.get(name, ()))
