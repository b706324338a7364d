"""The state of one attempt at a client's statement, which its routines and nested statements share.

Each retry of the statement gets a new `Attempt`.

Invariants:
- An attempt has one count of work.  Its trials, inner plans, routines and nested statements all add to it, however little each does.

Not here: the state of a single statement, nested or not (`dsdb.sql.session.context.execution`).
"""

import sys
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

import msgspec

from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.functions.call_record import CallRecord
from dsdb.sql.ports.speculation import SpeculationRecord
from dsdb.sql.ports.transactions import DeadlineExceededError, Reader, Transaction
from dsdb.sql.sequences.own_sequences import OwnSequences
from dsdb.sql.session.state.journal import JournalStatement
from dsdb.sql.session.state.open_transaction import OpenObject
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.speculation import Effect
from dsdb.storage.timestamp import Timestamp

PAUSE_COST = 1_000
"""Other tasks run after this much work, in the unit of `Estimate.cost`.  That takes one to three milliseconds."""
STEPS_OF_PAUSE = 16
"""Nested statements that take about as long."""
SPECULATION_PAUSES_MAX = 32
"""Pauses after which a speculative attempt gives up.  Wrong rows could keep a loop from ending."""


class Pace(msgspec.Struct, eq=False, kw_only=True):
    """Counts work, so that a statement yields to other tasks every few milliseconds."""

    work: int = 0
    """Work since other tasks have last run."""

    async def pause(self) -> None:
        """Let other tasks run."""
        self.work = 0
        await turn()


class OutOfStepError(Exception):
    """Calls that run together are about to do something that needs one call after another.  The message may say what.

    They are in lockstep (`dsdb.sql.execute.operators.calls_ahead`), or a batch (`dsdb.sql.routines.batches`).
    """


class BatchCounts(msgspec.Struct):
    """How a statement has called a routine for many rows.  calls: in batches; obstacle: why the last try has failed."""

    calls: int = 0
    batches: int = 0
    failures: int = 0
    obstacle: str = ""

    def take_back(self, earlier: "BatchCounts", obstacle: str) -> None:
        """Count the batches since an earlier state as one failure, because their results were dropped."""
        if self.batches > earlier.batches:
            self.calls, self.batches, self.failures, self.obstacle = earlier.calls, earlier.batches, self.failures + 1, obstacle


class TrialNumbers(msgspec.Struct, eq=False):
    """Values of sequences, by the id and the generation of each."""

    drawn: list[tuple[tuple[int, int], Sequence[int]]] = []
    """Those of the trials in progress."""
    trials: int = 0
    spare: dict[tuple[int, int], deque[int]] = {}
    """Those of failed trials, which the next calls get."""


class Nesting(msgspec.Struct, eq=False):
    """The calls of routines within an attempt."""

    control: Callable[[bool, bool], Awaitable[None]] | None = None
    """`ProcedureRun.end_transaction`; None unless the statement is CALL or DO outside a transaction block."""
    innermost: Any = None
    """The `Activation` of the innermost call in PL/pgSQL."""
    last_procedure: RoutineDescriptor | None = None
    """The procedure that has returned last."""
    depth: int = 0
    """Number of calls in progress."""
    atomic: int = 0
    """Number of those that must not end the transaction: functions, and procedures with SECURITY DEFINER or SET."""
    subtransactions: int = 0
    trigger_depth: int = 0
    security_definers: int = 0
    restrictions: int = 0
    """Number of the operations in progress that run as an owner (`dsdb.sql.routines.security`)."""
    notice_chars: int = 0
    turns: int = 0
    """Turns of all loops."""
    steps: int = 0
    """Nested statements, calls of volatile functions in Python, and ends of transactions so far."""
    reader: Reader | None = None
    """While calls run in lockstep: makes the reads of their statements."""
    steps_max: int = 0
    """Meanwhile, the limit of `steps`.  Turns of loops and other work lower it."""
    computing_depth: int = sys.maxsize
    """From this `depth` on, any statement or notice raises OutOfStepError.  See `only_computing`."""
    has_left_catalog: bool = False
    """Whether the statement has released the catalogue, after checking that the lease covers its read timestamp."""
    has_newer_reads: bool = False
    """Whether nested statements have read at later timestamps than that."""
    has_just_begun: bool = False
    """Whether a procedure has ended a transaction, and run no statement in the next one yet."""
    is_writing: bool = False
    tables: set[int] = set()
    """Ids of the tables in the nested statements."""
    open_objects: Mapping[int, OpenObject] | None = None
    """The descriptors of large objects as this run of the statement has left them; None until it uses one."""
    batches: dict[str, BatchCounts] = {}
    """By the names of the routines."""

    def check_alone(self) -> None:
        """Raise OutOfStepError if calls run in lockstep, or may only compute."""
        if self.reader is not None or self.depth >= self.computing_depth:
            raise OutOfStepError

    @contextmanager
    def only_computing(self) -> Iterator[None]:
        """Forbid statements and notices in the calls that begin within, because these calls run in a changed order."""
        earlier, self.computing_depth = self.computing_depth, min(self.computing_depth, self.depth + 1)
        try:
            yield
        finally:
            self.computing_depth = earlier

    def begin_transaction(self) -> None:
        """Forget what the statements of an ended transaction have done."""
        self.has_newer_reads, self.is_writing, self.tables = False, False, set()
        self.has_just_begun, self.open_objects = True, {}


class HeldVersion(msgspec.Struct, frozen=True):
    """A version of the catalogue that a statement has held, and the timestamps at which it did."""

    catalog: Catalog
    since: Timestamp
    until: Timestamp

    def covers(self, ts: Timestamp) -> bool:
        """Tell whether the version was held at a timestamp."""
        return self.since <= ts < self.until


class Attempt(Pace, eq=False):
    """One attempt at a client's statement."""

    held: Catalog
    """The version of the catalogue that it began with, and in which it looks up names."""
    leased: Catalog
    """The version that it holds, or has held last.  The lease of this one must cover its reads and its commit."""
    calls: CallRecord | None = None
    """Records the calls with effects, and answers those that an earlier attempt has made."""
    is_retry: bool = False
    """Whether an earlier attempt, outside a transaction block, has met a conflict."""
    began: float = 0.0
    """When it began, outside a transaction block, by `Services.clock`."""
    may_wait: bool = True
    """Whether it waits for rows that others have locked, or fails."""
    own_sequences: OwnSequences | None = None
    """Those of its transaction block."""
    is_replay: bool = False
    """Whether the client has had the result of this statement from an earlier attempt."""
    step: JournalStatement | None = None
    """Its entry for the transaction's journal; None outside a transaction block."""
    exits: ExitStack | None = None
    """The contexts that it has entered, if any, and leaves at its end."""
    notices: list[Notice] = []
    """Messages for the client."""
    written: set[int] = set()
    """Ids of the tables whose rows it has changed."""
    nesting: Nesting | None = None
    """None until it calls a routine."""
    numbers: TrialNumbers | None = None
    """None until it tries a batch of calls."""
    own_block: RoutineDescriptor | None = None
    """The block of the client's DO, which needs no further trust."""
    left: Sequence[HeldVersion] = ()
    """Empty until `catalog_moves` gives it a later version; then its first version, and some of those between."""
    is_waiting: bool = False
    """Whether it has released its version for the time of a wait."""
    grace_until: float | None = None
    """Until when it may keep a version that is no longer the newest."""
    is_committing: bool = False
    """Outside a transaction block: whether its commit may be under way."""
    is_latched: bool = False
    """Whether it has read all its rows without a timestamp, under a valid lease."""
    may_speculate: bool = True
    """False after a speculative attempt has failed."""
    speculative: Transaction | None = None
    """Its transaction, if that began as a speculative one, …"""
    pauses: int = 0
    """… and its pauses since."""
    speculation: SpeculationRecord | None = None
    """That of its plan, if it has found that it needs a transaction block, which may be speculative."""

    def admit(self, effect: Effect) -> None:
        """End speculation unless it allows an effect (rule 65).  Raises SpeculationError if the statement must run again for that."""
        if (txn := self.speculative) is not None and (effect is Effect.EXTERNAL or (effect is Effect.REUSED and txn.has_unchecked_reads)):
            txn.stop_speculating()

    def enter(self, context: AbstractContextManager[object]) -> None:
        """Enter a context until the end of the attempt."""
        self.exits = self.exits or ExitStack()
        self.exits.enter_context(context)

    def rebase(self, catalog: Catalog) -> None:
        """Go on as if the attempt had begun with another version of the catalogue.  Raises SpeculationError."""
        self.held, self.leased, self.left = catalog, catalog, ()  # first, so that a failure releases the right version
        self.admit(Effect.EXTERNAL)  # the commit would validate speculative reads in old versions of their tables

    def version_at(self, read_ts: Timestamp) -> Catalog:
        """Return the version that it held at its read timestamp.  Raises DeadlineExceededError."""
        if not self.left or read_ts >= self.leased.known_from:
            return self.leased
        for each in self.left:
            if each.covers(read_ts):
                return each.catalog
        raise DeadlineExceededError("the catalogue was changed while the statement waited for a timestamp")

    async def pause(self) -> None:
        """Let other tasks run.  Raises OutOfStepError if calls in lockstep work too long, because nobody may want their rows."""
        if (nesting := self.nesting) is not None and nesting.reader is not None:
            nesting.steps_max -= STEPS_OF_PAUSE
            if nesting.steps > nesting.steps_max:
                raise OutOfStepError
        self.pauses += 1
        if self.pauses == SPECULATION_PAUSES_MAX:
            self.admit(Effect.EXTERNAL)  # the client would notice an endless loop
        await Pace.pause(self)
