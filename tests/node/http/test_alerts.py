"""Every alert rule fires when its trouble comes, and is silent before."""

import json
import re
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from dsdb.env import Address
from dsdb.node.http.metrics import health
from dsdb.session.console import ConsoleRequest, ConsoleText
from dsdb.session.web_client import WebClient
from dsdb.sql.catalog.jobs.subscriptions import Report, Subscription, put_row
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.engine.port import DiskSpace, WriteBatch
from dsdb.storage.errors import DiskFullError
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.node.prometheus import PAGES, RULES, Prometheus, exposition

QUORUM = ("DsdbNodeDown", "DsdbRangesUnderReplicated", "DsdbRangesWithoutQuorum", "DsdbDiskRefusesWrites")


async def start(hosts: Hosts, count: int) -> list[Host]:
    nodes = [await hosts.start(Host("h1", Address("10.0.0.1", 7432)))]
    nodes += [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), nodes[0]) for number in range(2, count + 1)]
    await until(lambda: has_replicas(nodes[0], set(range(1, count + 1))))
    return nodes


async def run(host: Host, text: str, *, user: str = "root", fails: str | None = None) -> None:
    """Run a text in a session.  fails: the SQLSTATE that it must end with."""
    answer = await ConsoleText(host.parts.sessions, ConsoleRequest(sql=text), WebClient(user=user)).run()
    assert (answer.error and answer.error.sqlstate) == fails, answer.error


def on_one_node(test: Callable[[Host, Path], Awaitable[None]]) -> Callable[[Path], None]:
    def in_simulation(tmp_path: Path) -> None:
        async def body(hosts: Hosts) -> None:
            (host,) = await start(hosts, 1)
            await run(host, "CREATE TABLE t (n INT PRIMARY KEY); INSERT INTO t VALUES (1)")
            await test(host, tmp_path)

        simulate(body)

    return in_simulation


def fill_disk(host: Host) -> None:
    def refuse(batch: WriteBatch) -> None:
        raise DiskFullError("no space left on device")

    vars(host.engine)["write"] = refuse


def test_nodes_that_fail_leave_ranges_short_of_replicas_and_then_without_a_quorum() -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await start(hosts, 3)
        await trio.sleep(6)
        prometheus = Prometheus(nodes)
        prometheus.scrape(minutes=11)
        assert prometheus.firing(*QUORUM) == {}
        hosts.kill(nodes[0])
        await trio.sleep(10)
        prometheus.scrape(minutes=11)
        assert prometheus.firing(*QUORUM) == {"DsdbNodeDown": ["h1"], "DsdbRangesUnderReplicated": ["cluster"]}
        assert prometheus.value("dsdb_ranges_under_replicated") == prometheus.value("dsdb_ranges") == [2]
        assert len(prometheus.value("dsdb_replicas_behind")) == len(prometheus.value("dsdb_repair_bytes_left")) == 1
        # A power failure: connections stay open.
        nodes[1].scope.cancel()
        hosts.network.silence("h2")
        await trio.sleep(20)
        prometheus.scrape(minutes=2)
        assert prometheus.firing(*QUORUM) == {"DsdbNodeDown": ["h1", "h2"], "DsdbRangesWithoutQuorum": ["h3"]}
        assert prometheus.value("dsdb_ranges_without_quorum") == [2]

    simulate(body)


@pytest.mark.long
def test_both_ends_report_a_broken_link_until_it_is_mended() -> None:
    async def body(hosts: Hosts) -> None:
        prometheus = Prometheus(await start(hosts, 3))
        hosts.network.break_link("h1", "h2", "dropped")
        await trio.sleep(5)
        prometheus.scrape(minutes=2)
        assert prometheus.firing("DsdbLinkBroken", *QUORUM) == {"DsdbLinkBroken": ["h1", "h2"]}
        hosts.network.heal()
        await trio.sleep(5)
        prometheus.scrape(minutes=2)
        assert prometheus.firing("DsdbLinkBroken") == {}

    simulate(body)


@on_one_node
async def test_a_disk_at_its_reserve_shows_in_an_alert_the_health_and_one_event(host: Host, tmp_path: Path) -> None:
    async def leave_free(mib: int, seconds: float) -> None:
        vars(host.engine)["disk_space"] = lambda: DiskSpace(1 << 40, mib << 20)
        await trio.sleep(seconds)

    prometheus = Prometheus([host])
    for mib in (200, 300, 200):
        await leave_free(mib, 1)
    await run(host, "INSERT INTO t VALUES (2)", fails="53100")
    prometheus.scrape(minutes=2)
    assert prometheus.firing("DsdbDiskAtReserve", *QUORUM) == {"DsdbDiskAtReserve": ["h1"]}
    await host.parts.readiness._check()  # otherwise `health` waits for the event loop
    is_ready, body = health(host.parts)
    assert (is_ready, "only its reserve" in body["hint"]) == (True, True)
    await leave_free(300, 12)
    prometheus.scrape(minutes=2)
    assert prometheus.firing("DsdbDiskAtReserve") == {}
    assert [event.what for event in await host.parts.cluster.events() if event.kind == "disk"] == [
        "node 1 has no room for new rows: its disk has only its reserve left",
        "node 1 has room for new rows again",
    ]


def test_a_node_that_keeps_stalling_is_slow() -> None:
    async def body(hosts: Hosts) -> None:
        prometheus = Prometheus(nodes := await start(hosts, 3))
        with trio.move_on_after(10):
            await nodes[1].throttle(0.35, 0.05)
        prometheus.scrape(minutes=2)
        assert prometheus.firing("DsdbNodeSlow", *QUORUM) == {"DsdbNodeSlow": ["h2"]}

    simulate(body)


@pytest.mark.long
def test_full_disks_cost_the_quorum_until_they_have_room() -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await start(hosts, 3)
        prometheus = Prometheus(nodes)
        for host in nodes[1:]:
            fill_disk(host)
        await trio.sleep(15)
        prometheus.scrape(minutes=2)
        assert prometheus.firing(*QUORUM) == {"DsdbDiskRefusesWrites": ["h2", "h3"], "DsdbRangesWithoutQuorum": ["h1"]}
        for host in nodes[1:]:
            del vars(host.engine)["write"]
        await trio.sleep(15)
        prometheus.scrape(minutes=11)
        assert prometheus.firing(*QUORUM) == {}

    simulate(body)


@on_one_node
async def test_slow_statements_conflicts_and_little_free_space(host: Host, tmp_path: Path) -> None:
    host.parts.store_directory = tmp_path
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(used=80, free=20))
        prometheus = Prometheus([host])
        for _ in range(70):
            await run(host, "SELECT 1")
        prometheus.scrape(minutes=16)
        assert prometheus.firing() == {}
        prometheus = Prometheus([host])
        holder = SessionState()
        for statement in host.parts.executor.prepare("BEGIN; SELECT * FROM t WHERE n = 1 FOR UPDATE"):
            await host.parts.executor.run(holder, statement, [])
        await run(host, "SELECT 1 / 0", fails="22012")
        for _ in range(5):
            await run(host, "SELECT * FROM t WHERE n = 1 FOR UPDATE NOWAIT", fails="55P03")
        async with trio.open_nursery() as nursery:
            for number in range(60):
                nursery.start_soon(run, host, "SELECT pg_sleep(2)" if number < 10 else "SELECT 1")
        patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(used=90, free=10))
        prometheus.scrape(minutes=16)
        assert prometheus.value("increase(dsdb_statement_errors_total[1m])") == [6]
        assert prometheus.value("increase(dsdb_statement_conflicts_total[1m])") == [5]
        assert prometheus.value("increase(dsdb_statement_duration_seconds_count[1m])") == [66]
        assert prometheus.value("increase(dsdb_statement_duration_seconds_sum[1m])") == [pytest.approx(20, abs=1)]
    assert prometheus.firing() == {"DsdbDiskSpaceLow": ["h1"], "DsdbStatementsSlow": ["h1"], "DsdbManyConflicts": ["h1"]}


@pytest.mark.long
@on_one_node
async def test_backups_that_are_missing_old_or_fail(host: Host, tmp_path: Path) -> None:
    prometheus = Prometheus([host])
    await run(host, "CREATE USER ann")
    await run(host, f"BACKUP INTO '{tmp_path}/hers'", user="ann", fails="42501")
    prometheus.scrape(minutes=61)
    assert prometheus.firing() == {"DsdbNoRecentBackup": ["cluster"]}
    prometheus = Prometheus([host])
    await run(host, f"CREATE SCHEDULE nightly FOR BACKUP DATABASE defaultdb INTO '{tmp_path}/place' RECURRING '@daily'")
    await run(host, "ALTER BACKUP SCHEDULE nightly EXECUTE IMMEDIATELY")
    await trio.sleep(5)
    prometheus.scrape()
    prometheus.scrape(minutes=25 * 60)
    assert prometheus.firing() == {}
    (succeeded_s,) = prometheus.value("dsdb_schedule_last_success_seconds")
    assert 0 <= succeeded_s < 1
    prometheus.scrape(minutes=2 * 60 + 2)
    assert prometheus.firing("DsdbNoRecentBackup") == {"DsdbNoRecentBackup": ["cluster"]}

    prometheus = Prometheus([host])
    shutil.rmtree(tmp_path / "place")
    (tmp_path / "place").write_text("a file is in the way")
    await run(host, "ALTER BACKUP SCHEDULE nightly EXECUTE IMMEDIATELY")
    await trio.sleep(5)
    prometheus.scrape(minutes=6)
    assert prometheus.firing("DsdbScheduleFails", "DsdbScheduleOverdue") == {"DsdbScheduleFails": ["nightly"]}
    assert prometheus.value("dsdb_schedule_last_success_seconds") == [pytest.approx(0, abs=6)]
    assert str(tmp_path) not in exposition(host)
    await run(host, "BACKUP INTO 'relative'", fails="22023")
    vars(host.parts.schedules._clock)["wall_jump_ms"] = 5 * 3600 * 1000
    await trio.sleep(2)
    prometheus.scrape(minutes=6)
    assert prometheus.firing("DsdbBackupFailed", "DsdbScheduleOverdue") == {"DsdbBackupFailed": ["h1"], "DsdbScheduleOverdue": ["nightly"]}
    await run(host, "PAUSE SCHEDULE nightly")
    await trio.sleep(2)
    prometheus.scrape()
    assert prometheus.firing("DsdbScheduleFails", "DsdbScheduleOverdue") == {}


@pytest.mark.long
@on_one_node
async def test_feeds_that_lag_or_fail(host: Host, tmp_path: Path) -> None:
    await run(host, "CREATE TABLE gone (n INT PRIMARY KEY)")
    feeds = {"good": "t", "stuck": "t", "paused": "t", "orphan": "gone"}
    for name, table in feeds.items():
        await run(host, f"CREATE CHANGEFEED {name} FOR TABLE {table} INTO '{tmp_path}/{name}' WITH (interval '10s')")
    await run(host, f"CREATE CHANGEFEED rare FOR TABLE t INTO '{tmp_path}/rare' WITH (interval '30min')")
    await trio.sleep(5)
    prometheus = Prometheus([host])
    prometheus.scrape(minutes=6)
    assert prometheus.firing() == {}
    shutil.rmtree(tmp_path / "stuck")
    (tmp_path / "stuck").write_text("a file is in the way")
    for text in ("ALTER CHANGEFEED paused PAUSE", "INSERT INTO t VALUES (2)", "DROP TABLE gone"):
        await run(host, text)
    await trio.sleep(330)
    prometheus.scrape(minutes=6)
    assert prometheus.firing() == {"DsdbChangefeedFailed": ["orphan"], "DsdbChangefeedLags": ["stuck"]}
    assert str(tmp_path) not in exposition(host)
    (tmp_path / "stuck").unlink()
    await run(host, "DROP CHANGEFEED orphan")
    await trio.sleep(70)
    prometheus.scrape()
    assert prometheus.firing() == {}


@pytest.mark.long
@on_one_node
async def test_a_forgotten_replication_slot(host: Host, tmp_path: Path) -> None:
    await run(host, "SELECT pg_create_logical_replication_slot('forgotten', 'pgoutput')")
    await trio.sleep(930)
    prometheus = Prometheus([host])
    prometheus.scrape(minutes=6)
    assert prometheus.firing() == {"DsdbReplicationSlotLags": ["forgotten"]}
    for setting in ("version_age", "version_hold"):
        await run(host, f"SET CLUSTER SETTING {setting} = '10min'")
    await trio.sleep(45)
    prometheus.scrape(minutes=6)
    assert prometheus.firing() == {"DsdbReplicationSlotLost": ["forgotten"]}


@on_one_node
async def test_subscriptions_that_lag_or_fail(host: Host, tmp_path: Path) -> None:
    """The rows name another node, so this one connects nowhere."""
    services = host.parts.services
    now_us, txn = services.now(), services.begin()
    old = Report(current_us=now_us - 400_000_000)
    fields = {
        "good": {"report": Report(at_us=now_us, current_us=now_us)},
        "cut_off": {"report": old, "why": "no answer"},
        "conflict": {"report": old, "why": "a duplicate", "is_failed": True},
        "disabled": {"report": old, "is_enabled": False},
    }
    for number, (name, own) in enumerate(fields.items()):
        put_row(txn, Subscription(number, 1, name, 0, "", "", ("p",), name, now_us, node_id=9, **own))
    await txn.commit()
    await trio.sleep(3)
    prometheus = Prometheus([host])
    prometheus.scrape(minutes=6)
    assert prometheus.firing() == {"DsdbSubscriptionFailed": ["conflict"], "DsdbSubscriptionLags": ["cut_off"]}


@on_one_node
async def test_migrations_that_miss_tables_or_have_no_way_back(host: Host, tmp_path: Path) -> None:
    services = host.parts.services
    await run(host, "CREATE DATABASE inward")
    await run(host, """ALTER DATABASE inward SET dsdb_migrate.state = '{"name": "m"}'""")
    await run(host, """ALTER DATABASE postgres SET dsdb_migrate.state = 'whatever its owner likes'""")
    await run(host, "CREATE PUBLICATION back FOR TABLE t; CREATE TABLE accepted (n INT); CREATE UNLOGGED TABLE cache (n INT)")
    state = """ALTER DATABASE defaultdb SET dsdb_migrate.state = '{"name": "back", "dsdb_leads": true, "left_out": ["public.accepted"]}'"""
    await run(host, state)
    prometheus, alerts = Prometheus([host]), ("DsdbMigrationMissesTables", "DsdbWayBackStuck")
    await trio.sleep(3)
    prometheus.scrape(minutes=3)
    assert prometheus.firing(*alerts) == {"DsdbWayBackStuck": ["defaultdb"]}

    await run(host, "CREATE TABLE next_month (n INT)")
    now_us, txn, inward = services.now(), services.begin(), services.catalogs.newest.database("inward").database_id
    put_row(txn, Subscription(1, inward, "m", 0, "", "", ("m",), "m", now_us, node_id=9, report=Report(unpublished=("public.new",))))
    await txn.commit()
    await trio.sleep(3)
    prometheus.scrape(minutes=3)
    assert prometheus.firing(alerts[0]) == {"DsdbMigrationMissesTables": ["defaultdb", "inward"]}


@on_one_node
async def test_slow_disks_an_old_transaction_and_replicas_that_are_behind(host: Host, tmp_path: Path) -> None:
    async def slow_run(call: Callable[[], None]) -> None:
        await trio.sleep(0.1)
        call()

    session = await host.parts.sessions.open(user="root", database="defaultdb", settings={})
    await host.parts.executor.run(session.state, host.parts.executor.prepare("BEGIN")[0], [])
    prometheus = Prometheus([host])
    await run(host, "INSERT INTO t VALUES (2)")
    prometheus.scrape(minutes=16)
    assert prometheus.firing() == {}
    host.parts.store._loop._disk = SimpleNamespace(run=slow_run, try_run_inline=lambda _: False)
    await run(host, "INSERT INTO t VALUES (3)")
    vars(host.parts._clock)["wall_jump_ms"] = 3600 * 1000
    prometheus.scrape(minutes=16)
    assert prometheus.firing() == {"DsdbSyncsSlow": ["h1"], "DsdbOldTransaction": ["h1"]}
    for seconds, expected in ((0.1, {}), (2, {"DsdbReadsSlow": ["h1"]})):
        for _ in range(8):
            prometheus.suppose("dsdb_disk_reads_total", 100, minutes=1)
            prometheus.suppose("dsdb_disk_read_seconds_total", seconds, minutes=1)
        assert prometheus.firing("DsdbReadsSlow") == expected
    prometheus.suppose("dsdb_replicas_behind", 1, minutes=16)
    assert prometheus.firing("DsdbReplicasBehind") == {"DsdbReplicasBehind": ["cluster"]}


@on_one_node
async def test_the_other_rules_fire_at_their_limits(host: Host, tmp_path: Path) -> None:
    """Other tests cause these troubles, and check their counters."""
    for alert, name, bearable, too_much in (
        ("DsdbReplicasDiffer", "dsdb_store_check_alarms", 0, 1),
        ("DsdbReplicaQuarantined", "dsdb_store_replicas_quarantined", 0, 1),
        ("DsdbOverloaded", "dsdb_loop_lag_p99_seconds", 0.05, 0.2),
        ("DsdbTransactionsQueue", "dsdb_admission_waiting", 0, 1),
        ("DsdbRefusesStatements", "dsdb_statements_refused_total", 0, 1),
        ("DsdbLeasesMove", "dsdb_store_lease_changes_total", 10, 60),
        ("DsdbOutcomesUnknown", "dsdb_txn_unknown_outcomes_total", 0, 1),
        ("DsdbCronJobFailed", "dsdb_cron_runs_failed_total", 0, 1),
        ("DsdbSessionsNearLimit", "dsdb_sessions", 800, 950),
        ("DsdbCertificateExpires", "dsdb_certificate_expires_seconds", 15 * 86400, 13 * 86400),
    ):
        prometheus = Prometheus([host])
        for value, expected in ((bearable, {}), (too_much, {alert: ["h1"]})):
            prometheus.suppose(name, value, minutes=45)
            assert prometheus.firing(alert) == expected


@pytest.mark.plants_failures
@on_one_node
async def test_a_task_that_fails_again_and_again(host: Host, tmp_path: Path) -> None:
    async def fail() -> None:
        raise ValueError("a bug")

    await host.parts.tasks.attempt("sweeping", "first", fail)
    prometheus = Prometheus([host])
    for item in range(4):
        await host.parts.tasks.attempt("sweeping", item, fail)
    prometheus.scrape()
    assert prometheus.firing() == {"DsdbBackgroundTaskFails": ["h1"]}


def test_every_rule_is_tested_and_documented_and_every_panel_has_its_place() -> None:
    assert len(RULES) == (PAGES / "alerts.yml").read_text().count("- alert:")
    for path in (Path(__file__), Path(__file__).parents[3] / "docs/operations/monitoring.md"):
        assert set(re.findall(r"Dsdb[A-Z]\w+", path.read_text())) == set(RULES), path
    panels = json.loads((PAGES / "grafana.json").read_text())["panels"]
    assert len({panel["id"] for panel in panels}) == len({str(panel["gridPos"]) for panel in panels}) == len(panels)
