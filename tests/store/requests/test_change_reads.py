"""A leaseholder returns every version that was committed within a span of time, once, wherever it is stored."""

from collections import Counter

import msgspec
import pytest
import trio

from dsdb.kv.change_requests import ChangesReply, ChangesRequest
from dsdb.kv.errors import BelowThreshold, KvError
from dsdb.kv.intent_requests import PrewriteRequest, TxnMeta
from dsdb.kv.requests import BumpReply, CollectGarbageRequest, CommitRequest, Write
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.keys import Span, point_span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import INTENT, SUFFIX_BYTES, Version, decode_version
from dsdb.store.requests import change_reads
from tests.sim.cold_reads import LOADED, ColdReads
from tests.sim.rare_events import Hooks
from tests.store.maintenance.folded_table import CONFIG, RESTED_S
from tests.store.requests.twin_tables import FOLDED, PLAIN, RANGES, ROWS, Twins, history, key, row, write_over
from tests.store.store_cluster import Cluster, simulate

SMALL = msgspec.structs.replace(CONFIG, scan_rows_max=3, scan_read_bytes_max=150)
"""Replies are short, so that most end within the versions of a key."""
Found = list[tuple[bytes, Timestamp, bytes | None]]


async def changes(twins: Twins, table: int, span: Span, after: Timestamp, until: Timestamp, *, with_base: bool) -> Found:
    """Read all pieces."""
    found: Found = []
    request = ChangesRequest(RANGES[table], span, after, until, with_base=with_base)
    while True:
        reply = await twins.store.serve(request)
        assert isinstance(reply, ChangesReply)
        # A reply may exceed the limit by the earlier values.
        assert len(reply.keys) <= 2 * 3 + 1
        found += zip(reply.keys, reply.timestamps, reply.values)
        if reply.resume is None:
            return found
        assert (reply.resume.start, -(reply.below or 0)) > (request.span.start, -(request.below or 1 << 64))
        request = msgspec.structs.replace(request, span=reply.resume, below=reply.below)


def versions_of(twins: Twins, span: Span) -> dict[bytes, list[Version]]:
    """Return the stored versions of each key, the newest first."""
    found: dict[bytes, list[Version]] = {}
    engine = next(iter(twins.cluster.engines.values()))
    for keys, stored in plain_entries(Blocks(engine), span, chunk_rows=100):
        for engine_key, entry in zip(keys, stored):
            if entry[:1] != INTENT:
                found.setdefault(engine_key[:-SUFFIX_BYTES], []).append(decode_version(engine_key, entry))
    return found


def expected(versions: dict[bytes, list[Version]], span: Span, after: Timestamp, until: Timestamp, *, with_base: bool) -> Found:
    found: Found = []
    for each, history_of_key in versions.items():
        is_within = span.contains(each)
        changed = [(each, version.ts, version.value) for version in history_of_key if is_within and after < version.ts <= until]
        base = next((version.value for version in history_of_key if version.ts <= after), None)
        found += changed
        if with_base and changed and base is not None:
            found.append((each, after, base))
    return found


def test_every_version_comes_once() -> None:
    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        for number in range(12):
            await twins.commit([(7, number)])
        await write_over(twins)
        versions = {table: versions_of(twins, twins.span(table, 0, ROWS + 13)) for table in RANGES}
        seen = 0
        for _ in range(40):
            after, until = sorted([twins.some_ts(), twins.some_ts()])
            first, end = sorted(twins.chance.sample(range(ROWS + 13), 2))
            with_base = twins.chance.random() < 0.5
            if after == until:
                continue
            for table in (FOLDED, PLAIN):
                span = twins.span(table, first, end)
                found = await changes(twins, table, span, after, until, with_base=with_base)
                assert found == expected(versions[table], span, after, until, with_base=with_base)
                seen += len(found)
        assert seen > 500

    simulate(1, run, config=SMALL)


def test_no_later_commit_lies_within_the_time_that_was_read() -> None:
    """An open transaction had an intent there.  It commits above."""

    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        meta = TxnMeta(cluster.new_attempt(), key(FOLDED, 5), twins.now())
        await twins.store.serve(PrewriteRequest(RANGES[FOLDED], meta, twins.now(), (key(FOLDED, 5),), (row(1),)))
        until = twins.now()
        span = twins.span(FOLDED, 0, ROWS)
        found = await changes(twins, FOLDED, span, twins.moments[0], until, with_base=False)
        assert found == expected(versions_of(twins, span), span, twins.moments[0], until, with_base=False)
        write = Write(key(FOLDED, 6), row(1))
        late = CommitRequest(RANGES[FOLDED], cluster.new_attempt(), twins.now(), Timestamp(until - 1), (write,), has_other_reads=True)
        assert isinstance(await twins.store.serve(late), BumpReply)
        assert await changes(twins, FOLDED, span, twins.moments[0], until, with_base=False) == found

    simulate(1, run, config=SMALL)


def test_collected_versions_are_an_error_not_a_gap() -> None:
    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        old, threshold = twins.moments[0], twins.moments[2]
        await twins.store.serve(CollectGarbageRequest(RANGES[FOLDED], threshold))
        await trio.sleep(RESTED_S)
        span, now = twins.span(FOLDED, 0, ROWS), twins.now()
        with pytest.raises(KvError) as error:
            await changes(twins, FOLDED, span, old, now, with_base=False)
        assert error.value.detail == BelowThreshold(threshold)
        assert len(await changes(twins, FOLDED, span, threshold, now, with_base=True)) > 0

    simulate(1, run, config=SMALL)


def test_the_newest_version_of_a_row_outlasts_garbage_collection() -> None:
    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        for table in (FOLDED, PLAIN):
            versions = versions_of(twins, twins.span(table, 0, ROWS))
            await twins.store.serve(CollectGarbageRequest(RANGES[table], twins.moments[2]))
            await trio.sleep(RESTED_S)
            rows = {each: found[0].ts for each, found in versions.items() if found[0].value is not None}
            assert min(rows.values()) <= twins.moments[2]
            for each, ts in rows.items():
                reply = await twins.store.serve(ChangesRequest(RANGES[table], point_span(each), Timestamp(0), twins.now(), only_first=True))
                assert isinstance(reply, ChangesReply)
                assert reply.timestamps == (ts,)

    simulate(1, run, config=SMALL)


def test_a_busy_node_answers_in_small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each pause takes as long as other tasks need.  The time limit of a reply then decides how much it has."""
    monkeypatch.setattr(change_reads, "PIECE_S", -1.0)

    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        span, after, until = twins.span(FOLDED, 0, ROWS), twins.moments[0], twins.now()
        for with_base in (False, True):
            found = await changes(twins, FOLDED, span, after, until, with_base=with_base)
            assert found == expected(versions_of(twins, span), span, after, until, with_base=with_base)

    simulate(1, run, config=CONFIG)


def test_a_slow_disk_repeats_and_loses_no_version() -> None:
    hooks = Hooks(events := Counter[str]())

    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        span, after, until = twins.span(FOLDED, 0, ROWS), twins.moments[0], twins.now()
        ColdReads(hooks, events, 1).load_s = (0.001,)
        await trio.sleep(1)
        reply = await twins.store.serve(ChangesRequest(RANGES[FOLDED], span, after, until, with_base=True))
        assert isinstance(reply, ChangesReply)
        assert [*zip(reply.keys, reply.timestamps, reply.values)] == expected(versions_of(twins, span), span, after, until, with_base=True)
        assert events[LOADED] > 3

    try:
        simulate(1, run, config=CONFIG)
    finally:
        hooks.undo()


def test_a_busy_node_repeats_no_version_of_a_key_whose_versions_fill_several_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run(cluster: Cluster) -> None:
        twins = await history(cluster)
        after, span = twins.now(), point_span(key(PLAIN, 7))
        written = [await cluster.put(span.start, bytes(400_000)) for _ in range(16)][::-1]
        reply = await twins.store.serve(request := ChangesRequest(RANGES[PLAIN], span, after, twins.now()))
        assert isinstance(reply, ChangesReply)
        found = list(reply.timestamps)
        while reply.resume is not None:
            # The node is busy only for the second reply.
            monkeypatch.setattr(change_reads, "PIECE_S", -1.0 if request.below is None else 1.0)
            reply = await twins.store.serve(request := msgspec.structs.replace(request, span=reply.resume, below=reply.below))
            assert isinstance(reply, ChangesReply)
            found += reply.timestamps
        assert found == written

    simulate(1, run, config=CONFIG)
