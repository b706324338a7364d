"""Written histories of block intents and filtered reads that random runs hardly reach; see `tests/model/scenarios.py`."""

from collections.abc import Iterable

from tests.model.anyone import Attempt
from tests.model.block_intents import BlockRequest
from tests.model.leaseholder import Range
from tests.model.levels import READ_COMMITTED, MixedGateway
from tests.model.profiles import Profile
from tests.model.scenarios import Stage, T, U, W
from tests.model.state import NOTHING, WAIT, AttemptId, Intent


def block(attempt: AttemptId, keys: str, seq: int, ts: int = 11, since: int | None = None) -> BlockRequest:
    return BlockRequest(Intent(attempt, ts, NOTHING, "a", 11, block=seq), keys, {k: ((attempt, k, seq), seq) for k in keys}, since=since)


def write(stage: Stage, request: BlockRequest) -> tuple:
    return stage.run(MixedGateway(stage.world).ask(request.span[0], Range.write_block, request))


def block_below_a_version(off: Iterable[str]) -> str | None:
    """U inserts a at 15, without reading it.  T's block at 11 would put a row under that insert."""
    stage = Stage(off, "ab")
    stage.do("a", Range.prewrite, U, "a", "ua", 15, "a", 15, 1, 0, None, True)
    stage.do("a", Range.resolve, U, "a", 15)
    return "order" if write(stage, block(T, "a", 1))[1] <= 15 else None


def resolved_behind_a_lookup(off: Iterable[str]) -> str | None:
    """T has read b at 11 below SERIALIZABLE.  U's block of a and b is resolved by way of a, while T's block looks up b."""
    stage, request = Stage(off, "abc"), block(T, "bc", 1, since=11)
    write(stage, block(U, "ab", 1, ts=15))
    assert stage.world.at["b"].write_block(request) is WAIT
    stage.do("a", Range.resolve, U, "a", 15)
    return "update" if "b" in write(stage, request)[2] else None


def copy_of_an_earlier_block(off: Iterable[str]) -> str | None:
    """T's second block replaces b.  T commits, and a copy of its first block arrives when only that is resolved."""
    stage = Stage(off, "ab")
    write(stage, first := block(T, "ab", 1))
    write(stage, block(T, "b", 2))
    stage.do("a", Range.resolve, T, "a", 11)
    write(stage, first)
    stage.do("b", Range.resolve, T, "b", 11)
    return None if stage.versions("b") else "lost"


def rolled_back_block(off: Iterable[str], is_left_out: bool, is_resolved: bool) -> str | None:
    stage = Stage(off, "ab")
    if is_left_out:
        stage.do("b", Range.prewrite, U, "b", "ub", 10, "b", 10, 1)
    write(stage, request := block(T, "b", 1))
    stage.do("b", Range.roll_back_block, T, 1, "b")
    stage.do("b", Range.resolve, U, "b", None)
    if is_resolved:
        stage.do("b", Range.resolve, T, "b", 11)
    write(stage, request)
    stage.do("b", Range.resolve, T, "b", 11)
    return "zombie" if stage.versions("b") else None


def copy_of_a_rolled_back_block(off: Iterable[str]) -> str | None:
    """T rolls back a block, whose row may have been left out, and commits.  A copy arrives before or after the block is resolved."""
    return rolled_back_block(off, False, False) or rolled_back_block(off, True, False) or rolled_back_block(off, False, True)


def check_outlasts_a_block(off: Iterable[str]) -> str | None:
    """Under READ COMMITTED, T checks b, writes it in a block, and rolls that back.  U writes b, and T's next statement writes a."""
    stage, attempt = Stage(off, "ab"), Attempt(T, None)
    world, gateway = stage.world, MixedGateway(stage.world)
    world.profile, world.chance, attempt.level = Profile(levels=True, blocks=True), lambda p: p > 0.5, READ_COMMITTED
    stage.run(gateway.begin_statement(attempt))
    assert stage.run(gateway.statement(attempt, [("c", "b"), ("p", ""), ("w", "b"), ("f", ""), ("b", ""), ("f", "")]))
    assert stage.do("b", Range.commit_one, U, 11, {}, {"b": "ub"}, {}, 11, world.issue(), True)[0] == "committed"
    stage.run(gateway.begin_statement(attempt))
    return "order" if stage.run(gateway.execute(attempt, [("w", "a")])) else None


def filtered_row_is_deleted(off: Iterable[str]) -> str | None:
    """T's scan finds that a passes its filter.  U deletes it, and T refreshes."""
    stage, attempt = Stage(off, "ab"), Attempt(T, None)
    gateway, attempt.read_ts = MixedGateway(stage.world), 11
    stage.do("a", Range.commit_one, W, 10, {}, {"a": (W, "a", 1)}, {}, 10, 10, True)
    assert stage.run(gateway.query(attempt, "q", "ab"))
    stage.do("a", Range.commit_one, U, 13, {}, {"a": None}, {}, 13, 13, True)
    return "order" if stage.run(gateway.refresh(attempt, 20)) else None
