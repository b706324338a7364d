"""The option --postgres, the setting postgres_version, and the warning about strict mode."""

from pathlib import Path
from unittest import mock

import pytest
import trio

import dsdb
from dsdb.env import Address
from dsdb.node import incidents
from dsdb.node.node import Node
from tests.node.hosts import Host, Hosts, simulate
from tests.node.protocol_clients import connect
from tests.session.postgres_client import Client, query

SEEN = "SELECT concat_ws(' ', current_setting('server_version_num'), current_setting('transaction_isolation'))"
AS_15, AS_18 = "150000 serializable", "180000 read committed"
WARNINGS = "SELECT what FROM system.events WHERE kind = 'warning' ORDER BY event_id"


async def values(client: Client, *texts: str) -> list[str]:
    return [answer.removeprefix("D ") for text in texts for answer in await client.ask(query(text)) if answer[0] in "DE"]


async def in_new_session(hosts: Hosts, host: Host, *texts: str) -> list[str]:
    return await values((await connect(hosts, host))[0], *texts)


def test_the_first_store_decides_and_another_option_gives_a_warning() -> None:
    async def body(hosts: Hosts) -> None:
        first = Host("a", Address("10.0.0.1", 7432), postgres_version="18")
        with mock.patch.object(Node, "_serve", side_effect=RuntimeError("no power")), pytest.raises(RuntimeError, match="no power"):
            await hosts.start(first)
        first.postgres_version = None
        await hosts.start(first)
        second = await hosts.start(Host("b", Address("10.0.0.2", 7432), postgres_version="15"), first)
        assert await in_new_session(hosts, second, SEEN, "SHOW CLUSTER SETTING merge_after") == [AS_18, "3600s"]
        await trio.sleep(7)
        [warning] = await in_new_session(hosts, first, WARNINGS)
        assert warning.startswith("node 2 was started with --postgres 15, but its cluster behaves as PostgreSQL 18")

    simulate(body)


def test_a_version_gives_only_the_defaults_that_nobody_has_set() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        assert await in_new_session(hosts, host, "SET postgres_version = 18", SEEN, "RESET ALL", SEEN) == ["180000 serializable", AS_15]
        for change, expected in (
            ("SET CLUSTER SETTING postgres_version = 18", AS_18),
            ("ALTER DATABASE defaultdb SET postgres_version = 15", AS_15),
            ("ALTER ROLE root SET postgres_version = 18", AS_18),
            ("SET CLUSTER SETTING isolation_mode = 'strict'", "180000 serializable"),
        ):
            assert await in_new_session(hosts, host, change) == []
            assert await in_new_session(hosts, host, SEEN, "DISCARD ALL", SEEN) == [expected, expected]

    simulate(body)


def test_conflicts_in_strict_mode_give_few_warnings(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(incidents, "STRICT_PAUSE_S", 5.0)

    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        (one, _), (other, _) = await connect(hosts, host), await connect(hosts, host)
        await values(one, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0)")
        for mode, pause_s in (("postgres", 0), ("strict", 0), ("strict", 6), ("strict", 1)):
            await values(one, f"SET isolation_mode = '{mode}'", "BEGIN ISOLATION LEVEL SERIALIZABLE", "SELECT v FROM t WHERE id = 1")
            await values(other, "UPDATE t SET v = v + 1 WHERE id = 1")
            assert "40001" in str(await values(one, "UPDATE t SET v = 0 WHERE id = 1", "COMMIT"))
            await trio.sleep(pause_s)
        warnings = await values(one, WARNINGS)
        assert [each.partition(" of ")[0] for each in warnings] == ["node 1 has failed 1 transaction", "node 1 has failed 2 transactions"]
        assert [each.message for each in caplog.records if each.levelname == "WARNING" and "40001" in each.message] == warnings

    simulate(body)


@pytest.mark.long
def test_an_embedded_store_and_its_backup_keep_their_version(tmp_path: Path) -> None:
    with pytest.raises(dsdb.OperationalError, match="expected 15 or 18"):
        dsdb.connect(tmp_path / "store", postgres_version=17)
    dsdb.connect(tmp_path / "store", postgres_version=18).close()
    with dsdb.connect(tmp_path / "store", autocommit=True) as connection:
        assert connection.execute(SEEN).fetchall() == [(AS_18,)]
        connection.execute(f"BACKUP CLUSTER INTO '{tmp_path}/backup'")
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(f"RESTORE CLUSTER FROM '{tmp_path}/backup'")
        assert connection.execute("SHOW CLUSTER SETTING postgres_version").fetchall() == [("18",)]
        assert [each.partition(":")[0] for each in connection.notices] == [
            "this cluster had postgres_version 15, and now has 18",
            "this cluster had isolation_mode strict, and now has postgres",
        ]


@pytest.mark.long
def test_a_restored_database_warns_of_the_defaults_that_its_cluster_gave_it(tmp_path: Path) -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("ALTER DATABASE defaultdb SET postgres_version = 15")
        connection.execute(f"BACKUP DATABASE defaultdb INTO '{tmp_path}'")
        for name, setting in (("same", "postgres_version = 18"), ("weaker", "isolation_mode = 'postgres'")):
            connection.execute(f"SET CLUSTER SETTING {setting}")
            connection.execute(f"RESTORE DATABASE defaultdb FROM '{tmp_path}' INTO {name}")
        assert connection.notices == [
            'database "weaker" had isolation_mode strict, and now has postgres: '
            "ALTER DATABASE weaker SET isolation_mode = 'strict' changes it back"
        ]
