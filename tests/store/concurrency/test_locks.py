"""Compares the lock table with a simple model, and checks that random transactions always end."""

import random
from itertools import permutations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import LockMode, LockWait
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.lock_table import ClaimState, LockClaim, LockTable
from dsdb.store.concurrency.wait_graph import Blockers, WaitState, victims
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix

KEYS = [b"%d" % number for number in range(6)]
SILENCE_S = 5.0


def attempt(number: int) -> AttemptId:
    return AttemptId(b"%016d" % number)


def table(locks_max: int = 1000) -> LockTable:
    return LockTable(silence_max_s=SILENCE_S, locks_max=locks_max)


def ask(
    locks: LockTable,
    number: int,
    *keys: bytes,
    wait: LockWait = LockWait.WAIT,
    start: int | None = None,
    mode: LockMode = LockMode.UPDATE,
    savepoint: int = 0,
    now: float = 0,
) -> LockClaim:
    began = Timestamp(number if start is None else start)
    return locks.claim(LockClaim(attempt(number), began, keys, [mode] * len(keys), wait, savepoint=savepoint), now)


def holders(locks: LockTable) -> dict[bytes, int]:
    return {entry.key: int(entry.attempt) for entry in locks.entries()}


def test_a_key_goes_from_one_to_the_next_in_the_order_in_which_transactions_began() -> None:
    locks = table()
    first, third, second = ask(locks, 1, b"a"), ask(locks, 3, b"a"), ask(locks, 2, b"a")
    assert first.state is ClaimState.GRANTED
    assert (second.state, third.state, locks.waiting) == (ClaimState.WAITING, ClaimState.WAITING, 2)
    heard: list[int] = []
    second.on_change, third.on_change = (lambda: heard.append(2)), (lambda: heard.append(3))
    assert locks.entries()[0].waiters == 2
    locks.release(attempt(1), 0)
    assert heard == [2]
    locks.release(attempt(2), 0)
    assert heard == [2, 3]
    assert third.locked == [True]
    locks.release(attempt(3), 0)
    assert (len(locks), locks.waiting) == (0, 0)


def test_nowait_is_refused_with_the_key_and_keeps_nothing() -> None:
    locks = table()
    ask(locks, 1, b"b")
    refused = ask(locks, 2, b"a", b"b", wait=LockWait.NOWAIT)
    assert (refused.state, refused.key) == (ClaimState.REFUSED, b"b")
    assert holders(locks) == {b"b": 1}


def test_skip_leaves_out_what_others_hold() -> None:
    locks = table()
    ask(locks, 1, b"b")
    skipped = ask(locks, 2, b"a", b"b", b"c", wait=LockWait.SKIP)
    assert (skipped.state, skipped.locked) == (ClaimState.GRANTED, [True, False, True])
    assert holders(locks) == {b"a": 2, b"b": 1, b"c": 2}


CONFLICTS = {"KEY_SHARE": "...#", "SHARE": "..##", "NO_KEY_UPDATE": ".###", "UPDATE": "####"}
"""PostgreSQL's table of conflicting row locks."""


@pytest.mark.parametrize("held", list(LockMode))
def test_modes_conflict_as_in_postgresql_and_writes_as_their_modes(held: LockMode) -> None:
    locks = table()
    ask(locks, 1, b"a", mode=held)
    found = ""
    for mode in LockMode:
        found += "#" if ask(locks, 2, b"a", mode=mode, wait=LockWait.NOWAIT).state is ClaimState.REFUSED else "."
        locks.release(attempt(2), 0)
    assert found == CONFLICTS[held.name]
    assert "".join("#" if locks.locked_keys(attempt(2), [b"a"], [value]) else "." for value in (b"put", None)) == found[2:]
    assert locks.locked_keys(attempt(1), [b"a"], [None]) == []


def test_later_sharers_wait_behind_a_writer_and_then_go_together() -> None:
    locks = table()
    ask(locks, 1, b"a", mode=LockMode.SHARE)
    writer = ask(locks, 2, b"a", mode=LockMode.NO_KEY_UPDATE)
    sharers = [ask(locks, number, b"a", mode=LockMode.SHARE) for number in (3, 4)]
    assert locks.blockers(sharers[1]) == Blockers((attempt(2),), is_soft=True)
    assert ask(locks, 5, b"a", mode=LockMode.KEY_SHARE).state is ClaimState.GRANTED, "it conflicts with no one"
    locks.release(attempt(1), 0)
    assert (writer.state, locks.blockers(sharers[0])) == (ClaimState.GRANTED, Blockers((attempt(2),)))
    locks.release(attempt(2), 0)
    assert [each.state for each in sharers] == [ClaimState.GRANTED] * 2


def test_a_holder_strengthens_its_lock_ahead_of_the_queue_and_a_savepoint_takes_that_back() -> None:
    locks = table()
    ask(locks, 2, b"a", mode=LockMode.SHARE)
    older = ask(locks, 1, b"a")
    assert ask(locks, 2, b"a", b"b", savepoint=7).state is ClaimState.GRANTED
    ask(locks, 2, b"c", savepoint=9)
    locks.release_after(attempt(2), 9, 0)
    assert [(entry.key, entry.mode) for entry in locks.entries()] == [(b"a", LockMode.UPDATE), (b"b", LockMode.UPDATE)]
    locks.release_after(attempt(2), 7, 0)
    assert [(entry.key, entry.mode) for entry in locks.entries()] == [(b"a", LockMode.SHARE)]
    assert older.state is ClaimState.WAITING


def test_a_silent_holder_loses_its_locks_to_the_first_in_the_queue() -> None:
    locks = table()
    ask(locks, 1, b"a", b"b")
    waiting, later = ask(locks, 2, b"a", now=1), ask(locks, 3, b"a", now=1)
    locks.expire(b"a", SILENCE_S - 0.1)
    assert waiting.state is ClaimState.WAITING
    locks.heartbeat(attempt(1), SILENCE_S - 0.1)
    locks.expire(b"a", SILENCE_S)
    assert waiting.state is ClaimState.WAITING, "it was heard of meanwhile"
    locks.expire(b"a", 2 * SILENCE_S)
    assert (waiting.state, later.state, locks.abandoned) == (ClaimState.GRANTED, ClaimState.WAITING, 2)
    assert ask(locks, 4, b"b", wait=LockWait.NOWAIT, now=2 * SILENCE_S).state is ClaimState.GRANTED


def test_the_silence_of_a_waiter_goes_on_when_it_gets_the_lock() -> None:
    locks = table()
    for number in (1, 2, 3):
        ask(locks, number, b"a")
    locks.heartbeat(attempt(3), 1)
    locks.release(attempt(1), 2)
    assert locks.expires_at(b"a") == SILENCE_S
    locks.expire(b"a", SILENCE_S)
    assert locks.expires_at(b"a") == 1 + SILENCE_S


def test_the_silence_of_a_holder_goes_on_at_the_next_leaseholder() -> None:
    first, second = table(), table()
    ask(first, 1, b"a")
    second.take_over(first.passed_on(b"", (), SILENCE_S - 1), 100)
    assert ask(second, 2, b"a", wait=LockWait.NOWAIT, now=100.9).state is ClaimState.REFUSED
    assert ask(second, 2, b"a", wait=LockWait.NOWAIT, now=101).state is ClaimState.GRANTED


def test_a_holder_whose_gateway_has_restarted_loses_its_locks_at_once() -> None:
    locks = LockTable(silence_max_s=SILENCE_S, locks_max=10, is_orphaned=lambda each: each == attempt(1))
    ask(locks, 1, b"a")
    ask(locks, 2, b"b")
    assert ask(locks, 3, b"a", b"b", wait=LockWait.SKIP).locked == [True, False]


def test_a_newcomer_does_not_pass_the_queue_of_a_silent_holder() -> None:
    locks = table()
    ask(locks, 1, b"a")
    waiting = ask(locks, 2, b"a", now=1)
    assert ask(locks, 3, b"a", wait=LockWait.NOWAIT, now=9).state is ClaimState.REFUSED
    assert waiting.state is ClaimState.GRANTED


def test_what_a_silent_holder_has_is_forgotten_when_others_lock_other_keys() -> None:
    locks = table()
    ask(locks, 1, b"a", b"b")
    ask(locks, 2, b"c", now=SILENCE_S - 1)
    ask(locks, 3, b"d", now=SILENCE_S)
    assert holders(locks) == {b"c": 2, b"d": 3}


def test_a_full_table_drops_the_first_locks_of_the_largest_holder_that_nobody_waits_for() -> None:
    locks = table(locks_max=4)
    ask(locks, 1, b"a")
    ask(locks, 2, b"b", b"c", b"d")
    waiting = ask(locks, 3, b"b")
    ask(locks, 4, b"e")
    assert (holders(locks), locks.dropped) == ({b"a": 1, b"b": 2, b"d": 2, b"e": 4}, 1)
    assert waiting.state is ClaimState.WAITING


def test_nothing_is_left_when_the_lease_ends() -> None:
    locks = table()
    ask(locks, 1, b"a")
    waiting = ask(locks, 2, b"a")
    locks.clear()
    assert (waiting.state, len(locks), locks.waiting) == (ClaimState.DROPPED, 0, 0)
    locks.withdraw(waiting, 0)
    assert ask(locks, 3, b"a").state is ClaimState.GRANTED


def test_a_split_takes_the_right_side_away() -> None:
    locks = table()
    ask(locks, 1, b"a", b"c")
    left, right, both = ask(locks, 2, b"a"), ask(locks, 3, b"c"), ask(locks, 4, b"a", b"c")
    locks.clip(b"b", 0)
    assert [one.state for one in (left, right, both)] == [ClaimState.WAITING, ClaimState.DROPPED, ClaimState.DROPPED]
    assert holders(locks) == {b"a": 1}


def test_a_withdrawn_ask_gives_back_what_it_took_on_the_way() -> None:
    locks = table()
    ask(locks, 1, b"b")
    ask(locks, 2, b"a0")
    waiting = ask(locks, 2, b"a", b"b")
    locks.withdraw(waiting, 0)
    assert holders(locks) == {b"a0": 2, b"b": 1}
    assert locks.waiting == 0


requests = st.tuples(st.lists(st.sampled_from(KEYS[:4]), min_size=1, max_size=3, unique=True).map(sorted), st.sampled_from(LockMode))


@settings(max_examples=80, deadline=None)
@given(st.lists(st.lists(requests, min_size=1, max_size=4), max_size=9), st.integers(0, 2**32))
def test_random_transactions_all_end_if_victims_do(programs: list[list[tuple[list[bytes], LockMode]]], seed: int) -> None:
    locks, chance = table(), random.Random(seed)
    left = {number: list(program) for number, program in enumerate(programs, 1)}
    claims: dict[int, LockClaim] = {}
    while left:
        waiting = {number: claim for number, claim in claims.items() if claim.state is ClaimState.WAITING}
        waits = [WaitState(number, claim.attempt, claim.rank[0], *locks.blockers(claim), "") for number, claim in waiting.items()]
        assert locks.waiting == len(waits)
        assert all(wait.blockers for wait in waits), "a claim waits for no one"
        for one, other in permutations(locks.entries(), 2):
            assert one.key != other.key or CONFLICTS[one.mode.name][other.mode] == "."
        chosen = victims(waits)
        if chosen and chosen[0].is_soft:
            locks.let_pass(waiting[chosen[0].number], 0)
            continue
        number = chosen[0].number if chosen else chance.choice([number for number in left if number not in waiting])
        if chosen or not left[number]:
            assert not chosen or number != min(left), "the oldest is never a victim"
            locks.release(attempt(number), 0)
            del left[number]
        else:
            keys, mode = left[number].pop()
            claims[number] = ask(locks, number, *keys, mode=mode)
    assert (len(locks), locks.waiting) == (0, 0)


@settings(max_examples=60, deadline=None)
@given(st.data())
def test_the_table_does_what_a_plain_model_does(data: st.DataObject) -> None:
    """With one key in each request, the model is one holder and a sorted queue for each key."""
    locks = table()
    held: dict[bytes, int] = {}
    queues: dict[bytes, list[int]] = {key: [] for key in KEYS}
    asks: dict[int, LockClaim] = {}
    number = 0
    for _ in range(data.draw(st.integers(1, 30))):
        if data.draw(st.booleans()) or not asks:
            number += 1
            key, wait = data.draw(st.sampled_from(KEYS[:2])), data.draw(st.sampled_from([LockWait.WAIT, LockWait.NOWAIT, LockWait.SKIP]))
            # A retried transaction keeps its first start time.
            rank = data.draw(st.integers(0, 5)) * 1000 + number
            is_free = key not in held
            made = ask(locks, rank, key, wait=wait)
            if is_free:
                held[key] = rank
            elif wait is LockWait.WAIT:
                queues[key] = sorted([*queues[key], rank])
            expected = ClaimState.GRANTED if is_free or wait is LockWait.SKIP else ClaimState.WAITING
            assert made.state is (ClaimState.REFUSED if expected is ClaimState.WAITING and wait is LockWait.NOWAIT else expected)
            asks[rank] = made
        else:
            rank = data.draw(st.sampled_from(sorted(asks)))
            del asks[rank]
            locks.release(AttemptId(b"%016d" % rank), 0)
            for key in KEYS:
                queues[key] = [other for other in queues[key] if other != rank]
                if held.get(key) == rank:
                    del held[key]
                    if queues[key]:
                        held[key] = queues[key].pop(0)
        assert holders(locks) == held
        assert locks.waiting == sum(map(len, queues.values()))


def test_nobody_starves_among_ever_new_transactions() -> None:
    locks = table()
    ask(locks, 100, b"a")
    old = ask(locks, 1, b"a")
    for number in range(101, 120):
        ask(locks, number, b"a")
        locks.release(attempt(number - 1), 0)
        if old.state is ClaimState.GRANTED:
            break
    assert number == 101, "the oldest is next, however many come"


@pytest.mark.parametrize("wait", list(LockWait))
def test_asking_again_for_ones_own_key_gives_it_at_once(wait: LockWait) -> None:
    locks = table()
    ask(locks, 1, b"a")
    ask(locks, 2, b"a")
    again = ask(locks, 1, b"a", wait=wait)
    assert (again.state, again.locked, again.taken) == (ClaimState.GRANTED, [True], {})


def test_claims_that_leave_a_long_queue_do_not_check_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    table, checked = LockTable(silence_max_s=10, locks_max=10), []
    holder, *leaving, last = [table.claim(LockClaim(bytes([age]), age, [b"k"], [LockMode.UPDATE]), 0) for age in range(50)]
    conflicting = table._conflicting
    monkeypatch.setattr(table, "_conflicting", lambda *arguments: checked.append(arguments) or conflicting(*arguments))
    for each in leaving:
        table.withdraw(each, 0)
    table.release(holder.attempt, 0)
    assert (last.state, len(checked)) == (ClaimState.GRANTED, 1)


@undoes_a_fix
def test_planted_the_lock_of_a_dead_gateway_stays_while_its_lease_moves() -> None:
    plant = undo(LockTable.take_over, "now - lock.silent_s", "now")
    check_guard(plant, test_the_silence_of_a_holder_goes_on_at_the_next_leaseholder)


@undoes_a_fix
def test_planted_others_wait_for_a_gateway_that_has_restarted() -> None:
    plant = undo(LockTable._take_from_silent, " or self._is_orphaned(attempt)", "")
    check_guard(plant, test_a_holder_whose_gateway_has_restarted_loses_its_locks_at_once)
