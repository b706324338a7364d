"""The store refreshes cached columns soon after writes to a table pause, as long as queries use them."""

from typing import Any

import pytest
import trio

from dsdb.kv.errors import KvError
from dsdb.storage.columnar.scans.duckdb_scan import selected_row_count
from dsdb.storage.columnar.scans.merge import Columns
from dsdb.storage.columnar.scans.regions import NO_WRITES
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.store import Store
from dsdb.store.requests.column_refresh import LOOK_S, ColumnRefresh
from tests.store.maintenance.folded_table import CONFIG, LAYOUT, RESTED_S, TABLE, TABLES, filled, key, row
from tests.store.store_cluster import Cluster, simulate

COLUMNS = Columns(LAYOUT.columns, {1: LAYOUT}, dictionaries=True, as_narrow=True)
PAUSED_S = 6 * LOOK_S


async def query(cluster: Cluster, store: Store) -> tuple[int, int]:
    """Read the table.  Return the number of rows, and of steps: one if all columns are cached."""
    with await store.scan_snapshot(TABLES, TABLE, cluster.oracle.issue()) as frozen:
        steps = list(frozen.tables(COLUMNS, NO_WRITES))
    return sum(selected_row_count(step.batch) for step in steps if step.batch is not None), len(steps)


@pytest.mark.long
def test_what_is_asked_for_is_read_again_once_writes_pause() -> None:
    async def body(cluster: Cluster) -> None:
        store = await filled(cluster)
        await trio.sleep(RESTED_S)
        store.folding.is_on = False
        rows, steps = await query(cluster, store)
        assert rows == 40
        assert steps > 1
        assert await query(cluster, store) == (40, 1)
        for number in range(10):  # without a pause nothing is refreshed
            await cluster.put(key(100 + number), row(number))
            await trio.sleep(LOOK_S / 2)
        assert store.statistics()["spans_reread"] == 0
        await trio.sleep(PAUSED_S)
        assert store.statistics()["spans_reread"] == 1
        assert await query(cluster, store) == (50, 1)
        # The refreshes repeat, but end some time after the last query.
        for number in range(30):
            await cluster.put(key(200 + number), row(number))
            await trio.sleep(PAUSED_S)
        assert 2 <= store.statistics()["spans_reread"] < 20
        rows, steps = await query(cluster, store)
        assert rows == 80
        assert steps > 1

    simulate(3, body, config=CONFIG)


def test_what_was_updated_is_at_hand_also_once_it_was_folded() -> None:
    async def body(cluster: Cluster) -> None:
        store = await filled(cluster)
        await trio.sleep(RESTED_S)
        store.folding.is_on = False
        await query(cluster, store)
        for value in range(2):
            for number in range(40):
                await cluster.put(key(number), row(value))
            await trio.sleep(PAUSED_S)
        folded = store.statistics()["versions_folded"]
        store.folding.is_on = True
        await trio.sleep(2 * RESTED_S)
        assert store.statistics()["versions_folded"] > folded
        assert await query(cluster, store) == (40, 1)

    simulate(3, body, config=CONFIG)


def test_what_was_written_meanwhile_is_read_again_too(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        store = await filled(cluster)
        await trio.sleep(RESTED_S)
        store.folding.is_on = False
        assert (await query(cluster, store))[0] == 40
        read, left = ColumnRefresh._read, [41, 42]

        async def disturbed(*arguments: Any) -> None:
            await read(*arguments)
            if left:
                number = left.pop()
                await cluster.put(key(number), row(number))

        monkeypatch.setattr(ColumnRefresh, "_read", disturbed)
        await cluster.put(key(40), row(40))
        await trio.sleep(4 * PAUSED_S)
        assert await query(cluster, store) == (43, 1)

    simulate(3, body, config=CONFIG)


def test_rows_of_a_later_layout_are_no_damage() -> None:
    later = RowLayout(layout_id=2, columns=LAYOUT.columns)

    async def body(cluster: Cluster) -> None:
        store = await filled(cluster)
        await trio.sleep(RESTED_S)
        store.folding.is_on = False
        await query(cluster, store)
        await cluster.put(key(40), codec_for(later).encode(codec_for(LAYOUT).decode(row(40))))
        await trio.sleep(PAUSED_S)
        with pytest.raises(KvError, match="unknown layout 2"):
            await query(cluster, store)
        knowing = COLUMNS._replace(layouts={1: LAYOUT, 2: later})
        with await store.scan_snapshot(TABLES, TABLE, cluster.oracle.issue()) as frozen:
            assert sum(selected_row_count(step.batch) for step in frozen.tables(knowing, NO_WRITES) if step.batch is not None) == 41

    simulate(3, body, config=CONFIG)
