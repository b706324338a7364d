"""Support between two stores with unrelated clocks: a store stops relying on a promise before the promise ends."""

import random

import pytest
from msgspec.structs import replace

from dsdb.kv.ids import StoreId
from dsdb.store.shared.liveness import Liveness
from dsdb.store.shared.messages import SupportGrant

A, B = StoreId(1), StoreId(2)


def make(now: float, incarnation: int = 7) -> Liveness:
    return Liveness(now=now, incarnation=incarnation, duration_s=0.8, drift_max=0.01)


@pytest.mark.parametrize("seed", range(20))
def test_the_supported_never_counts_on_a_promise_that_has_lapsed(seed: int) -> None:
    """B6: the end of a lease moves backwards, so two stores hold the lease."""
    chance = random.Random(seed)
    rates = {A: 1 + chance.uniform(-0.005, 0.005), B: 1 + chance.uniform(-0.005, 0.005)}
    offsets = {A: chance.uniform(0, 1e6), B: chance.uniform(0, 1e6)}

    def clock(store: StoreId, time: float) -> float:
        return offsets[store] + rates[store] * time

    supported, supporter = make(clock(A, 0)), make(clock(B, 0))
    grants: list[tuple[float, SupportGrant]] = []
    time, period, counted = 0.0, 0, 0
    for _ in range(300):
        time += chance.uniform(0, 0.3)
        supporter.lapsed(clock(B, time))
        action = chance.random()
        if action < 0.5:
            request = supported.request(clock(A, time))
            if chance.random() < 0.8:
                # Delay the request.
                time += chance.uniform(0, 0.5)
                supporter.lapsed(clock(B, time))
                period += 1
                grant, _ = supporter.take_request(A, request, clock(B, time), period)
                grants.append((time, grant))
        elif grants:
            supported.take_grant(B, grants.pop(chance.randrange(len(grants)))[1])
        if supported.supported_until(B) > clock(A, time):
            counted += 1
            supporter.lapsed(clock(B, time))
            assert supporter.promises(A)
    assert counted > 10


def test_a_promise_after_a_lapse_is_a_new_period() -> None:
    supported, supporter = make(0.0), make(100.0)
    grant, is_new = supporter.take_request(A, supported.request(0.0), 100.0, 11)
    assert is_new
    assert supported.take_grant(B, grant)
    grant, is_new = supporter.take_request(A, supported.request(0.5), 100.5, 12)
    assert not is_new
    assert not supported.take_grant(B, grant)
    assert supporter.lapsed(101.2) == []
    assert supporter.lapsed(101.31) == [A]
    grant, is_new = supporter.take_request(A, supported.request(1.4), 101.4, 13)
    assert is_new
    assert supported.take_grant(B, grant)
    assert supported.supported_until(B) == pytest.approx(1.4 + 0.8 * 0.99)


def test_a_grant_to_an_earlier_life_does_not_count() -> None:
    before, after, supporter = make(0.0, 1), make(0.0, 2), make(0.0, 3)
    grant, _ = supporter.take_request(A, before.request(500.0), 0.0, 1)
    assert not after.take_grant(B, grant)
    assert after.supported_until(B) == 0.0


def test_a_store_votes_for_nobody_until_old_promises_are_over() -> None:
    store = make(50.0)
    assert store.is_barred(50.8)
    assert not store.is_barred(50.0 + 0.8 * 1.02 + 0.001)


def test_the_round_trip_time_ignores_late_grants_and_follows_the_link() -> None:
    supported, supporter, now = make(0.0), make(0.0), 0.0

    def exchange(took_s: float, held_s: float | None = 0.0) -> float:
        nonlocal now
        grant = replace(supporter.take_request(A, supported.request(now), now, 1)[0], held_s=held_s)
        now += took_s
        supported.time_grant(B, grant, now)
        supported.take_grant(B, grant)
        return round(supported.round_trip_s(now), 3)

    assert exchange(0.15, held_s=None) == 0.0, "a released node does not say how long it has held a grant"
    assert [exchange(0.002), exchange(0.3)] == [0.002, 0.002]
    assert [exchange(0.13, held_s=0.1) for _ in range(20)][-1] == 0.03
    assert supported.round_trip_s(now + 1.0) == 0.0, "a store that is gone does not count"
