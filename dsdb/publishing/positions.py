"""Gives each change of a transaction a position of its own, below the commit timestamp T.

    previous commit │ unused │ Begin │ change 1 │ change 2 │ … │ T │ Commit at T + 1
                    └───────── nobody else got these numbers from the oracle ┘

Consumers such as Debezium store the position of their last change, and after a restart skip the stream up to it.

The oracle leaves room for a small transaction below each timestamp, and a larger one asks for more (rule 58).  A transaction may lack that
room, because an older node has committed it, or because it has scanned a table.  Its positions then lie among those of earlier
transactions, as those of concurrent transactions do in PostgreSQL.

Each timestamp is the last of 256.  If the cluster has a publication, the gateway chooses the timestamps of a commit with more than 120
writes.  A serializable one is still tried at read_ts first if it has read long spans, or keys that have changed since, because a refresh
could fail it.

Invariants:
- Positions rise within a transaction, and follow from its timestamp and size alone.  So every replay at every node gives the same ones.
- No change has the position at which another transaction ends or a slot begins, also without room.  A consumer would take it for its own.
"""

from collections.abc import Iterator

from dsdb.storage.timestamp import COUNTER_BITS, SPACING

_FREE_PER_MS = ((1 << COUNTER_BITS) - SPACING) // 2
"""The *free* numbers are the odd ones, except the first of each millisecond, which older nodes use as timestamps.  Commits end at none."""
_LANE = 128
"""Free numbers that each timestamp of an older node has to itself."""


def positions_below(ts: int, count: int) -> Iterator[int]:
    """Return `count` rising positions for the transaction that has committed at a timestamp."""
    spaced, rest = divmod(ts + 1, SPACING)
    if not rest and count < SPACING - 1:
        # Even numbers, if these suffice, because a later transaction without room may take the odd ones.
        return iter(range(ts + 1 - 2 * count, ts, 2) if 2 * count < SPACING else range(ts - count, ts))
    end = _free_below(spaced * SPACING) - (SPACING - rest) * _LANE if rest else _free_below(ts)
    return map(_free_number, range(end - count, end))


def _free_below(number: int) -> int:
    milliseconds, counter = divmod(number, 1 << COUNTER_BITS)
    return milliseconds * _FREE_PER_MS + max(counter - SPACING, 0) // 2


def _free_number(rank: int) -> int:
    milliseconds, place = divmod(rank, _FREE_PER_MS)
    return (milliseconds << COUNTER_BITS) + SPACING + 2 * place + 1
