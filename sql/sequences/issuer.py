"""The issuer of sequence values, at the leaseholder of the system range.

    ──── handed out ────▶ position ──── reserved ────▶ mark         a transaction moves the mark when the reserved values do not suffice

Invariants (rule 42):
- Every value that was handed out lies before the committed mark.
- Reserved values are handed out only in the term of the lease in which they were reserved, checked after the request has arrived, and only
  to requests of the same `Counting`: a restart changes its generation.  Any other request reads the mark first.
- A transaction checks the lease after it has read the mark.  So it conflicts with every transaction of a later issuer that commits first.
- A transaction continues at a reservation's position, and so may lower the mark, only if the mark still names that reservation.

Not here: how requests reach the issuer (`client`), and the stored rows (`catalog.sequence_rows`).
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

import msgspec
import trio

from dsdb.sql.catalog.sequence_rows import HighWaterMark, Position, read_mark, write_mark
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.sequences.counting import Counting

AHEAD_MIN = 32
"""Values that are reserved beyond a request, and so the gap that a crash leaves.  PostgreSQL logs as many ahead."""
AHEAD_MAX = 256
"""The same for a busy sequence, whose transactions would otherwise cost its inserts some per cent."""
BUSY_S = 0.25
"""If a reservation is used up within this time, the next one is twice as large."""
RESERVATIONS_MAX = 50_000
"""Sequences with reserved values.  Beyond that the oldest reservation is forgotten, which leaves a gap."""
LEASE_POLL_S = 0.5
"""Time between two checks of the lease by a request that waits for another one's transaction."""
NO_LEASE = "the system range has no leaseholder"


class TakeRequest(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Takes `count` values; the answer is the position before them.  A count of 0 moves the mark back to the position."""

    counting: Counting
    count: int


class SetRequest(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Runs setval."""

    counting: Counting
    position: Position


class PeekRequest(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Asks for the position within the reservation that a mark names; the answer is the mark's own if the issuer does not have it."""

    counting: Counting
    mark: HighWaterMark


SequenceRequest = TakeRequest | SetRequest | PeekRequest


class NotIssuerError(PortError):
    """The node does not hold the lease of the system range.  The request had no effect."""


@dataclass(slots=True)
class _Reservation:
    """The values between a position and the mark."""

    reservation_id: bytes
    counting: Counting
    position: Position
    left: int
    """Number of these values; 0 while only a transaction may use them."""
    term: int
    """Of the lease under which the mark was read."""
    ahead: int
    """Number of values that were to be reserved, …"""
    made_at: float
    """… and when, by trio's clock."""


class SequenceIssuer:
    """Hands out values in order.  lease_term: returns the term of this node's lease on the system range, None without it."""

    def __init__(self, begin: Callable[[], Transaction], lease_term: Callable[[], int | None]) -> None:
        self._begin = begin
        self._lease_term = lease_term
        self._reservations: dict[int, _Reservation] = {}
        """By sequence id, the oldest first."""
        self._writing: dict[int, trio.Event] = {}
        """By sequence id: set when the transaction ends that is writing the mark."""
        self._is_stopping = False
        """Whether the node is about to end, and so reserves no more values."""

    def take_nowait(self, counting: Counting, count: int) -> Position | None:
        """Take reserved values, and return the position before them; None if that needs a transaction or another node."""
        held = self._reservations.get(counting.sequence_id)
        if held is None or not 0 < count <= held.left or held.counting != counting or held.term != self._lease_term():
            return None
        position = held.position
        held.position = Position(position.next_value(counting.increment) + (count - 1) * counting.increment, True)
        held.left -= count
        return position

    async def serve(self, request: SequenceRequest) -> Position:
        """Serve a request.

        Raises NotIssuerError, the errors of a transaction.  After AmbiguousCommitError values may be lost, or setval may have acted.
        """
        if self._lease_term() is None:
            raise NotIssuerError(NO_LEASE)
        if isinstance(request, PeekRequest):
            return self._position(request.counting, request.mark)
        async with self._alone(request.counting.sequence_id, needs_lease=True):
            # The transaction that this request has waited for may have reserved enough.
            if isinstance(request, TakeRequest) and (position := self.take_nowait(request.counting, request.count)):
                return position
            return await self._move_mark(request)

    async def _move_mark(self, request: TakeRequest | SetRequest) -> Position:
        counting, txn = request.counting, self._begin()
        held = self._close(counting.sequence_id)
        mark = counting.mark(await read_mark(txn, counting.sequence_id))
        term = self._lease_term()
        if term is None:
            raise NotIssuerError(NO_LEASE)
        before, count = (request.position, 0) if isinstance(request, SetRequest) else (self._position(counting, mark), request.count)
        position, ahead = counting.after(before, count), _ahead_after(held)
        # A reservation never wraps around, so that a crash does not make a cyclic sequence repeat its values early.
        left = 0 if not count or self._is_stopping else min(ahead, counting.room(position))
        reservation_id = txn.describe().attempt if left else b""
        write_mark(txn, counting.sequence_id, counting.increment, HighWaterMark(counting.after(position, left), reservation_id))
        await txn.commit()
        self._reservations.pop(counting.sequence_id, None)
        if left:
            if len(self._reservations) >= RESERVATIONS_MAX:
                del self._reservations[next(iter(self._reservations))]
            made = _Reservation(reservation_id, counting, position, left, term, ahead, trio.current_time())
            self._reservations[counting.sequence_id] = made
        return before

    def _close(self, sequence_id: int) -> _Reservation | None:
        """Stop handing out reserved values, because a transaction is about to move the mark, perhaps with an unknown outcome."""
        held = self._reservations.get(sequence_id)
        if held is not None:
            held.left = 0
        return held

    def _position(self, counting: Counting, mark: HighWaterMark) -> Position:
        held = self._reservations.get(counting.sequence_id)
        return held.position if held is not None and held.reservation_id == mark.reservation else mark.position

    @asynccontextmanager
    async def _alone(self, sequence_id: int, *, needs_lease: bool = False) -> AsyncIterator[None]:
        """Wait until no other transaction of this node writes a sequence's mark, and keep others from it.

        needs_lease: raise NotIssuerError when the lease is lost.  Without a quorum, each transaction in turn would run to its time limit.
        """
        while (ended := self._writing.get(sequence_id)) is not None:
            with trio.move_on_after(LEASE_POLL_S):
                await ended.wait()
            if needs_lease and self._lease_term() is None:
                raise NotIssuerError(NO_LEASE)
        self._writing[sequence_id] = trio.Event()
        try:
            yield
        finally:
            self._writing.pop(sequence_id).set()

    async def give_back(self) -> None:
        """Move marks back over the values that were reserved under an earlier lease, so that the next issuer leaves no gap.

        It tries once, the most recent reservation first.  If that issuer was quicker, the gap stays.
        """
        for sequence_id in reversed(list(self._reservations)):
            async with self._alone(sequence_id):
                held = self._reservations.get(sequence_id)
                if held is not None and (self._is_stopping or held.term != self._lease_term()):
                    with suppress(PortError, SqlError):
                        await self._give_back(held)

    async def _give_back(self, held: _Reservation) -> None:
        counting, txn = held.counting, self._begin()
        self._close(counting.sequence_id)
        mark = counting.mark(await read_mark(txn, counting.sequence_id))
        if mark.reservation == held.reservation_id:
            write_mark(txn, counting.sequence_id, counting.increment, HighWaterMark(held.position))
            await txn.commit()
        self._reservations.pop(counting.sequence_id, None)

    async def stop(self) -> None:
        """Give back all reserved values, and serve each later request by a transaction of its own."""
        self._is_stopping = True
        for sequence_id in list(self._writing):
            async with self._alone(sequence_id):
                pass  # a running transaction may still reserve values
        await self.give_back()


def _ahead_after(held: _Reservation | None) -> int:
    """Return the number of values to reserve after a reservation."""
    is_busy = held is not None and trio.current_time() - held.made_at < BUSY_S
    return min(2 * held.ahead, AHEAD_MAX) if held is not None and is_busy else AHEAD_MIN
