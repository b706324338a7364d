"""EXCLUDE constraints beside writers on other nodes: who waits, who fails, and with which error (rule 56)."""

import logging
from collections import Counter
from itertools import count

import pytest
import trio

from dsdb.sql.execute.writes.exclusions import FEW_ROWS_MAX
from tests.sim.features import exclusion_sim
from tests.sim.slow_cluster import SlowCluster, on_cluster, outcome

TABLE = "CREATE TABLE {} (room int, during tsrange, EXCLUDE USING gist (room WITH =, during WITH &&) {})"
OPEN_S = 1.0
"""How long the first transaction stays open after the second has begun its write, in simulated time."""


def booking(room: int, since: str, until: str, table: str = "b") -> str:
    return f"INSERT INTO {table} VALUES ({room}, '[2030-01-01 {since}, 2030-01-01 {until})')"


def replays(cluster: SlowCluster) -> int:
    """Count the conflicts that clients have not seen."""
    return sum(parts.services.replays.succeeded for parts in cluster.parts.values())


class Writers:
    """Two sessions on different nodes."""

    def __init__(self, cluster: SlowCluster) -> None:
        self.first, self.second, self.rooms = cluster.session(2), cluster.session(3), count(1)

    async def set_up(self, mode: str) -> None:
        await self.first.execute(TABLE.format("b", ""), TABLE.format("d", "INITIALLY DEFERRED"), "CREATE TABLE other ()")
        for session in (self.first, self.second):
            await session.execute(f"SET isolation_mode = '{mode}'")

    async def race(self, level: str, first: str, second: str, end: str = "COMMIT") -> tuple[bool, str, str]:
        """Run a statement while the transaction of another is open.  Return whether it has waited, and both outcomes."""
        found: list[str] = []

        async def write() -> None:
            found.append(await outcome(self.second, second))

        # Both have their snapshots before the first write.
        for session in (self.first, self.second):
            await session.execute(f"BEGIN ISOLATION LEVEL {level}", "SELECT * FROM other")
        await self.first.execute(first)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            await trio.sleep(OPEN_S)
            has_waited, ending = not found, await outcome(self.first, end)
        return has_waited, ending, await outcome(self.second, "COMMIT") if found == ["ok"] else found[0]


def test_in_postgres_mode_only_writers_of_conflicting_rows_wait() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        writers = Writers(cluster)
        await writers.set_up("postgres")
        for level in ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"):
            for since, until, suffix, end, expected in (
                ("10:59:59.999999", "12:00", "", "COMMIT", (True, "ok", "23P01")),
                ("10:20", "10:21", "", "ROLLBACK", (True, "ok", "ok")),
                ("09:00", "12:00", " ON CONFLICT DO NOTHING", "COMMIT", (True, "ok", "ok")),
                ("11:00", "12:00", "", "COMMIT", (False, "ok", "ok")),
                ("09:59", "10:00", "", "COMMIT", (False, "ok", "ok")),
            ):
                room = next(writers.rooms)
                found = await writers.race(level, booking(room, "10:00", "11:00"), booking(room, since, until) + suffix, end)
                assert found == expected, (level, since)
        assert not replays(cluster)

    on_cluster(scenario)


def test_a_writer_waits_for_a_deletion_and_for_many_rows() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        writers, level = Writers(cluster), "READ COMMITTED"
        await writers.set_up("postgres")
        await writers.first.execute(booking(1, "10:00", "11:00"))
        for end, expected in (("ROLLBACK", "23P01"), ("COMMIT", "ok")):
            assert await writers.race(level, "DELETE FROM b", booking(1, "10:30", "12:00"), end) == (True, "ok", expected)
        second = "timestamp '2030-01-01' + n * interval '1 s'"
        many = f"INSERT INTO b SELECT 2, tsrange({second}, {second}, '[]') FROM generate_series(0, {FEW_ROWS_MAX}) n"
        assert await writers.race(level, many, booking(2, "00:01", "00:02")) == (True, "ok", "23P01")
        # A deferred constraint lets both write, and refuses the later commit.
        assert await writers.race(level, booking(1, "10:00", "11:00", "d"), booking(1, "10:30", "12:00", "d")) == (False, "ok", "23P01")

    on_cluster(scenario)


def test_in_strict_mode_the_later_commit_fails_only_if_its_rows_conflict() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        writers = Writers(cluster)
        await writers.set_up("strict")
        assert await writers.race("SERIALIZABLE", booking(1, "10:00", "11:00"), booking(1, "11:00", "12:00")) == (False, "ok", "ok")
        assert not replays(cluster)
        assert await writers.race("SERIALIZABLE", booking(2, "10:00", "11:00"), booking(2, "10:30", "10:31")) == (False, "ok", "40001")

    on_cluster(scenario)


@pytest.mark.long
def test_no_bookings_overlap_under_faults(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    for seed in range(1, 10):
        exclusion_sim.simulate(seed, events)
        if min(events["bookings committed"], events["bookings refused"]) >= 20 and events["constraints added"]:
            return
    raise AssertionError(f"seen too seldom: {events}")
