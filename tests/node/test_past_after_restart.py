"""AS OF SYSTEM TIME soon after a restart, while the oracle's timestamps still differ from the wall clock."""

from datetime import datetime
from pathlib import Path

import pytest
import trio

import dsdb
from dsdb.env import Address
from dsdb.env.clock import SystemClock
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.nodes.clients.sql_clients import Session


@pytest.mark.parametrize("down_s", [0.0, 60.0])
def test_reads_of_the_past_find_the_rows_of_that_time(down_s: float) -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        assert host.node is not None
        session = Session(host.node)
        await session.run("CREATE TABLE t (id INT PRIMARY KEY)")
        await session.run("INSERT INTO t VALUES (0)")
        await trio.sleep(3)
        hosts.kill(host)
        await trio.sleep(0.1 + down_s)
        await hosts.start(host)
        assert host.node is not None
        session = Session(host.node)
        await trio.sleep(1)
        written = []
        for number in range(1, 4):
            await session.run(f"INSERT INTO t VALUES ({number})")
            written.append(trio.current_time())
            await trio.sleep(1)
            for ago_s in (0.5, 2.5):
                then = trio.current_time() - ago_s
                expected = 1 + sum(at <= then for at in written)
                assert await session.run(f"SELECT count(*) FROM t AS OF SYSTEM TIME '-{ago_s}s'") == [(expected,)], (number, ago_s)

    simulate(body)


def test_times_of_day_keep_their_rows_through_outages_and_fail_overs() -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        await Session(first.node).run("CREATE TABLE t (id INT PRIMARY KEY)")
        nodes, times = [first], []

        async def write() -> None:
            for _ in range(2):
                await Session(nodes[-1].node).run(f"INSERT INTO t VALUES ({len(times)})")
                await trio.sleep(0.2)
                times.extend(*await Session(nodes[-1].node).run("SELECT now()::text"))
                await trio.sleep(0.2)

        for down_s in (60, 0.1):
            hosts.kill(first)
            await trio.sleep(down_s)
            await hosts.start(first)
            await write()
        # The new nodes get the earlier starts in a Raft snapshot.
        nodes += [await hosts.start(Host(f"n{at}", Address(f"10.0.0.{at}", 7432)), first) for at in (2, 3)]
        await trio.sleep(15)
        hosts.kill(first)
        await write()
        await hosts.start(first)
        await trio.sleep(8)
        for host in nodes:
            for count, time in enumerate(times, start=1):
                assert await Session(host.node).run(f"SELECT count(*) FROM t AS OF SYSTEM TIME '{time}'") == [(count,)], (host.name, time)
            # A node can learn of new timestamps through its replicas, before any oracle has answered it.
            vars(host.parts.oracle).update(_line=None, _starts=(), _known_start_ms=0)
            assert await Session(host.node).run(f"SELECT count(*) FROM t AS OF SYSTEM TIME '{times[0]}'") == [(1,)], host.name

    simulate(body)


@pytest.mark.parametrize("down_s", [0.0, 3600.0])
def test_backups_give_and_take_times_of_the_wall_clock(down_s: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    wall_ms, place = SystemClock.wall_ms, tmp_path / "backup"
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (0)")
        connection.execute(f"BACKUP INTO '{place}'")
    monkeypatch.setattr(SystemClock, "wall_ms", lambda self: wall_ms(self) + int(down_s * 1000))
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:

        def pause() -> datetime:
            return connection.execute("SELECT now() + interval '100 ms', pg_sleep(0.2)").fetchall()[0][0]

        connection.execute("INSERT INTO t VALUES (1)")
        between = pause()
        connection.execute("INSERT INTO t VALUES (2)")
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        [[_, _, _, moment, *_]] = connection.execute(f"BACKUP INTO '{place}' INCREMENTAL").fetchall()
        assert between < datetime.fromisoformat(moment) < pause()
        connection.execute("INSERT INTO t VALUES (3)")
        for time, count in [(between, 2), (moment, 3)]:
            assert connection.execute(f"SELECT count(*) FROM t AS OF SYSTEM TIME '{time}'").fetchall() == [(count,)]
            restore = f"RESTORE FROM LATEST IN '{tmp_path}' AS OF SYSTEM TIME '{time}' INTO copy{count}"
            [[_, _, _, restored, _, rows, _]] = connection.execute(restore).fetchall()
            assert (datetime.fromisoformat(restored), rows) == (datetime.fromisoformat(str(time)), count)


def test_the_time_of_a_backup_includes_the_commits_of_its_millisecond(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY)")
        stopped_ms = SystemClock().wall_ms()
        monkeypatch.setattr(SystemClock, "wall_ms", lambda self: stopped_ms)
        connection.execute("INSERT INTO t VALUES (1)")
        [[_, _, _, moment, *_]] = connection.execute(f"BACKUP INTO '{tmp_path}/backup'").fetchall()
        monkeypatch.undo()
        connection.execute("INSERT INTO t VALUES (2)")
        assert connection.execute(f"SELECT id FROM t AS OF SYSTEM TIME '{moment}'").fetchall() == [(1,)]


def test_the_past_of_an_emptied_table_is_refused_and_not_empty() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE emptied (a INT)")
        connection.execute("INSERT INTO emptied VALUES (1)")
        [[before]] = connection.execute("SELECT system_timestamp()").fetchall()
        count = f"SELECT count(*) FROM emptied AS OF SYSTEM TIME '{before}'"
        connection.execute("CREATE TABLE another (a INT)")
        assert connection.execute(count).fetchall() == [(1,)]
        connection.execute("TRUNCATE emptied")
        with pytest.raises(dsdb.Error, match="emptied by TRUNCATE"):
            connection.execute(count)
