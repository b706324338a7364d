"""The duties around a plan, in their order.  A cached plan composes its steps once for each situation in which it runs.

    session      time limit, cancellation, statistics of statements       `dsdb.session.session`: a sweep, which costs a short run nothing
     executor    admission, counters, retries outside a block             `executor`
      block      replay after a conflict, reruns under READ COMMITTED     `transactions`
       attempt   epoch ▸ plan ▸ BEFORE ▸ parameters ▸ plan.run ▸ AFTER ▸ release the catalogue ▸ LAST

The outer three act on errors and in overload.  All work of a run that succeeds is in DUTIES.

Invariants:
- Whether a duty applies depends only on the plan and the `Situation`.  All else it checks when it runs.
"""

import enum
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.sql.bind.context.effects import is_always_serializable
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.session.context.execution import BlockNeededError, Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.statements.audit import note_statement
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.sql.statements.table_use import checked_reads, enter_tables, finish_statement
from dsdb.sql.statements.transactions.block_catalog import keep_catalog, note_use
from dsdb.sql.statements.transactions.recording import record_result
from dsdb.sql.statements.transactions.statement_commit import commit_statement


class Scope(enum.IntEnum):
    """The transaction of a statement."""

    AUTOCOMMIT = 0
    BLOCK = 1
    SNAPSHOT = 2
    """A block under READ COMMITTED, in which the statement has a snapshot of its own, and can run again."""
    PROCEDURE = 3
    """CALL or DO outside a block, which ends its transactions itself."""


class Situation(msgspec.Struct, frozen=True):
    """The circumstances of a run that decide about its duties."""

    scope: Scope
    holds_catalog: bool
    reads_past: bool
    is_guarded: bool
    """As of the epoch."""
    has_claims: bool
    """Whether the session has locks that are stored, and can be lost."""
    is_audited: bool
    is_replay: bool


class Case(NamedTuple):
    """A plan in a situation.  needs_block: its functions have needed a transaction block before."""

    cached: CachedPlan
    statement: ParsedStatement
    needs_block: bool
    now: Situation

    @property
    def is_in_block(self) -> bool:
        """Whether it runs in a client's transaction block, or in one that was begun for it."""
        return self.now.scope in (Scope.BLOCK, Scope.SNAPSHOT)

    @property
    def may_wait_for_tables(self) -> bool:
        """Whether it must do more for its tables than to note their locks."""
        return self.now.is_guarded or self.now.reads_past or bool(self.cached.changed)


Work: TypeAlias = Awaitable[None] | None
"""A step returns None if it need not wait."""


class Steps(NamedTuple):
    """The duties that apply to a case."""

    before: Sequence[Callable[[CachedPlan, Execution], Work]]
    after: Sequence[Callable[[Execution], Work]]
    last: Sequence[Callable[[Execution, Result], Work]]


class Phase(enum.Enum):
    """The part of `Steps` that a duty belongs to."""

    BEFORE = enum.auto()
    AFTER = enum.auto()
    LAST = enum.auto()


class Duty(NamedTuple):
    """A step, and the condition under which a run has it."""

    phase: Phase
    step: Callable[..., Work]
    applies: Callable[[Case], bool]


def _ask_for_block(cached: CachedPlan, execution: Execution) -> None:
    raise BlockNeededError


def _set_savepoint(cached: CachedPlan, execution: Execution, *, is_kept: bool) -> None:
    transaction = execution.session.transaction
    assert transaction is not None, "only in a block"
    if transaction.undo_mark is None:
        transaction.undo_mark = execution.txn.savepoint(is_kept=is_kept)
        transaction.statement_mark = transaction.undo_mark if is_kept else None


def _check_reads(cached: CachedPlan, execution: Execution) -> None:
    assert execution.attempt.statement is not None, "as `run_attempt` sets it"
    execution.attempt.enter(checked_reads(execution.attempt.statement, execution))


def _note_locks(cached: CachedPlan, execution: Execution) -> None:
    execution.session.locks.of_transaction.update(cached.locks)


def _audit(execution: Execution) -> None:
    assert execution.attempt.statement is not None, "as `run_attempt` sets it"
    if (audit := execution.services.audit) is not None and audit.is_on:
        note_statement(audit, execution, execution.attempt.statement, execution.tables)


def _is_audited(case: Case) -> bool:
    # The statement that switches the log on is its first entry.
    return not case.now.is_replay and (case.now.is_audited or not isinstance(case.cached.plan, QueryPlan))


DUTIES = (
    # An attempt that would end in BlockNeededError is not even begun.
    Duty(Phase.BEFORE, _ask_for_block, lambda case: case.needs_block and case.now.scope is Scope.AUTOCOMMIT and not case.now.reads_past),
    # The savepoint precedes all that a failure undoes.  Only a kept one can undo flushed writes, which a rerun needs.
    Duty(
        Phase.BEFORE, partial(_set_savepoint, is_kept=False), lambda case: case.now.scope is Scope.BLOCK and not case.cached.is_plain_read
    ),
    Duty(
        Phase.BEFORE, partial(_set_savepoint, is_kept=True), lambda case: case.now.scope is Scope.SNAPSHOT and not case.cached.is_plain_read
    ),
    # The checks of these reads come after the savepoint, so that they are undone with the statement.
    Duty(Phase.BEFORE, _check_reads, lambda case: case.is_in_block and is_always_serializable(case.statement)),
    # Table locks precede the first read.  Nothing above waits, so no watch can have appeared since the epoch was compared.
    Duty(Phase.BEFORE, enter_tables, lambda case: case.may_wait_for_tables),
    Duty(Phase.BEFORE, _note_locks, lambda case: not case.may_wait_for_tables and bool(case.cached.locks)),
    # Foreign keys and AFTER triggers see all rows of the statement, and may fail it.  So may a lost lock.
    Duty(Phase.AFTER, finish_statement, lambda case: not case.cached.is_plain_read or case.now.has_claims),
    # The lease of the catalogue must cover the commit or the read timestamp, so the statement still holds it.
    Duty(Phase.AFTER, commit_statement, lambda case: case.now.scope is Scope.AUTOCOMMIT and not case.cached.is_plain_read),
    Duty(
        Phase.AFTER,
        Execution.check_lease,
        lambda case: case.now.scope is Scope.AUTOCOMMIT and case.cached.is_plain_read and case.cached.plan.is_reading,
    ),
    Duty(Phase.AFTER, keep_catalog, lambda case: case.is_in_block and case.now.holds_catalog),
    # An attempt whose commit fails is repeated, and must leave no entry in the audit log.
    Duty(Phase.AFTER, _audit, _is_audited),
    # This may renew the lease, which would wait for a statement that holds an old catalogue.
    Duty(Phase.LAST, partial(note_use, is_held=False), lambda case: case.is_in_block and not case.now.holds_catalog),
    Duty(Phase.LAST, partial(note_use, is_held=True), lambda case: case.is_in_block and case.now.holds_catalog),
    # The journal gets the result as the client gets it, when nothing can fail any more.
    Duty(Phase.LAST, record_result, lambda case: case.is_in_block and not case.now.is_replay),
)


def compose(case: Case) -> Steps:
    """Return the steps of a plan in a situation."""
    duties = [duty for duty in DUTIES if duty.applies(case)]
    return Steps(*[[duty.step for duty in duties if duty.phase is phase] for phase in Phase])
