"""Takes the frames of other stores: passes Raft messages to their replicas, and everything else to the parts that listen.

Invariants:
- Promises of support and closed timestamps take effect before the Raft messages of their frame.
- Every frame ends with a turn of the Raft loop, or with a request for one.
"""

from collections.abc import Callable, Sequence

from dsdb.kv.ids import RangeId, StoreId
from dsdb.raft.messages import AppendReply, InstallSnapshot, Message, TimeoutNow, Vote
from dsdb.store.leases.closed_timestamp_exchange import ClosedTimestampExchange
from dsdb.store.leases.ticker import Ticker
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import ReplicaNotice, StoreFrame
from dsdb.store.state.stored_state import read_tombstone


class Inbox:
    """One for each store."""

    def __init__(
        self,
        context: StoreContext,
        replicas: dict[RangeId, Replica],
        loop: RaftLoop,
        ticker: Ticker,
        closed_timestamps: ClosedTimestampExchange,
        *,
        listeners: Sequence[Callable[[StoreFrame], None]],
        keep_vote: Callable[[RangeId, Vote], None],
        halt: Callable[[Replica, Exception], None],
    ) -> None:
        """listeners: get each frame that has more than Raft messages.  keep_vote: takes a vote for a replica that a split may create."""
        self._context = context
        self._replicas = replicas
        self._loop = loop
        self._ticker = ticker
        self._closed_timestamps = closed_timestamps
        self._listeners = listeners
        self._keep_vote = keep_vote
        self._halt = halt

    def receive(self, frame: StoreFrame) -> None:
        """Process a frame."""
        loop, sender, disk_health = self._loop, frame.sender, self._context.disk_health
        # Nearly all frames of a busy store have Raft messages only.
        is_plain = not (disk_health.peers or disk_health.peer_states) and frame == StoreFrame(sender=sender, messages=frame.messages)
        if not is_plain:
            self._ticker.receive(frame)
            self._closed_timestamps.receive(frame)
        # While the disk refuses writes, no message could be answered.  Drop them, as a network would, instead of piling them up.
        if not (loop.is_stalled and disk_health.refuses_writes):
            for envelope in frame.messages:
                self._step(sender, envelope.range_id, envelope.message)
        elif any(type(envelope.message) is Vote for envelope in frame.messages):
            loop.outbox.tell_disk(sender)  # followers exchange no other frames, so the candidate's errors could not name the cause
        if not is_plain:
            self._take_notices(frame)
        loop.turn_now()

    def _step(self, sender: StoreId, range_id: RangeId, message: Message) -> None:
        replica, loop = self._replicas.get(range_id), self._loop
        if replica is None:
            self._take_stray(sender, range_id, message)
            return
        # A Raft snapshot arrives with its data on a stream of its own, never as a plain message.
        if message.to != replica.replica_id or replica.is_installing or replica.is_halted or type(message) is InstallSnapshot:
            return
        if replica.has_removed(message.sender) and type(message) is not TimeoutNow:
            loop.tell_removed(sender, replica.removal_notice(message.sender))
            return
        replica.stores[message.sender] = sender
        if type(message) is AppendReply and not message.rejected and message.index > replica.raft.log.commit:
            loop.append_batching.note_timely_answer(sender)
        try:
            replica.raft.step(message)
        except Exception as error:  # a task's root: the core may have stopped between two states
            self._halt(replica, error)
        loop.note(range_id)

    def _take_stray(self, sender: StoreId, range_id: RangeId, message: Message) -> None:
        """Handle a message to a replica that is not here: its split is not applied yet, it was removed, or it needs a Raft snapshot."""
        if read_tombstone(self._context.engine, range_id) > message.to:
            return
        if isinstance(message, Vote):
            self._keep_vote(range_id, message)
        self._loop.outbox.tell_missing(sender, ReplicaNotice(range_id, message.to, answers_vote=isinstance(message, Vote)))
        self._loop.schedule()

    def _take_notices(self, frame: StoreFrame) -> None:
        for notice in frame.inquiries:
            self._ticker.answer_inquiry(frame.sender, notice)
        for notice in frame.removed:
            replica = self._replicas.get(notice.range_id)
            if replica is not None and replica.replica_id == notice.replica_id:
                replica.removal_notices[frame.sender] = notice.voters or (frame.sender,)
                self._loop.note(notice.range_id)
        for listen in self._listeners:
            listen(frame)
