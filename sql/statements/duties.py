"""The duties around a plan, in their order.  A cached plan composes its steps once for each situation in which it runs.

    session      time limit, cancellation, statistics of statements       `dsdb.session.session`: a sweep, which costs a short run nothing
     executor    admission, counters, retries outside a block             `executor`
      block      replay after a conflict, reruns under READ COMMITTED     `transactions`
       attempt   epoch ▸ plan ▸ BEFORE ▸ parameters ▸ plan.run ▸ AFTER ▸ release the catalogue ▸ LAST

The outer three enclose attempts, and do little unless one fails or the node is overloaded.

Invariants:
- Whether a duty applies depends only on the plan and the `Situation`.  All else it checks when it runs.
"""

import enum
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.bind.context.effects import is_always_serializable
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.session.context.execution import BlockNeededError, Execution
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


class Case(Situation, frozen=True):
    """A plan in a situation.  needs_block: its functions have needed a transaction block before."""

    cached: CachedPlan
    statement: ParsedStatement
    needs_block: bool


Step: TypeAlias = Callable[..., Awaitable[None] | None]
"""It returns None if it need not wait."""
_Duty: TypeAlias = tuple[Step, Callable[[Case], object]]
"""A step, and the condition under which a run has it."""
_ALONE, _BLOCKS = Scope.AUTOCOMMIT, (Scope.BLOCK, Scope.SNAPSHOT)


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


DUTIES: tuple[list[_Duty], ...] = (
    [  # BEFORE the plan.  These steps take the cached plan and the execution.
        # An attempt that would end in BlockNeededError is not even begun.
        (_ask_for_block, lambda case: case.needs_block and case.scope is _ALONE and not case.reads_past),
        # The savepoint precedes all that a failure undoes.  Only a kept one can undo flushed writes, which a rerun needs.
        (partial(_set_savepoint, is_kept=False), lambda case: case.scope is Scope.BLOCK and not case.cached.is_plain_read),
        (partial(_set_savepoint, is_kept=True), lambda case: case.scope is Scope.SNAPSHOT and not case.cached.is_plain_read),
        # The checks of these reads come after the savepoint, so that they are undone with the statement.
        (_check_reads, lambda case: case.scope in _BLOCKS and is_always_serializable(case.statement)),
        # Table locks precede the first read.  Nothing above waits, so no watch can have appeared since the epoch was compared.
        (enter_tables, lambda case: case.is_guarded or case.reads_past or case.cached.changed),
        (_note_locks, lambda case: not (case.is_guarded or case.reads_past or case.cached.changed) and case.cached.locks),
    ],
    [  # AFTER the plan, while it may still hold the catalogue.  These take the execution.
        # Foreign keys and AFTER triggers see all rows of the statement, and may fail it.  So may a lost lock.
        (finish_statement, lambda case: not case.cached.is_plain_read or case.has_claims),
        # The lease of the catalogue must cover the commit, or the read timestamp.
        (commit_statement, lambda case: case.scope is _ALONE and not case.cached.is_plain_read),
        (Execution.check_lease, lambda case: case.scope is _ALONE and case.cached.is_plain_read and case.cached.plan.is_reading),
        (keep_catalog, lambda case: case.scope in _BLOCKS and case.holds_catalog),
        # An attempt whose commit fails leaves no entry in the audit log.  The statement that switches the log on may be its first entry.
        (_audit, lambda case: not case.is_replay and (case.is_audited or not isinstance(case.cached.plan, QueryPlan))),
    ],
    [  # LAST, without the catalogue.  These take the execution and its result.
        # This may renew the lease, which would wait for a statement that holds an old catalogue.
        (partial(note_use, is_held=False), lambda case: case.scope in _BLOCKS and not case.holds_catalog),
        (partial(note_use, is_held=True), lambda case: case.scope in _BLOCKS and case.holds_catalog),
        # The journal gets the result as the client gets it, when nothing can fail any more.
        (record_result, lambda case: case.scope in _BLOCKS and not case.is_replay),
    ],
)


def compose(cached: CachedPlan, statement: ParsedStatement, situation: Situation, *, needs_block: bool) -> list[list[Step]]:
    """Return the steps of a plan in a situation, in the three parts of DUTIES."""
    fields: tuple[Any, ...] = (*msgspec.structs.astuple(situation), cached, statement, needs_block)
    case = Case(*fields)
    return [[step for step, applies in duties if applies(case)] for duties in DUTIES]
