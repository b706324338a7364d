"""Backups, restores and clones beside the collector of old versions, and beside statements that change what they work on."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
import trio

from dsdb.backup import index_copies
from dsdb.backup.cluster.duties import DutiesRestore
from dsdb.backup.index_copies import IndexCopies
from dsdb.backup.restoring import Restore
from dsdb.backup.service import NodeBackups
from dsdb.backup.writing import Backup
from dsdb.env import Address
from dsdb.kv.requests import CollectGarbageRequest
from dsdb.node.cluster import cluster_view
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.txn import KvTransaction
from tests.backup.backup_files import change_manifest
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.features.advisory_sessions import LockSession, open_session


class Scene:
    """A node with the database `shop`, whose table `t` is alone in the last range."""

    host: Host
    session: LockSession

    def __init__(self, place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.place, self.monkeypatch = place, monkeypatch

    def play(self, body: Callable[[], Awaitable[None]]) -> None:
        async def start(hosts: Hosts) -> None:
            self.hosts, self.host = hosts, await hosts.start(Host("a", Address("10.0.0.1", 7432)))
            await self.run_in("defaultdb", "CREATE DATABASE shop")
            self.session = await open_session(self.host.node, "shop")
            await self.session.all("CREATE TABLE t (id INT PRIMARY KEY); ALTER TABLE t SPLIT AT VALUES (0); INSERT INTO t VALUES (1)")
            await body()

        simulate(start)

    async def run_in(self, database: str, text: str) -> list[Any]:
        """Run statements in a new session, and return the rows of the last."""
        session = await open_session(self.host.node, database)
        found = [await session.run(statement) for statement in text.split(";")]
        await session.end()
        return found[-1]

    async def refusal(self, text: str) -> SqlError:
        with pytest.raises(SqlError) as caught:
            await self.session.run(text)
        return caught.value

    async def collect_versions(self, *, only_rows: bool = False) -> None:
        parts = self.host.parts
        descriptors = sorted(parts.store.descriptors(), key=lambda desc: desc.start_key)
        for desc in descriptors[-1:] if only_rows else descriptors:
            await parts.store.serve(CollectGarbageRequest(desc.range_id, await parts.oracle.fresh()))

    def before(self, owner: type, name: str, action: Callable[[], Awaitable[object]]) -> None:
        """Run an action before the next call of a method."""
        method = getattr(owner, name)

        async def delayed(*arguments: Any, **options: Any) -> Any:
            self.monkeypatch.setattr(owner, name, method)
            await action()
            return await method(*arguments, **options)

        self.monkeypatch.setattr(owner, name, delayed)


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Scene:
    return Scene(tmp_path / "b", monkeypatch)


def test_collected_versions_refuse_the_past_and_restart_an_unfinished_backup(scene: Scene) -> None:
    async def body() -> None:
        moment = await scene.session.value("SELECT system_timestamp()")
        await scene.session.all(f"BACKUP INTO '{scene.place}'; INSERT INTO t VALUES (2)")
        (scene.place / "backup.json").rename(scene.place / "unfinished.json")
        for file in scene.place.glob("*.parquet"):
            file.unlink()
        await scene.collect_versions()
        assert "version_age" in (await scene.refusal(f"BACKUP INTO '{scene.place}-past' AS OF SYSTEM TIME {moment}")).hint
        assert "no longer kept" in (await scene.refusal(f"CREATE DATABASE past TEMPLATE shop AS OF SYSTEM TIME {moment}")).message
        await scene.session.all(f"BACKUP INTO '{scene.place}'; RESTORE FROM '{scene.place}' INTO copy")
        assert await scene.run_in("copy", "TABLE t") == [(1,), (2,)]

    scene.play(body)


def test_an_increment_copies_a_table_whose_versions_are_gone(scene: Scene) -> None:
    async def body() -> None:
        await scene.session.all(f"BACKUP INTO '{scene.place}'; INSERT INTO t VALUES (2)")
        moment = await scene.session.value("SELECT system_timestamp()")
        await scene.session.run("DELETE FROM t WHERE id = 1")
        await scene.collect_versions(only_rows=True)
        await scene.session.all(f"BACKUP INTO '{scene.place}' INCREMENTAL; RESTORE FROM '{scene.place}' INTO copy")
        assert await scene.run_in("copy", "TABLE t") == [(2,)]
        error = await scene.refusal(f"RESTORE FROM '{scene.place}' AS OF SYSTEM TIME {moment} INTO past")
        assert "versions were no longer kept" in error.message

    scene.play(body)


@pytest.mark.parametrize("are_versions_kept", [True, False])
def test_an_increment_is_added_to_a_backup_that_names_no_cluster(scene: Scene, are_versions_kept: bool) -> None:
    async def body() -> None:
        await scene.session.all(f"BACKUP INTO '{scene.place}'; INSERT INTO t VALUES (2)")
        change_manifest(scene.place, lambda saved: saved.update(cluster_id=""))
        if not are_versions_kept:
            await scene.collect_versions()
        await scene.session.all(f"BACKUP INTO '{scene.place}' INCREMENTAL; RESTORE FROM '{scene.place}' INTO copy")
        assert await scene.run_in("copy", "TABLE t") == [(1,), (2,)]

    scene.play(body)


def test_a_backup_is_incomplete_after_a_lost_file_or_cancel_job(scene: Scene) -> None:
    async def lose_file() -> None:
        next(scene.place.glob("*.parquet")).unlink()

    async def cancel() -> None:
        session = await open_session(scene.host.node)
        await trio.sleep(3)  # a short job is not listed
        [(job_id,)] = await session.run("SELECT job_id FROM system.jobs WHERE kind = 'backup' AND state <> 'failed'")
        await session.run(f"CANCEL JOB {job_id}")
        await trio.sleep(10)

    async def body() -> None:
        for action, message in [(lose_file, "is not complete: 1-0001.parquet is missing"), (cancel, "due to CANCEL JOB")]:
            scene.before(Backup, "_finish", action)
            assert message in (await scene.refusal(f"BACKUP INTO '{scene.place}'")).message
            assert not (scene.place / "backup.json").exists()

    scene.play(body)


def test_a_restore_leaves_a_database_that_was_made_meanwhile(scene: Scene) -> None:
    async def make_rival() -> None:
        await scene.run_in("shop", "CREATE DATABASE copy")
        await scene.run_in("copy", "CREATE TABLE t AS SELECT 7")

    async def body() -> None:
        await scene.session.run(f"BACKUP INTO '{scene.place}'")
        scene.before(Restore, "_correct_keys", make_rival)
        assert (await scene.refusal(f"RESTORE FROM '{scene.place}' INTO copy")).message == 'database "copy" already exists'
        assert await scene.run_in("copy", "TABLE t") == [(7,)]
        scene.before(Restore, "_correct_keys", lambda: scene.run_in("shop", 'DROP DATABASE "other (restoring)" WITH (FORCE)'))
        assert "was dropped meanwhile" in (await scene.refusal(f"RESTORE FROM '{scene.place}' INTO other")).message

    scene.play(body)


@pytest.mark.parametrize("made", ["CREATE ROLE ann", "CREATE TABLESPACE fast LOCATION '/fast'"])
def test_a_restore_of_the_cluster_fails_if_one_of_its_names_was_taken_meanwhile(scene: Scene, made: str) -> None:
    async def body() -> None:
        await scene.session.all(f"{made}; BACKUP CLUSTER INTO '{scene.place}'")
        scene.host = await scene.hosts.start(Host("b", Address("10.0.0.2", 7432)))
        scene.session = await open_session(scene.host.node)
        scene.before(DutiesRestore, "job_rows", lambda: scene.run_in("defaultdb", made))
        assert (await scene.refusal(f"RESTORE FROM '{scene.place}'")).sqlstate == "40001"
        assert await scene.session.run("SELECT datname FROM pg_database WHERE datname LIKE 'shop%'") == []

    scene.play(body)


def test_rules_that_cannot_be_restored_give_warnings(scene: Scene) -> None:
    async def restore(database: str) -> str:
        [statement] = scene.session.executor.prepare(f"RESTORE FROM '{scene.place}' INTO {database}")
        result = await scene.session.executor.run(scene.session.state, statement, [])
        assert await scene.run_in(database, "TABLE t") == [(1,)]
        return " ".join(notice.message for notice in result.notices)

    async def as_if_dropped(*_: object) -> bool:
        return False

    def name_a_tier(saved: dict[str, Any]) -> None:
        [rules] = saved["rules"].values()
        rules["constraints"] = [[["zone", "a"]]]

    async def body() -> None:
        await scene.session.all(f"ALTER TABLE t CONFIGURE RANGES (max_bytes = '8 MiB'); BACKUP INTO '{scene.place}'")
        with scene.monkeypatch.context() as patch:
            patch.setattr(cluster_view, "change_range_settings", as_if_dropped)
            assert "may be missing (the table was dropped meanwhile)" in await restore("first")
        change_manifest(scene.place, name_a_tier)
        assert "a placement was left out" in await restore("second")

    scene.play(body)


def test_a_changefeed_may_name_a_directory_that_cannot_be_listed(scene: Scene) -> None:
    async def body() -> None:
        scene.place.symlink_to(scene.place)
        await scene.session.run(f"CREATE CHANGEFEED f FOR TABLE t INTO '{scene.place}'")
        assert await scene.session.value("SELECT count(*) FROM system.jobs WHERE kind = 'changefeed'") == 1

    scene.play(body)


def test_a_clone_yields_to_a_database_that_was_made_meanwhile(scene: Scene) -> None:
    async def body() -> None:
        scene.before(IndexCopies, "write", lambda: scene.run_in("shop", "CREATE DATABASE copy"))
        await scene.session.run("CREATE DATABASE IF NOT EXISTS copy TEMPLATE shop")
        assert await scene.run_in("copy", "SHOW TABLES") == []

    scene.play(body)


def test_a_clone_gives_up_while_its_ranges_stay_unavailable(scene: Scene) -> None:
    tried: list[KvTransaction] = []

    async def fail(_: IndexCopies, piece: object, txn: KvTransaction) -> None:
        tried.append(txn)
        raise RangeUnavailableError("no leaseholder")

    async def body() -> None:
        scene.monkeypatch.setattr(IndexCopies, "_write_few", fail)
        error = await scene.refusal("CREATE DATABASE copy TEMPLATE shop")
        assert (error.message, len(tried)) == ('rows of "t" cannot be copied now: no leaseholder', index_copies.TRIES)
        assert await scene.session.run("SELECT datname FROM pg_database WHERE datname LIKE 'copy%'") == []

    scene.play(body)


def test_a_backup_outlasts_unavailable_ranges_for_a_while(scene: Scene) -> None:
    async def fail(*_: object) -> None:
        raise RangeUnavailableError("no leaseholder")

    async def body() -> None:
        scene.before(Backup, "_read_into", fail)
        await scene.session.all(f"BACKUP INTO '{scene.place}'; RESTORE FROM '{scene.place}' INTO copy")
        assert await scene.run_in("copy", "TABLE t") == [(1,)]
        scene.monkeypatch.setattr(Backup, "_read_into", fail)
        assert (await scene.refusal(f"BACKUP INTO '{scene.place}-2'")).message == 'rows of "t" cannot be reached now: no leaseholder'

    scene.play(body)


def test_a_moment_at_which_the_database_did_not_exist_is_refused(scene: Scene) -> None:
    async def body() -> None:
        scene.session = await open_session(scene.host.node)
        await scene.session.all(f"BACKUP DATABASE shop INTO '{scene.place}'; DROP DATABASE shop WITH (FORCE)")
        moment = await scene.session.value("SELECT system_timestamp()")
        await scene.session.all(f"CREATE DATABASE shop; BACKUP DATABASE shop INTO '{scene.place}' INCREMENTAL")
        error = await scene.refusal(f"RESTORE FROM '{scene.place}' AS OF SYSTEM TIME {moment} INTO copy")
        assert error.message.startswith('database "shop" did not exist at')

    scene.play(body)


def test_an_increment_that_another_has_overtaken_is_refused(scene: Scene) -> None:
    async def body() -> None:
        await scene.session.run(f"BACKUP INTO '{scene.place}'")
        text = f"BACKUP INTO '{scene.place}' INCREMENTAL"
        scene.before(NodeBackups, "_add", lambda: scene.run_in("shop", text))
        assert "another BACKUP is writing" in (await scene.refusal(text)).message
        assert [each.name for each in scene.place.glob("000*")] == ["0001"]

    scene.play(body)
