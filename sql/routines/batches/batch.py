"""A batch of calls: tries them together, and then makes their effects in their order.

Invariants:
- The results, the written rows, their numbers from sequences, the notices and the notifications are those of one call after another.
- No call reads a table that a call writes, or that the calling statement is in the middle of writing.
  A foreign key may refer to the row that its own call has inserted.
- A batch that fails leaves nothing.  The calls that replace it get the numbers that it has taken from sequences.
- Under READ COMMITTED, all queries of a trial share one fresh snapshot (rule 47).  A write may wait for a lock, after which single calls
  would read newer rows.  So a batch that writes repeats its queries once it has all locks, and fails if a result has changed.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, nullcontext
from operator import itemgetter
from typing import Any, Protocol, runtime_checkable

import numpy as np

from dsdb.sql.bind.writes.bound_write import SequenceDefault
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators.call_batches import Allowed, Returned
from dsdb.sql.execute.operators.call_values import CallValues, Places, merged_values
from dsdb.sql.execute.operators.calls_ahead import STEPS_PER_CALL_MAX
from dsdb.sql.execute.writes.column_casts import assignment
from dsdb.sql.ports.notifications import Notification
from dsdb.sql.ports.transactions import Isolation
from dsdb.sql.resources.memory_budget import Holding, clear_frames
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.resources.worker_thread import is_statement_heavy, mark_statement
from dsdb.sql.routines.batches.clocks import Clock
from dsdb.sql.routines.batches.writes import CallContext, HeldWrite, family_id, make_writes
from dsdb.sql.routines.catalog_release import commits_with_catalog, leave_catalog
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.subtransactions import subtransaction
from dsdb.sql.session.commands.definers import own_settings
from dsdb.sql.session.commands.notifications import notification_of
from dsdb.sql.session.commands.sequences import next_values, numbers_on_trial, take_values, usable_sequence
from dsdb.sql.session.context.execution import Execution, TxnBlockNeededError
from dsdb.sql.session.locks.tables import TableChangedError
from dsdb.sql.session.state.attempt import BatchCounts, Nesting, OutOfStepError
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.trigger_queue import TriggerEvent
from dsdb.sql.types.sql_type import BIGINT, VOID, SqlType

DEPTH_MAX = 8
"""Calls within calls in a batch."""
NESTING_MAX = 4
"""Single calls around a batch.  Deeper ones may be a recursion, which needs their check of the stack."""
TURNS_MAX = 100
"""Turns of all loops in a batch.  Single calls run a long loop faster."""
CALLS_PER_TURN_MIN = 2
"""A turn of a batch costs about as much as this many calls."""
FAILURES = (OutOfStepError, TableChangedError, SqlError)
"""The errors after which single calls replace a batch."""
FAILURES_MAX = 2
"""A statement no longer tries a routine in batches once so many more have failed than succeeded."""


@runtime_checkable
class SetBody(Protocol):
    """A `Body` that can run over sets."""

    async def run_for_set(self, frame: Frame, batch: "Batch", order: Places, arguments: Sequence[CallValues]) -> Returned:
        """Return the results of some calls.  The arguments of a trigger are NEW and OLD.  Raises OutOfStepError, SqlErrors."""


Bodies = Callable[[Execution, RoutineCall, TriggerEvent | None], object]
"""Returns a compiled `Body`."""


def unknown_values(type_: SqlType) -> CallValues:
    """Return a value that the one call of a dry batch does not know.  Known values are those that are `is_same`."""
    if type_.fields is None:
        return CallValues.of_items(type_, [None])
    return CallValues.of_fields(type_, list(map(unknown_values, type_.fields.types)), 1)


class Batch:
    """The trial of a batch.  Implements `CallBatch`."""

    is_dry = False
    """Whether it only binds the statements of the bodies, for EXPLAIN (`forecasts`)."""

    def __init__(self, execution: Execution, nesting: Nesting, bodies: Bodies, allowed: Allowed) -> None:
        self._execution, self._nesting, self._bodies = execution, nesting, bodies
        self._busy, self._may_notify = allowed.busy, allowed.notices
        self.may_have_effects = allowed.writes
        """False for calls that their caller may not want."""
        self._owners: tuple[RoutineDescriptor, ...] = ()
        """The routines in progress that have a user or settings of their own."""
        self.calls: dict[str, int] = defaultdict(int)
        """By the names of the routines."""
        self.possible_obstacles: list[str] = []
        """Of a dry batch: those that depend on the values of the calls."""
        self._depth = 0
        self._is_volatile: bool | None = None
        """Whether its outermost routines are."""
        self._read: dict[int, TableDescriptor] = {}
        """By `family_id`, as the next two."""
        self._referred: dict[int, TableDescriptor] = {}
        """The tables in which foreign keys look for rows."""
        self._writes: dict[int, list[HeldWrite]] = {}
        self._sequence_ids = {*(allowed.busy.sequence_ids if allowed.busy else ())}
        """Of the sequences that the calling statement and nextval() use."""
        self._queries: list[tuple[CallContext, Callable[[], Awaitable[bool]]]] = []
        """Each runs a query again, and tells whether it has the same results."""
        self._notices: list[tuple[int, Frame, Notice]] = []
        self._notifications: list[tuple[int, Notification]] = []
        self._turns = 0
        self._clocks: dict[str, Clock] = {}
        self.effects = 0
        """Counts the statements with effects so far."""
        self._last_effects: dict[int, tuple[int, int]] = {}
        """For each family: the place of the last call that writes it, and `effects` after that statement."""
        self._last_numbers: list[tuple[tuple[int, int], int]] = []
        """The same for the sequences, with their ids.  lastval() must know the last of all."""
        self._holding, self._size_bytes = Holding(), 0
        self.snapshot = ExitStack()
        """Ends the snapshot of its queries."""

    async def call(
        self, call: RoutineCall, order: Places, arguments: Sequence[CallValues], trigger: TriggerEvent | None = None
    ) -> Returned:
        """See `CallBatch.call`."""
        routine, nesting, is_volatile = call.routine, self._nesting, call.routine.volatility == "v"
        self.calls[routine.name] += len(order)
        body = self._bodies(self._execution, call, trigger)
        if not isinstance(body, SetBody) or routine.returns_set:
            raise OutOfStepError(f"{routine.name}() returns a set" if routine.returns_set else f"{routine.name}() is in {routine.language}")
        self._is_volatile = is_volatile if self._is_volatile is None else self._is_volatile
        if self._depth == DEPTH_MAX or (is_volatile and not self._is_volatile) or (not self._depth and is_volatile != self._is_volatile):
            raise OutOfStepError(f"{routine.name}() is nested too deeply, or reads at another snapshot than the other calls")
        # A stable function reads as its calling statement does, which is here one of a volatile function.
        execution = self._execution.within(self._execution.root.whole_txn) if self._depth and self._is_volatile else self._execution
        frame, owners = execution.services.new_frame(execution, nesting, call, trigger), self._owners
        has_settings = routine.is_security_definer or bool(routine.settings)
        self._owners, self._depth = (*owners, routine) if has_settings else owners, self._depth + 1
        nesting.trigger_depth += trigger is not None
        try:
            with own_settings(execution, routine, nesting) if has_settings else nullcontext():
                return await body.run_for_set(frame, self, order, arguments)
        finally:
            self._owners, self._depth = owners, self._depth - 1
            nesting.trigger_depth -= trigger is not None

    async def values_of(self, call: RoutineCall, order: Places, arguments: Sequence[CallValues]) -> CallValues:
        """Call a function, and return the result of each call."""
        made, nulls = np.arange(len(order)), CallValues.same(call.result, None, len(order))
        if call.routine.is_strict:
            made = np.flatnonzero([None not in row for row in zip(*[each.items() for each in arguments])]) if arguments else made
        if not len(made):
            return nulls
        places, [values] = merged_values(await self.call(call, order[made], [each.part(made) for each in arguments]))
        return nulls.replaced(made[places], values)

    async def next_values(self, order: Places, names: CallValues, execution: Execution) -> CallValues:
        """Run nextval() for some calls.  They get the numbers in their order only if the sequence has no other use.  Raises as `call`."""
        if not self.may_have_effects or not names.is_same or names.is_null:
            raise OutOfStepError("calls nextval() under a condition, or for several sequences")
        sequence_id = usable_sequence(execution, names.first, Right.USAGE | Right.UPDATE).sequence_id
        self._claim_sequence(sequence_id, order, "calls nextval() for")
        if self.is_dry:
            return unknown_values(BIGINT)
        [values] = await next_values(execution, [names.first], names.count)
        return CallValues.of_items(BIGINT, list(values))

    async def serial_values(self, order: Places, numbered: SequenceDefault, table: TableDescriptor, frame: Frame) -> CallValues:
        """Take the numbers of a serial column for some calls, before their rows are written.  Raises as `call`."""
        self._check_may_write(frame)
        self._claim_sequence(numbered.sequence.sequence_id, order, f'takes the numbers for "{table.name}" from')
        column, transaction = table.columns[numbered.position], frame.execution.session.transaction
        if self.is_dry:
            return unknown_values(column.type)
        # The write would stop for these reasons before it took a number.
        if transaction is None:
            raise TxnBlockNeededError
        if transaction.read_only:
            raise OutOfStepError("writes in a read-only transaction")
        values = await take_values(numbered.sequence, len(order), frame.execution)
        return CallValues.of_items(column.type, list(map(assignment(BIGINT, column), values)))

    def _claim_sequence(self, sequence_id: int, order: Places, use: str) -> None:
        """Note that some calls take numbers during the trial, which must be the only use of their sequence."""
        of_writes = [each.write.sequence_ids for own in self._writes.values() for each in own]
        if any(sequence_id in used for used in (self._sequence_ids, *of_writes)):
            raise OutOfStepError(f"{use} a sequence that has another use")
        self._sequence_ids.add(sequence_id)
        self._last_numbers.append((self._count_effect(order), sequence_id))

    async def notify(self, order: Places, channels: CallValues, payloads: CallValues) -> CallValues:
        """Run pg_notify() for some calls.  Raises as `call`."""
        if not self.may_have_effects:
            raise OutOfStepError("calls pg_notify() where not each call is sure to be made")
        self._count_effect(order)
        if self.is_dry:
            return unknown_values(VOID)
        self.count_memory([channels, payloads])
        for part in slices(list(zip(order.tolist(), channels.items(), payloads.items())), 3):
            self._notifications += [(place, notification_of(self._execution, channel, payload)) for place, channel, payload in part]
            await pause(part)
        return CallValues.same(VOID, "", len(order))

    def clock(self, name: str) -> Clock:
        """Return the values of one of `CLOCK_CALLS`."""
        return self._clocks.setdefault(name, Clock(name))

    # ---- What the calls do ----

    def _count_effect(self, order: Places) -> tuple[int, int]:
        """Count a statement with an effect.  Return a key that sorts it as single calls would run its last call."""
        self.effects += 1
        return int(order[-1]), self.effects

    @property
    def turns_left(self) -> int:
        """The number of further turns of loops that the batch is worth."""
        return min(TURNS_MAX, max(self.calls.values()) // CALLS_PER_TURN_MIN) - self._turns

    def count_turn(self) -> None:
        """Count a turn of a loop.  Raises OutOfStepError."""
        if self.turns_left <= 0:
            raise OutOfStepError("has too many turns")
        self._turns += 1

    def count_memory(self, values: Iterable[CallValues]) -> None:
        """Count values as memory of the statement until the batch ends.  Raises OutOfMemoryError."""
        self.count_bytes(sum([each.size_bytes() for each in values]))

    def count_bytes(self, size: int) -> None:
        """Do the same for other data."""
        self._size_bytes += size
        self._holding.cover_or_fail(self._size_bytes, "the values of a routine's calls need")

    async def begin_reading(self) -> None:
        """Prepare a query.  Until the trial ends, nested statements can then only read.

        Its work is limited, because single calls might never reach it.
        """
        nesting, root = self._nesting, self._execution.root
        if _only_computes(nesting):
            raise OutOfStepError
        nesting.steps_max = nesting.steps + STEPS_PER_CALL_MAX * max(self.calls.values())
        if nesting.reader is not None:
            return
        # This needs the snapshot of the outermost statement.
        if not nesting.has_left_catalog and (root.is_in_txn_block or not commits_with_catalog(root)):
            await leave_catalog(root, nesting)
        nesting.reader = txn = root.whole_txn if self._is_volatile else self._execution.txn
        self.snapshot.callback(setattr, nesting, "reader", None)
        if self._is_volatile:
            self.snapshot.enter_context(txn.nested_statement())

    def note_reads(self, tables: Iterable[TableDescriptor]) -> None:
        """Note the tables of a query.  Raises OutOfStepError."""
        self._read |= {family_id(table, self._execution): table for table in tables}
        self._check_tables()

    def context_of(self, frame: Frame) -> CallContext:
        """Return the surroundings of the present statement of a body."""
        return CallContext(frame, self._owners, self._nesting.trigger_depth)

    def note_results(self, frame: Frame, are_unchanged: Callable[[], Awaitable[bool]]) -> None:
        """Keep a function that checks the results of a query, if single calls would each have a fresh snapshot."""
        if self._is_volatile and self._execution.txn.isolation is Isolation.READ_COMMITTED:
            self._queries.append((self.context_of(frame), are_unchanged))

    def hold_write(self, held: HeldWrite, reads: Sequence[TableDescriptor]) -> None:
        """Keep a write until the trial ends.  reads: its tables.  Raises OutOfStepError."""
        execution, write = self._execution, held.write
        self._check_may_write(held.context.frame)
        earlier = self._writes.setdefault(family := family_id(write.table, execution), [])
        if earlier and not held.is_like(earlier[0]):
            raise OutOfStepError(f'writes to "{write.table.name}" in different ways')
        is_overtaking = earlier and family != next(reversed(self._writes))
        if is_overtaking and any(family_id(table, execution) != family for table in reads):
            raise OutOfStepError(f'reads other tables in a write to "{write.table.name}" that would overtake other writes')
        others = [each.write.sequence_ids for own in self._writes.values() if own is not earlier for each in own]
        late = write.sequence_ids - {each.sequence.sequence_id for each in write.numbered_early}
        if not all(map(late.isdisjoint, [*others, self._sequence_ids])):
            raise OutOfStepError(f'takes the numbers for "{write.table.name}" from a sequence that has another use')
        self._referred |= {family_id(table, execution): table for table in self._parents(held)}
        earlier.append(held)
        self._last_effects[family] = max(self._count_effect(held.order), self._last_effects.get(family, (0, 0)))
        self.count_memory(held.columns)
        # Each run of a write sees the runs before it.
        self.note_reads([table for table in reads if family_id(table, execution) != family])

    def _check_may_write(self, frame: Frame) -> None:
        if not self.may_have_effects or not frame.is_volatile:
            raise OutOfStepError("writes where not each call is sure to be made")

    def _parents(self, held: HeldWrite) -> Iterator[TableDescriptor]:
        """Yield the tables in which the foreign keys of a write may look for other rows than those that their own call has inserted."""
        for table, key in held.write.foreign_keys:
            if (parent := self._execution.catalog.table_by_id(key.parent_id)) is None:
                continue
            earlier = self._writes.get(family_id(parent, self._execution), ())
            if table.table_id != held.write.table.table_id or not any(held.refers_only_to(each, key) for each in earlier):
                yield parent

    def hold_notices(self, frame: Frame, order: Places, notices: Sequence[Notice]) -> None:
        """Keep a notice of each of some calls until the trial ends.  Raises OutOfStepError."""
        if not self.may_have_effects or not self._may_notify:
            raise OutOfStepError("sends a notice before it is sure that its row is reached")
        self._notices += [(place, frame, notice) for place, notice in zip(order.tolist(), notices)]

    def _check_tables(self) -> None:
        busy = {} if self._busy is None else {family_id(self._busy.table, self._execution): self._busy.table}
        for family, table in busy.items():
            if family in self._read or family in self._referred or family in self._writes:
                raise OutOfStepError(f'uses "{table.name}", which the calling statement is writing')
        for family, writes in self._writes.items():
            if family in self._read or (family in self._referred and any(each.write.adds_keys for each in writes)):
                raise OutOfStepError(f'reads "{writes[0].write.table.name}", which other calls write')

    async def make_effects(self) -> None:
        """Make the writes and notifications, and send the notices.  Raises one of `FAILURES`, and then leaves none of them."""
        for clock in self._clocks.values():
            await clock.wait_until_passed()
        if self._writes or self._notifications:
            async with subtransaction(self._execution, self._nesting, None, undone_by=FAILURES):
                for family, writes in self._writes.items():
                    await self._write(writes)
                    sequence_id = self._execution.session.last_sequence
                    if sequence_id is not None and any(sequence_id in each.write.sequence_ids for each in writes):
                        self._last_numbers.append((self._last_effects[family], sequence_id))
                await self._check_queries()
                for _, notification in sorted(self._notifications, key=itemgetter(0)):
                    self._execution.root.whole_txn.defer(notification)
        if self._last_numbers:
            self._execution.session.last_sequence = max(self._last_numbers)[1]
        for _, frame, notice in sorted(self._notices, key=itemgetter(0)):
            frame.notice(notice)

    async def _write(self, writes: Sequence[HeldWrite]) -> None:
        try:
            with self._nesting.only_computing():
                await make_writes(writes)
        except OutOfStepError:
            raise OutOfStepError(f'it writes to "{writes[0].write.table.name}", whose trigger does more than to compute its row') from None

    async def _check_queries(self) -> None:
        with self.snapshot:
            for context, are_unchanged in self._queries:
                await self.begin_reading()
                with context.entered():
                    if not await are_unchanged():
                        raise OutOfStepError("another transaction has changed rows that the calls had read")


async def run_batch[T](
    bodies: Bodies, execution: Execution, names: Sequence[str], work: Callable[[Batch], Awaitable[T]], allowed: Allowed
) -> T | None:
    """Do what `call_batches.try_batch` does."""
    nesting = execution.attempt.nesting = execution.attempt.nesting or Nesting()
    counts = [nesting.batches.setdefault(name, BatchCounts()) for name in names]
    if (obstacle := statement_obstacle(execution, nesting)) or any(each.failures - each.batches >= FAILURES_MAX for each in counts):
        for each in counts:
            each.obstacle = obstacle or each.obstacle
        return None
    batch = Batch(execution, nesting, bodies, Allowed(writes=False, notices=False) if _only_computes(nesting) else allowed)
    nesting.atomic += 1
    try:
        with numbers_on_trial(execution) as give_back:
            try:
                with batch.snapshot:
                    found: Any = await work(batch)
                await batch.make_effects()
            except FAILURES as error:
                if isinstance(error, SqlError) and not is_catchable(error):
                    raise
                give_back()
                _note_failure(counts, error)
                return None
    finally:
        nesting.atomic -= 1
    for name, calls in batch.calls.items():
        own = nesting.batches.setdefault(name, BatchCounts())
        own.calls, own.batches = own.calls + calls, own.batches + 1
    result: T = found
    return result


def _only_computes(nesting: Nesting) -> bool:
    """Tell whether a new batch begins within `Nesting.only_computing`, so that it may neither read nor write."""
    return nesting.depth + 1 >= nesting.computing_depth


def statement_obstacle(execution: Execution, nesting: Nesting) -> str:
    """Tell why a statement must make one call after another, whatever the routine does."""
    session, audit = execution.session, execution.services.audit
    if session.settings["batch_routines"] == "off":
        return "batch_routines is off"
    if nesting.reader is not None or nesting.depth >= NESTING_MAX:
        return "its caller runs beside other calls, or is nested deeply"
    if audit is not None and audit.is_on:
        return "the audit log records each statement"
    if session.reads_past:
        return "the statement reads the past"
    return "the statement has large values" if is_statement_heavy() else ""


def _note_failure(counts: Sequence[BatchCounts], error: Exception) -> None:
    mark_statement(False)
    clear_frames(error)
    for each in counts:
        each.failures += 1
        each.obstacle = str(error) if isinstance(error, OutOfStepError) else "a call has failed"
