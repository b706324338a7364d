"""Rows of the jobs that delete expired rows: when one is due, who runs it, and how the last run ended.

    system_key("ttl", table id)  ─▶  TtlJob

Invariants:
- The table's descriptor is the truth.  Its row follows it, and a run deletes only what the descriptor says.
- `due_ms` moves on only when a run has ended, so another node can repeat it.
"""

import msgspec

from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp


class TtlJob(msgspec.Struct, frozen=True, array_like=True):
    """The job of one table.

    name: of the table, with its database; due_ms, began_ms: UTC; node_id: the node that runs it, 0 if none does; beat: timestamp of its
    last heartbeat; rows, why: what the present or last run has deleted, and why it left expired rows.
    """

    table_id: int
    name: str
    owner_id: int
    cron: str
    is_paused: bool
    due_ms: int
    node_id: int = 0
    beat: Timestamp = MIN_TIMESTAMP
    began_ms: int = 0
    rows: int = 0
    why: str = ""

    @property
    def key(self) -> bytes:
        """Key of the row."""
        return system_key("ttl", self.table_id)

    @property
    def state(self) -> str:
        """As SHOW JOBS has it."""
        if self.node_id or self.is_paused:
            return "running" if self.node_id else "paused"
        return "failed" if self.why else "succeeded" if self.began_ms else "scheduled"


_decode = msgspec.msgpack.Decoder(TtlJob).decode


async def ttl_jobs(txn: Transaction) -> list[TtlJob]:
    """Return the jobs of all tables."""
    return [_decode(value) for _, value in await txn.scan(prefix_span(system_key("ttl")))]


def put_ttl_job(txn: Transaction, job: TtlJob) -> None:
    """Write a job's row."""
    txn.put(job.key, msgspec.msgpack.encode(job))
