"""What a store does in slices, or forgets at a limit, gives the same answers."""

import pytest

from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import DescribeRequest, ReadRequest, ScanRequest
from dsdb.storage.errors import CorruptionError, DiskFullError
from dsdb.storage.keys import Span, point_span
from dsdb.store import StoreConfig
from dsdb.store.evaluation import latched_reads
from dsdb.store.maintenance import range_checksum
from dsdb.store.maintenance.range_checksum import checksum, read_through
from dsdb.store.requests import intent_request_server
from dsdb.store.state.stored_state import ReplicaKeys
from tests.store.transactions.block_requests import FIRST, laid
from tests.store.txn_desk import BORDER, LEFT, A, B, C, TxnDesk, on_two_ranges

ROWS = {A: b"1", B: b"22", C: b"333"}


def test_slices_of_any_size_give_the_same_intents_and_checksum(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(desk: TxnDesk) -> None:
        monkeypatch.setattr(intent_request_server, "SLICE_BYTES", 3)
        await desk.prewrite(desk.meta(), desk.now(), ROWS)
        assert {key: desk.intent(key).value for key in ROWS} == ROWS
        snapshot = desk.cluster.engines[1].snapshot()
        whole = checksum(snapshot, ReplicaKeys(LEFT))
        monkeypatch.setattr(range_checksum, "SLICE_BYTES", 100)
        assert checksum(snapshot, ReplicaKeys(LEFT)) == whole
        with pytest.raises(CorruptionError, match="has no replicated state"):
            checksum(snapshot, ReplicaKeys(RangeId(9)))
        snapshot.release()

    on_two_ranges(body)


def test_a_block_intent_is_read_through_and_stops_latched_reads() -> None:
    async def body(desk: TxnDesk) -> None:
        def slices() -> int:
            with store._context.snapshot() as snapshot:
                return len(list(read_through(snapshot, ReplicaKeys(LEFT))))

        store = await desk.store()
        before = slices()
        await laid(desk)
        assert slices() > before
        assert store.local_reads.read_latched([FIRST], desk.now()) is None

    on_two_ranges(body)


def test_reads_that_are_too_large_for_a_latch_take_a_timestamp(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        for key, value in ROWS.items():
            await desk.write(key, value)
        monkeypatch.setattr(latched_reads, "ROWS_MAX", 1)
        whole = ScanRequest(LEFT, Span(A, BORDER), None, 10, 1_000, known_ts=desk.now())
        single = ScanRequest(LEFT, point_span(A), None, 10, 1_000, more=((point_span(B), 10, False),), known_ts=desk.now())
        replies = [await store.serve(request) for request in (whole, single)]
        assert [(reply.keys, reply.valid_to) for reply in replies] == [(tuple(ROWS), 0), ((A,), 0)]
        first = store.speculative_reads.scan(Span(A, BORDER), 2, False)
        assert (first.keys, first.resume.contains(C)) == ((A, B), True)

    on_two_ranges(body)


def test_old_outcomes_are_dropped_at_their_limit() -> None:
    async def body(desk: TxnDesk) -> None:
        for number in range(30):
            await desk.write(A, b"%d" % number)
        store = await desk.store()
        assert len(store._replicas[LEFT].machine.outcomes) < 15
        assert (await store.serve(ReadRequest(LEFT, (A,), None))).values == (b"29",)

    on_two_ranges(body, config=StoreConfig(outcomes_max=4))


def test_a_store_with_a_full_disk_vouches_for_no_durable_state() -> None:
    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        await store.serve(request := DescribeRequest(LEFT, needs_sync=True))
        store.disk_health.refuse(DiskFullError("no space"))
        with pytest.raises(KvError) as caught:
            await store.serve(request)
        assert isinstance(caught.value.detail, Unavailable)

    on_two_ranges(body)


def test_a_small_range_is_not_examined_for_old_versions() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(A, b"x" * 5_000)
        versions = (await desk.store()).old_versions
        assert (versions.row_kilobytes(LEFT), await versions.bounds_beside_data(LEFT, [point_span(B)])) == (1, [])

    on_two_ranges(body)
