"""The ids that txid_current() gives to transactions, and which of them were open at a timestamp.  A transaction gets one only if it asks.

    2**62 + │ quarters of a millisecond of the oracle's time │ node: 8 bits │       an id
    2**62 + │ timestamp / SPACING                                           │       the xmax of a snapshot, and the id in a stream

Both grow at the same speed.  So a consumer of a replication slot can tell by their lower 32 bits whether a snapshot has a transaction, if
they are less than 35 minutes apart.

Invariants:
- The ids of a node grow, also after a restart, and lie above those of version 4.  They say nothing about the order of commits.
- Once a node has listed its open ids for a snapshot, it gives out none below that snapshot's xmax.
- An id counts as open up to a timestamp at or above its commit.  So a snapshot never claims rows that it does not see.

Not here: asking all nodes (`dsdb.sql.session.commands.transaction_ids`).
"""

import threading
from collections import deque
from typing import Protocol

from dsdb.sql.types.builtin.transaction_ids import FIRST_ID
from dsdb.storage.timestamp import SPACING, Timestamp

ENDED_MAX = 20_000
"""Ended transactions that a node remembers, for snapshots that were taken before their end."""
_NODES = 256


def id_at(ts: int) -> int:
    """Return the id that stands for a timestamp."""
    return FIRST_ID + ts // SPACING


class IdHolder(Protocol):
    """A transaction block, or a session for its statement outside one."""

    transaction_id: int | None


class TransactionIds:
    """Numbers the transactions of a node.  `assign` may be called from DuckDB's threads."""

    def __init__(self, node_id: int) -> None:
        self._node_bits = node_id % _NODES
        self._last = 0
        """The last id, or a bound that a snapshot has set, without the node's bits."""
        self._open: set[int] = set()
        self._ended: deque[tuple[Timestamp, int]] = deque(maxlen=ENDED_MAX)
        """Ids, each after a timestamp at or above its commit; ascending by that."""
        self._mutex = threading.Lock()

    def assign(self, holder: IdHolder, own: list[int], latest: Timestamp) -> int:
        """Return the id of a transaction.  own: the open ids of its session; latest: an issued timestamp."""
        with self._mutex:
            if holder.transaction_id is None:
                self._last = max(self._last + 1, id_at(latest) // _NODES)
                holder.transaction_id = self._last * _NODES + self._node_bits
                self._open.add(holder.transaction_id)
                own.append(holder.transaction_id)
            return holder.transaction_id

    def end(self, own: list[int], block: IdHolder | None, latest: Timestamp) -> None:
        """Note that the transactions of a session have ended by a timestamp, except its open transaction block."""
        with self._mutex:
            for number in [each for each in own if block is None or each != block.transaction_id]:
                own.remove(number)
                self._open.remove(number)
                self._ended.append((latest, number))

    def open_at(self, ts: Timestamp) -> tuple[int, ...] | None:
        """Return the ids up to `id_at` a timestamp that had not ended by then; None if it has forgotten some."""
        with self._mutex:
            self._last = max(self._last, id_at(ts) // _NODES)
            found = sorted(self._open)
            for ended_at, number in reversed(self._ended):
                if ended_at <= ts:
                    break
                found.append(number)
            else:
                if len(self._ended) == ENDED_MAX:
                    return None
        return tuple(sorted([number for number in found if number <= id_at(ts)]))
