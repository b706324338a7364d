"""The sequences of the cluster as a node's statements use them: values come from the issuer, in batches called rounds.

    requests   a  b  c          d
    rounds     └─ round 1: a ─┘└─ round 2: b c ─┘└─ round 3: d ─┘

Invariants (rule 42):
- A request is served only by a round that was sent after the request was made.  So values follow the order of time in the whole cluster.
- Only a sequence with CACHE n keeps values here, n at a time.  setval drops those of its own node; ALTER SEQUENCE those of all nodes.
- Values of failed statements and of lost answers are not used again, so gaps are normal.

Not here: the marks (`issuer`), sequences of an open transaction (`own_sequences`), and currval and lastval (`session_state`).
"""

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from itertools import islice
from typing import Protocol

import trio

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.sequence_rows import Position, read_marks
from dsdb.sql.errors import CannotConnectNowError, SerializationError, SqlError, UnknownOutcomeError
from dsdb.sql.ports.transactions import AmbiguousCommitError, RangeUnavailableError, Transaction, TransactionRetryError
from dsdb.sql.sequences.counting import Counting, check_settable, counting_of, limit_reached
from dsdb.sql.sequences.issuer import NotIssuerError, PeekRequest, SequenceIssuer, SequenceRequest, SetRequest, TakeRequest
from dsdb.timeline import Purpose, spending

PATIENCE_S = 8.0
"""No further try of a request begins after this time.  It exceeds a fail-over; a try has time limits of its own."""
BLOCKS_MAX = 10_000
"""Sequences whose values a node keeps.  Beyond that the oldest block is dropped."""
BLOCK_VALUES_MAX = 2**48
"""Limit of CACHE, so that the sum of a round fits 64 bits."""
_RETRY_PAUSE_S = 0.002


class IssuerRoute(Protocol):
    """The route to the cluster's issuer (implemented by `dsdb.node.sequences`)."""

    issuer: SequenceIssuer
    """That of this node, which serves only while the node holds the lease."""

    async def ask(self, request: SequenceRequest) -> Position:
        """Send a request to the issuer, once.  Raises as `SequenceIssuer.serve` does; AmbiguousCommitError if the answer is lost."""


@dataclass(slots=True, eq=False)
class _Request:
    """A task's request for values."""

    count: int
    answer: Position | SqlError | None = None
    """The position before its values, or why there are none."""
    woken: trio.Event | None = None
    """Set when the request has its answer, or must send the next round.  None if it did not have to wait."""

    def wake(self) -> None:
        if self.woken is not None:
            self.woken.set()


class Sequences:
    """Takes, sets and reads the values of committed sequences.

    Its methods raise CannotConnectNowError, SerializationError, and the SqlErrors of a commit.
    """

    def __init__(self, begin: Callable[[], Transaction], route: IssuerRoute) -> None:
        self._begin = begin
        self._route = route
        self._queues: dict[Counting, list[_Request]] = {}
        """The unanswered requests of each sequence.  The first one sends the round."""
        self._blocks: dict[int, tuple[Counting, Iterator[int]]] = {}
        """The values that this node keeps, by sequence id, the oldest block first."""

    async def take(self, sequence: SequenceDescriptor, count: int) -> list[int]:
        """Take the next `count` values.  Raises SequenceLimitError."""
        if not count:
            return []
        counting = counting_of(sequence)
        if sequence.cache > 1 and sequence.asked_cache > 1:
            values = await self._take_cached(sequence, counting, count)
        else:
            position = self._route.issuer.take_nowait(counting, count) or await self._take(sequence, counting, count)
            values = counting.values(position, count)
        if len(values) < count:
            raise limit_reached(sequence)
        return values

    async def _take_cached(self, sequence: SequenceDescriptor, counting: Counting, count: int) -> list[int]:
        block = self._blocks.get(sequence.sequence_id)
        values = [*islice(block[1], count)] if block is not None and block[0] == counting else []
        if missing := count - len(values):
            size = max(missing, min(sequence.cache, BLOCK_VALUES_MAX))
            taken = counting.following(await self._take(sequence, counting, size), size)
            values += islice(taken, missing)
            # This drops a block that another statement may have taken meanwhile, which leaves a gap.
            self._blocks.pop(sequence.sequence_id, None)
            if len(self._blocks) >= BLOCKS_MAX:
                del self._blocks[next(iter(self._blocks))]
            self._blocks[sequence.sequence_id] = counting, taken
        return values

    async def _take(self, sequence: SequenceDescriptor, counting: Counting, count: int) -> Position:
        """Take values in the next round, and return the position before them."""
        own, queue = _Request(count), self._queues.setdefault(counting, [])
        queue.append(own)
        try:
            if queue[0] is not own:
                own.woken = trio.Event()
                with spending(Purpose.COMMIT):
                    await own.woken.wait()
            if own.answer is None:
                await self._round(sequence, counting, queue)
        finally:
            if own.answer is None:
                # The task was cancelled.  If it has sent a round, the next one sends another.
                queue.remove(own)
                self._wake_first(counting, queue)
        if isinstance(own.answer, SqlError):
            raise copy(own.answer)  # each statement adds its own position and traceback
        assert own.answer is not None, "a round answers the request that sends it"
        return own.answer

    async def _round(self, sequence: SequenceDescriptor, counting: Counting, queue: list[_Request]) -> None:
        """Ask for the values of all requests that wait now, and answer them."""
        served = list(queue)
        answer: Position | SqlError
        try:
            answer = await self._ask(sequence, TakeRequest(counting, sum([request.count for request in served])))
        except SqlError as error:
            # Later requests fail too, because they would otherwise wait twice as long.
            answer, served = error, list(queue)
        for request in served:
            request.answer = answer
            request.wake()
            if request is not served[-1] and not isinstance(answer, SqlError):
                answer = counting.after(answer, request.count)
        queue[:] = [request for request in queue if request.answer is None]
        self._wake_first(counting, queue)

    def _wake_first(self, counting: Counting, queue: list[_Request]) -> None:
        if queue:
            queue[0].wake()
        else:
            del self._queues[counting]

    async def set(self, sequence: SequenceDescriptor, position: Position) -> None:
        """Run setval.  Raises NumericOutOfRangeError, UnknownOutcomeError."""
        check_settable(sequence, position.last_value)
        await self._ask(sequence, SetRequest(counting_of(sequence), position))
        self._blocks.pop(sequence.sequence_id, None)

    async def settle(self, sequence: SequenceDescriptor) -> Position:
        """Store and return the position of a sequence, so that it does not depend on options that are about to change."""
        return await self._ask(sequence, TakeRequest(counting_of(sequence), 0))

    async def position(self, sequence: SequenceDescriptor, past: Transaction | None = None) -> Position:
        """Return the position of a sequence: after all values that statements have taken or nodes keep.  Raises PortError.

        past: reads at some time.  The position is then after all values of that time, and perhaps after some later ones.
        """
        return (await self.positions([sequence], past or self._begin()))[sequence.sequence_id]

    async def positions(self, sequences: Sequence[SequenceDescriptor], past: Transaction) -> dict[int, Position]:
        """Return the `position` of several sequences, by id.  Raises PortError."""
        found: dict[int, Position] = {}
        for sequence, stored in zip(sequences, await read_marks(past, [each.sequence_id for each in sequences])):
            counting = counting_of(sequence)
            mark = counting.mark(stored)
            found[sequence.sequence_id] = await self._ask(sequence, PeekRequest(counting, mark)) if mark.reservation else mark.position
        return found

    async def _ask(self, sequence: SequenceDescriptor, request: SequenceRequest) -> Position:
        route, tries, give_up_at = self._route, 0, trio.current_time() + PATIENCE_S
        while True:
            try:
                return await route.ask(request)
            except (NotIssuerError, TransactionRetryError, AmbiguousCommitError, RangeUnavailableError) as error:
                # A repeated take leaves a gap at worst.  A repeated setval could hand out the values since the first one again.
                if isinstance(error, AmbiguousCommitError) and isinstance(request, SetRequest):
                    raise UnknownOutcomeError(f'whether sequence "{sequence.name}" was set is not known') from error
                if trio.current_time() > give_up_at:
                    raise _given_up(sequence, error) from error
            tries += 1
            await trio.sleep(_RETRY_PAUSE_S * tries)


def _given_up(sequence: SequenceDescriptor, error: Exception) -> SqlError:
    if isinstance(error, TransactionRetryError):
        return SerializationError(
            f'sequence "{sequence.name}" is used by too many others at the same time', hint="Run the statement again."
        )
    return CannotConnectNowError(f'sequence "{sequence.name}" cannot be reached: {error}')
