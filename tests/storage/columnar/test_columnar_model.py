"""Compares blocks, newer row versions and a transaction's own writes with a plain list of versions, after any sequence of changes."""

import random
from collections.abc import Iterator

import hypothesis.strategies as st
import pytest
from hypothesis import HealthCheck, given, settings

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.scans.changed_versions import changed_versions
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.keys import Span, point_span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import Intent, IntentsFoundError, View
from tests.seeds import seeds
from tests.storage.columnar.version_model import (
    EDGES,
    KEYS,
    KINDS,
    OTHER,
    OWN,
    SPAN,
    History,
    Question,
    World,
    ask,
    ask_for_changes,
    ask_for_versions,
    compare_key_states,
    compare_plain_lists,
    compare_reads_of_large_values,
    compare_reads_over_runs,
    measure_at_edges,
    small_limits,
)


@pytest.fixture(autouse=True, scope="module")
def few_rows() -> Iterator[None]:
    with small_limits():
        yield


keys = st.sampled_from(KEYS)
numbers = st.integers(0, 1000)
spans = st.one_of(
    st.just(SPAN),
    keys.map(point_span),
    st.tuples(st.sampled_from(EDGES), st.sampled_from(EDGES)).map(lambda edges: Span(*sorted(edges))),
)
steps = st.one_of(
    st.tuples(st.just("write"), st.lists(st.tuples(keys, numbers), min_size=1, max_size=12)),
    st.tuples(st.just("write all"), numbers),
    st.tuples(st.just("intent"), keys, st.sampled_from([OWN, OTHER]), numbers),
    st.tuples(st.just("resolve"), keys, st.booleans()),
    st.tuples(st.just("fold"), st.integers(0, 5), st.integers(1, 4), st.sampled_from([2, 3, 8]), st.sampled_from([2, 1000])),
    st.tuples(st.just("fold all"), st.sampled_from([2, 3, 8]), st.sampled_from([2, 1000])),
    st.tuples(st.just("insert"), numbers),
    st.tuples(st.just("merge runs")),
    st.tuples(st.just("row pages")),
    st.tuples(st.just("collect"), st.integers(0, 6)),
    st.tuples(st.just("cut"), st.sampled_from(EDGES)),
)


questions = st.builds(
    Question,
    span=spans,
    back=st.integers(0, 8),
    own=st.sampled_from([None, OWN, OTHER]),
    passed=st.integers(0, 40),
    reverse=st.booleans(),
    limit=st.sampled_from([None, None, 1, 3]),
    writes=st.dictionaries(keys, numbers, max_size=4),
    dictionaries=st.booleans(),
    low=st.sampled_from([None, None, -400, 0, 400]),
    chunk_rows=st.sampled_from([1, 3]),
)


model_test = settings(max_examples=14, deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large])


@model_test
@given(st.lists(steps, min_size=1, max_size=14), st.lists(questions, min_size=1, max_size=6))
def test_reads_over_blocks_agree_with_a_plain_list_of_versions(program: list[tuple], asked: list[Question]) -> None:  # type: ignore[type-arg]
    history = History(World.made(MemoryEngine(), MemoryEngine(), cache_bytes=20_000))
    for at, step in enumerate([("write all", 17), *program]):
        history.apply(step)
        maintenance.verify(history.world.blocks(), SPAN)
        ask(history, asked[at % len(asked)])
    for question in asked:
        ask(history, question)
        ask_for_changes(history, question)
        ask_for_versions(history, question)
    compare_key_states(history)
    compare_plain_lists(history)
    measure_at_edges(history)


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", seeds(quick=6, long=150))
def test_reads_over_runs_agree_with_a_plain_list_of_versions(seed: int, kind: str) -> None:
    compare_reads_over_runs(seed, kind, detaches=False)


@pytest.mark.long
@pytest.mark.parametrize("seed", seeds(quick=0, long=3))
def test_reads_of_large_values_agree_with_a_plain_list_of_versions(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    compare_reads_of_large_values(seed, monkeypatch)


@pytest.mark.long
def test_a_long_history_on_rocksdb_agrees_with_a_plain_list(tmp_path_factory: pytest.TempPathFactory) -> None:
    chance = random.Random(5)
    engine = RocksEngine.open(tmp_path_factory.mktemp("columnar") / "store", create=True)
    history = History(World.made(MemoryEngine(), engine, cache_bytes=50_000))
    for number in range(60):
        history.apply(("write all", number) if number % 7 == 0 else ("write", [(chance.choice(KEYS), number)]))
        history.apply(("fold", number % 5, 1 + number % 3, 3, 2 + number % 4))
        if number % 9 == 8:
            history.apply(("collect", 4))
            history.apply(("cut", chance.choice(EDGES)))
        ask(history, Question(SPAN, number % 7, None, 40, number % 2 == 1, None, {}, number % 3 == 0, None))
    assert maintenance.verify(history.world.blocks(), SPAN) > 3
    assert history.folds > 20
    engine.close()


def test_readers_of_changes_can_pause_after_each_block(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a large UPDATE all blocks have old versions, none of which is wanted."""
    history = History(World.made(MemoryEngine(), MemoryEngine(), cache_bytes=50_000))
    history.apply(("write all", 1))
    after = Timestamp(history.clock)
    for step in (("write all", 2), ("fold", 0, 1_000, 3, 1_000)):
        history.apply(step)
    read, history_of = [], Blocks.stored_versions
    monkeypatch.setattr(Blocks, "stored_versions", lambda blocks, entry: read.append(entry) or history_of(blocks, entry))
    counts = [len(read) for _ in changed_versions(history.world.blocks(), SPAN, after, View(Timestamp(history.clock)))]
    assert counts[-1] > 3
    assert max(later - earlier for earlier, later in zip([0, *counts], counts)) == 1


def test_an_undecided_write_stops_readers_of_changes_before_later_keys() -> None:
    """A reader that stopped in between missed the write, and so did change streams and incremental backups."""
    engine = MemoryEngine()
    batch = engine.new_batch()
    mvcc.put_intents(batch, {b"a": Intent(OTHER, b"a", Timestamp(1), Timestamp(5), 1, b"new")})
    for key in (b"a", b"b"):
        mvcc.put(batch, key, Timestamp(3), b"old")
    engine.write(batch)
    with pytest.raises(IntentsFoundError):
        next(changed_versions(Blocks(engine), Span(b"a", b"c"), Timestamp(1), View(Timestamp(9))))
