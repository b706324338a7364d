"""The buffers of sinks count in the node's budget, and get smaller when it is short."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb.jobs.change_feeds.kafka_sink import KafkaClient
from dsdb.jobs.change_feeds.rounds import NO_ROUND
from dsdb.jobs.change_feeds.sinks import sink_of
from dsdb.protocol.messages import Column
from dsdb.sql.admin.feed_commands import HTTP, KAFKA
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed
from dsdb.sql.history.table_changes import ChangedRows
from dsdb.sql.resources.memory_budget import ACCOUNT, Account, MemoryBudget
from dsdb.sql.types.sql_type import TEXT
from tests.jobs.changefeed_receivers import Receiver, brokers, receiver

__all__ = ["brokers", "receiver"]

ROW = pa.record_batch({"doc": ["x" * 200_000], "_change": ["insert"], "_timestamp": ["1"]})
ROWS = 14
"""Six of them fill the least buffer."""


@pytest.fixture
def budget() -> Iterator[MemoryBudget]:
    token = ACCOUNT.set(Account(budget := MemoryBudget(3_000_000)))
    yield budget
    ACCOUNT.reset(token)


def send(budget: MemoryBudget, place: str, format_: str, batches: Sequence[pa.RecordBatch] = (ROW,) * ROWS) -> None:
    with closing(sink_of(ChangeFeed(1, 1, "f", 1, place, format_, 200, 0, request_bytes=1 << 30), is_shared=False)) as sink:
        work = NO_ROUND._replace(columns=[Column(name, TEXT) for name in ROW.schema.names], schema=ROW.schema, is_resolved=False)
        list(sink.begin(work, 0))
        taken = [budget.taken_bytes for batch in batches for _ in sink.write(ChangedRows(batch))]
        assert any([*taken, budget.taken_bytes])
        list(sink.end())
        assert not budget.taken_bytes


def test_row_groups_get_smaller(budget: MemoryBudget, tmp_path: Path) -> None:
    send(budget, str(tmp_path), "parquet")
    [file] = map(pq.read_metadata, tmp_path.iterdir())
    assert [file.row_group(at).num_rows for at in range(file.num_row_groups)] == [6, 6, 2]


def test_requests_get_smaller(budget: MemoryBudget, receiver: Receiver) -> None:
    receiver.refusals = 0
    send(budget, receiver.url, HTTP)
    assert [len(body["rows"]) for body in receiver.received] == [6, 6, 2]


def test_fewer_messages_wait_for_kafka(budget: MemoryBudget, brokers: str, monkeypatch: pytest.MonkeyPatch) -> None:
    flush, flushes = KafkaClient.flush, []
    monkeypatch.setattr(KafkaClient, "flush", lambda client: flushes.append(flush(client)))
    send(budget, f"kafka://{brokers}/memory", KAFKA, [pa.concat_batches([ROW] * ROWS)])
    assert len(flushes) == 3
