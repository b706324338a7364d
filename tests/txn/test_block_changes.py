"""Block intents among other rows (rule 48), on whole nodes, beside a dictionary."""

import pytest

from dsdb.sql.ports.transactions import Isolation, LockStrength, RowLockedError, RowWait, TransactionRetryError
from dsdb.storage.columnar.blocks.block import Blocks
from tests.seeds import seeds
from tests.storage.small_pages import small_pages
from tests.txn.changed_blocks import (
    ALL,
    ROWS,
    Changes,
    change,
    check_replicas,
    commit,
    compare_random_transactions,
    put,
    rows_of,
    stored,
    value,
)
from tests.txn.three_ranges import SPAN, Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)


@pytest.mark.long
@pytest.mark.parametrize("seed", seeds(quick=1, long=10, first=1))
def test_transactions_and_reads_of_the_past_see_what_single_writes_would_give(seed: int) -> None:
    compare_random_transactions(seed)


def test_small_transactions_go_on_between_the_rows_of_a_block_and_wait_for_its_own() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        model: Changes = dict.fromkeys(ROWS, 0)
        await commit(cluster, model)
        holder, large = cluster.begin(2), cluster.begin()
        await holder.get_locked([ROWS[4]])
        changes = dict.fromkeys(ROWS[::2], 1) | {ROWS[2]: None}
        assert await change(large, changes) == [ROWS[4]]
        await holder.rollback()
        small = cluster.begin(1)
        assert await small.get_locked([ROWS[1]], wait=RowWait.NOWAIT) == [(True, value(0))]
        # A child row may refer to a row that is changed, but not to one that is deleted.
        assert await small.get_locked([ROWS[0]], wait=RowWait.NOWAIT, strength=LockStrength.KEY_SHARE) == [(True, value(0))]
        put(small, ROWS[1], 2)
        await small.commit()
        for key, strength in ((ROWS[0], LockStrength.UPDATE), (ROWS[2], LockStrength.KEY_SHARE)):
            with pytest.raises(RowLockedError):
                await cluster.begin(1).get_locked([key], wait=RowWait.NOWAIT, strength=strength)
        assert await cluster.begin(1).get_locked(ROWS[5:7], wait=RowWait.SKIP) == [(True, value(0)), (False, None)]
        assert await rows_of(cluster.begin(2)) == stored(model | {ROWS[1]: 2})
        await large.commit()
        assert await rows_of(cluster.begin(2)) == stored(model | changes | {ROWS[1]: 2})
        await check_replicas(cluster)

    on_nodes(body)


@pytest.mark.parametrize("level", list(Isolation))
def test_a_block_overwrites_no_row_that_changed_after_it_was_read(level: Isolation) -> None:
    async def body(cluster: Cluster) -> None:
        await commit(cluster, dict.fromkeys(ROWS, 0))
        large, small = cluster.begin(), cluster.begin(1)
        large.set_isolation(level)
        await rows_of(large)
        put(small, ROWS[7], 2)
        await small.commit()

        async def update() -> None:
            await change(large, dict.fromkeys(ROWS, 1))
            await large.commit()

        with pytest.raises(TransactionRetryError):
            await update()
        await large.rollback()
        assert await rows_of(cluster.begin()) == stored(dict.fromkeys(ROWS, 0) | {ROWS[7]: 2})

    on_nodes(body)


@small_pages()
def test_blocks_get_pages_and_runs() -> None:
    async def body(cluster: Cluster) -> None:
        for rest in range(3):
            await commit(cluster, dict.fromkeys(ROWS[rest::3], 1))
            await check_replicas(cluster)
            for host in cluster.hosts:
                entries = list(Blocks(host.engine).entries(ALL))
                assert {entry.format for entry in entries} == {2}
                assert any(entry.runs or entry.shifts for entry in entries)
        assert await rows_of(cluster.begin()) == stored(dict.fromkeys(ROWS, 1))

    on_nodes(body)
