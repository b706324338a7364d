"""The claim that a job's `work` gets: its only way to transactions, to SQL sessions, and to the world outside the cluster.

    claim.services    transactions and changes of the catalogue      each commit is guarded by the claim
    claim.executor    statements, with these services                the claim is confirmed before each statement
    claim.perform     blocking work on a sink                        the claim is confirmed before each effect

Invariants:
- Nothing that begins here commits above the timestamp at which the job's row ceases to name this run (`dsdb.sql.catalog.jobs.claims`).
- The node's own upkeep is not guarded: its lease of the catalogue, its locks, and sequences.  A former owner can still release its locks.

Not here: how to add a kind of job (docs/internals/coordinator.md).
"""

from collections.abc import Awaitable, Callable, Generator, Sequence
from contextlib import closing
from typing import Any, TypeAlias

import trio

from dsdb.sql.catalog.jobs.claims import Claim, JobRow
from dsdb.sql.errors import CannotConnectNowError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.transactions import TransactionStatement
from dsdb.sql.parse.transfer.subscriptions import ReplicationStep
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.resources.overlays import overlay
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.statements.planning import StatementPlanner

Effects: TypeAlias = Generator[None]
"""Blocking work on a sink.  It yields before each effect outside the cluster."""
CLOSE_S = 2.0
"""Time limit for closing a sink."""
_ENDED = object()
_ONLY_ROWS = (TransactionStatement, ReplicationStep)
"""Statements for which the guard of the commit is enough."""


class JobClaim[R: JobRow](Claim[R]):
    """The claim of one run of a job.  services, planner: the node's."""

    def __init__(self, row: R, services: StatementServices, planner: StatementPlanner) -> None:
        super().__init__(row, services.catalogs.node_id, services.begin)
        self.services = overlay(
            services,
            begin=self.begin,
            catalogs=overlay(services.catalogs, commit_guard=self.guard),
            run_job=lambda *arguments: self.executor.run_job(*arguments),
        )
        self.executor: StatementExecutor = _ConfirmingExecutor(self.services, planner, self.confirm)

    async def perform(self, effects: Effects) -> None:
        """Do the work of a sink in worker threads, and confirm the claim before each of its effects."""
        with closing(effects):
            while await trio.to_thread.run_sync(next, effects, _ENDED) is not _ENDED:
                await self.confirm()

    async def close(self, close_sink: Callable[[], None]) -> None:
        """Close a sink in a worker thread, also after the claim has ended.  That may only drop what this run has left unfinished."""
        with trio.move_on_after(CLOSE_S, shield=True):
            await trio.to_thread.run_sync(close_sink, abandon_on_cancel=True)


class _ConfirmingExecutor(StatementExecutor):
    """Confirms a claim before each statement, because that may write files or call code of users."""

    def __init__(self, services: StatementServices, planner: StatementPlanner, confirm: Callable[[], Awaitable[None]]) -> None:
        super().__init__(services, planner)
        self._confirm = confirm

    async def run(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], **options: Any) -> Result:
        if not isinstance(statement.tree, _ONLY_ROWS):
            try:
                await self._confirm()
            except PortError as error:
                session.fail_transaction()
                raise CannotConnectNowError(f"the job could not confirm that it still runs at this node: {error}") from error
        return await super().run(session, statement, parameters, **options)
