"""Jobs show why a step has failed, and try it again."""

import json
from collections.abc import Awaitable, Callable
from pathlib import Path

import confluent_kafka
import pytest
import trio
from msgspec.structs import replace

from dsdb.jobs import backup_schedules, cleanup, cron_jobs, garbage_collection, released_keys, table_statistics
from dsdb.jobs.change_feeds import feed_run, kafka_sink
from dsdb.jobs.change_feeds.kafka_sink import KafkaClient
from dsdb.jobs.change_feeds.rounds import RefusedError, SinkError, next_step
from dsdb.jobs.released_keys import ReleasedKeys
from dsdb.kv.requests import CollectGarbageRequest
from dsdb.postgres_client.publishers import PostgresPublishers
from dsdb.sql.admin import destinations
from dsdb.sql.admin.destinations import KafkaPlace
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID
from dsdb.sql.catalog.jobs.backup_schedules import BackupSchedule
from dsdb.sql.catalog.jobs.change_feeds import FeedState, change_feeds, put_feed
from dsdb.sql.errors import CannotConnectNowError, UndefinedTableError
from dsdb.sql.ports.publishers import SourceError
from dsdb.sql.ports.transactions import AmbiguousCommitError, RangeUnavailableError
from dsdb.sql.rows.staged_import import StagedImport, put_import
from dsdb.sql.session.state.result import Result
from dsdb.storage.keys import TABLE_PREFIX, prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, before
from dsdb.txn import KvTransaction
from tests.jobs.expiring_rows import TTL, expire
from tests.jobs.failing_calls import UNAVAILABLE, fail_calls
from tests.jobs.one_node import run
from tests.node.hosts import Host, until
from tests.node.small_clusters import on_one_node

TABLE = "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)"


def fail_commits(patch: pytest.MonkeyPatch, prefix: bytes, errors: list[Exception]) -> None:
    """Do the same for the commits that write keys with a prefix."""
    fail_calls(patch, KvTransaction, "commit", errors, lambda txn: any(key.startswith(prefix) for key in txn.buffered_writes))


async def shows(host: Host, query: str, text: str) -> None:
    """Wait until the result of a query has a text."""

    async def has_text() -> bool:
        return text in str(await run(host, query))

    await until(has_text, timeout_s=30)


def test_the_row_of_an_import_and_its_cancellation_are_written_again(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        jobs, errors = host.parts.imports, [UNAVAILABLE] * 100
        for tag in ("import", "import_cancel"):
            fail_commits(monkeypatch, system_key(tag), errors)
        job = jobs.begin("COPY into t")
        with pytest.raises(RangeUnavailableError, match="the state of the import cannot be written: no quorum"):
            await jobs.write_now()
        del errors[1:]
        await jobs.write_now()
        [listed] = await jobs.jobs()
        errors += [UNAVAILABLE] * 100
        with pytest.raises(RangeUnavailableError):
            await jobs.cancel(listed.job_id)
        errors[:] = [AmbiguousCommitError("no answer")]
        await jobs.cancel(listed.job_id)
        await jobs.write_now()
        assert not job.scope.cancel_called
        errors.append(UNAVAILABLE)
        await jobs.cancel(listed.job_id)
        await jobs.write_now()
        assert job.scope.cancel_called

    on_one_node(body)


def test_a_resumable_import_without_new_parts_is_done_or_interrupted_until_it_is_cancelled() -> None:
    async def body(host: Host) -> None:
        jobs, txn = host.parts.imports, host.parts.services.begin()
        for job_id in (1, 2):
            fields = {"database_id": FIRST_DATABASE_ID, "table_id": job_id, "name": "t", "source": "t.csv", "began_us": 0, "rows": 3}
            put_import(txn, StagedImport(job_id=job_id, touched=1, is_done=job_id == 1, **fields))
        await txn.commit()
        assert sorted((job.job_id, job.state) for job in await jobs.jobs()) == [(1, "succeeded"), (2, "interrupted")]
        await jobs.cancel(2)
        assert [job.job_id for job in await jobs.jobs()] == [1]

    on_one_node(body)


def test_statistics_are_stored_and_requests_are_read_again_after_failures(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        await run(host, TABLE)
        fail_commits(monkeypatch, system_key("statistics"), errors := [UNAVAILABLE] * 1_000)
        with pytest.raises(CannotConnectNowError):
            await run(host, "ANALYZE t")
        del errors[1:]
        await run(host, "ANALYZE t")
        fail_calls(monkeypatch, table_statistics.Statistics, "requested", unread := [UNAVAILABLE] * 2)
        assert await run(host, "SELECT reltuples FROM pg_class WHERE relname = 't'") == [(1,)]
        await trio.sleep(3 * table_statistics.INTERVAL_S)
        assert (errors, unread) == ([], [])

    on_one_node(body)


def test_a_sample_that_was_dropped_for_memory_is_read_again_when_it_is_needed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        with monkeypatch.context() as patch:
            patch.setattr(table_statistics, "SAMPLES_BYTES_MAX", 0)
            await run(host, f"{TABLE}; ANALYZE t")
            table, statistics = host.parts.leases.newest.table(FIRST_DATABASE_ID, "t"), host.parts.services.statistics
            assert statistics.of(table).sample == b""
        await trio.sleep(2 * table_statistics.REFRESH_S)
        assert statistics.of(table).sample

    on_one_node(body)


def test_the_search_for_old_keys_is_repeated_after_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        await run(host, TABLE)
        fail_commits(monkeypatch, released_keys.STATE_KEY, errors := [UNAVAILABLE])
        with trio.move_on_after(3):
            await ReleasedKeys(host.parts.services, lambda: True, 0).run()
        assert (errors, await host.parts.services.begin().get([released_keys.STATE_KEY])) == ([], [released_keys._DONE])

    on_one_node(body)


def test_a_row_ttl_tells_why_rows_are_left(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        await run(host, f"CREATE TABLE t (id INT PRIMARY KEY, ends TIMESTAMPTZ) {TTL}")
        assert await expire(host, "t") == ""
        await run(host, "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE insufficient_privilege; END'")
        await run(host, "INSERT INTO t VALUES (1, '2000-01-01'); CREATE TRIGGER guard BEFORE DELETE ON t EXECUTE FUNCTION f()")
        assert await expire(host, "t") == "insufficient_privilege"
        await run(host, "DROP TRIGGER guard ON t")
        await run(host, "CREATE ROLE ann; ALTER TABLE t OWNER TO ann; REVOKE USAGE ON SCHEMA public FROM PUBLIC")
        assert await expire(host, "t") == "permission denied for schema public"
        await run(host, "ALTER TABLE t OWNER TO root")
        with monkeypatch.context() as patch:
            fail_commits(patch, TABLE_PREFIX, [UNAVAILABLE] * 1_000)
            with pytest.raises(CannotConnectNowError):
                await expire(host, "t")
        await run(host, "ALTER TABLE t SET (ttl_pause = true)")
        assert (await expire(host, "t"), await run(host, "SELECT id FROM t")) == ("", [(1,)])

    on_one_node(body)


def test_a_cron_job_that_could_not_be_planned_or_started_stays_due(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        fail_calls(monkeypatch, cron_jobs.CronTables, "active_jobs", unplanned := [UNAVAILABLE])
        fail_calls(monkeypatch, cron_jobs, "ask_for", unlocked := [UNAVAILABLE])
        await run(host, "CREATE EXTENSION pg_cron; SELECT cron.schedule('2 seconds', 'SELECT 1')")
        await shows(host, "SELECT status FROM cron.job_run_details", "succeeded")
        assert (unplanned, unlocked, await run(host, "SELECT FROM cron.job_run_details WHERE status = 'failed'")) == ([], [], [])

    on_one_node(body)


@pytest.mark.parametrize(("error", "why"), [(UNAVAILABLE, "no quorum"), (KeyError("a bug"), "internal error: KeyError")])
def test_a_subscription_shows_errors_of_the_cluster_and_bugs(monkeypatch: pytest.MonkeyPatch, error: Exception, why: str) -> None:
    def connect(*_: object, replicates: bool = True) -> None:
        raise error if replicates else SourceError("the source is down")

    async def body(host: Host) -> None:
        await run(host, "CREATE SUBSCRIPTION s CONNECTION 'dbname=d' PUBLICATION p WITH (connect = false); ALTER SUBSCRIPTION s ENABLE")
        await shows(host, "TABLE system.subscriptions", why)

    monkeypatch.setattr(PostgresPublishers, "connect", connect)
    on_one_node(body)


@pytest.mark.parametrize(
    ("subject", "shown", "is_own"),
    [
        ("DATABASE shop", ("shop", "public", "t"), True),
        ("DATABASE other", ("shop", "public", "t"), False),
        ("TABLE public.t, public.u", ("shop", "public", "u"), True),
        ("TABLE public.tt", ("shop", "public", "t"), False),
    ],
)
def test_a_schedule_knows_the_backup_of_a_dead_node_by_its_subject(subject: str, shown: tuple[str, ...], is_own: bool) -> None:
    schedule = BackupSchedule(name="", owner_id=0, subject=subject, database="shop", place="", recurring="", full="", due_ms=0)
    assert backup_schedules._is_of(schedule, Result("SHOW", rows=[shown])) == is_own


def test_the_clean_up_sweeps_the_tokens_of_all_tables_when_that_is_due() -> None:
    async def body(host: Host) -> None:
        await run(host, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2) RETURNING xmin; DELETE FROM t WHERE id = 2")
        [token, _, row] = await host.parts.services.begin().scan(prefix_span(TABLE_PREFIX))
        host.parts.cleanup._sweep_at = 0
        await trio.sleep(cleanup.INTERVAL_S + 1)
        assert await host.parts.services.begin().scan(prefix_span(TABLE_PREFIX)) == [token, row]

    on_one_node(body)


def test_the_collector_joins_old_marks_without_losing_writes() -> None:
    progress, count = garbage_collection._Progress(b""), garbage_collection.MARKS_MAX + 1
    for now in range(1, count + 1):
        progress.mark(10 * now, now)
    assert len(progress.marks) < count
    assert (progress.writes_until(count), progress.writes_until(3)) == (10 * count, 20)


# ---- Changefeeds ----

FEEDS = "SELECT state, why FROM system.jobs WHERE kind = 'changefeed'"


async def stored_feed(host: Host, place: Path, **fields: object) -> None:
    """Create a feed, and pause it and change its row before it runs."""
    await run(host, f"{TABLE}; CREATE CHANGEFEED f FOR TABLE t INTO '{place}'")
    [feed] = await change_feeds(txn := host.parts.services.begin())
    put_feed(txn, replace(feed, state=FeedState.PAUSED, **fields))
    await txn.commit()


def has_rows(place: Path, ids: set[int]) -> Callable[[], Awaitable[bool]]:
    def sent() -> set[int]:
        return {json.loads(line)["id"] for file in place.glob("*.jsonl") for line in file.read_text().splitlines()}

    async def check() -> bool:
        return sent() == ids

    return check


def test_a_feed_shows_a_bug_and_goes_on_also_if_it_cannot_store_that(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        fail_calls(monkeypatch, feed_run, "first_step", bugs := [KeyError("a bug")] * 100)
        fail_calls(monkeypatch, feed_run.JobClaim, "store", unstored := [UNAVAILABLE], lambda _: len(bugs) < 100)
        await run(host, f"{TABLE}; CREATE CHANGEFEED f FOR TABLE t INTO '{tmp_path}'")
        await shows(host, FEEDS, "internal error: KeyError")
        bugs.clear()
        await until(has_rows(tmp_path, {1}))
        assert not unstored

    on_one_node(body)


def test_a_feed_of_the_first_release_begins_now_if_its_versions_are_gone(tmp_path: Path) -> None:
    async def body(host: Host) -> None:
        await stored_feed(host, tmp_path, start=MIN_TIMESTAMP)
        await run(host, "INSERT INTO t VALUES (2)")
        for desc in host.parts.store.descriptors():
            await host.parts.store.serve(CollectGarbageRequest(desc.range_id, await host.parts.oracle.fresh()))
        await run(host, "ALTER CHANGEFEED f RESUME")
        await until(has_rows(tmp_path, {1, 2}))

    on_one_node(body)


def test_a_feed_of_the_first_release_fails_with_a_bad_url(tmp_path: Path) -> None:
    async def body(host: Host) -> None:
        await stored_feed(host, tmp_path, format="http")
        await run(host, "ALTER CHANGEFEED f RESUME")
        await shows(host, FEEDS, "Mend it with ALTER CHANGEFEED")

    on_one_node(body)


def test_a_step_of_a_feed_begins_only_after_its_table_was_created() -> None:
    async def body(host: Host) -> None:
        services, now = host.parts.services, host.parts.oracle.fresh
        early = await now()
        await run(host, TABLE)
        table_id = host.parts.leases.newest.table(FIRST_DATABASE_ID, "t").table_id
        created, _ = await services.begin().version_of(system_key("table", table_id))
        steps = [await next_step(services, table_id, before(created), until) for until in (created, await now())]
        assert [(len(step.rounds), step.until) for step in steps] == [(0, before(created)), (1, created + 1)]
        with pytest.raises(UndefinedTableError):
            await next_step(services, table_id + 99, early, await now())

    on_one_node(body)


def test_a_feed_sends_vectors_as_lists(tmp_path: Path) -> None:
    async def body(host: Host) -> None:
        await run(host, "CREATE EXTENSION vector; CREATE TABLE t (id INT PRIMARY KEY, v vector(2)); INSERT INTO t VALUES (1, '[1, 2]')")
        await run(host, f"CREATE CHANGEFEED f FOR TABLE t INTO '{tmp_path}'")
        await until(has_rows(tmp_path, {1}))

    on_one_node(body)
    assert [json.loads(file.read_text())["v"] for file in tmp_path.glob("*.jsonl")] == [[1, 2]]


def test_a_feed_names_a_server_that_refuses_connections(closed_port: str) -> None:
    async def body(host: Host) -> None:
        await run(host, f"{TABLE}; CREATE CHANGEFEED f FOR TABLE t INTO 'http://{closed_port}/changes'")
        await shows(host, FEEDS, "127.0.0.1 did not take")

    on_one_node(body)


def test_a_kafka_client_names_what_is_missing(closed_port: str, monkeypatch: pytest.MonkeyPatch) -> None:
    place = KafkaPlace("t", {"bootstrap.servers": closed_port}, uses_transactions=False)
    with pytest.raises(RefusedError, match="refuses the options of the URL"):
        KafkaClient(place._replace(settings=place.settings | {"linger.ms": "soon"}))
    monkeypatch.setattr(kafka_sink, "METADATA_S", 0.05)
    client = KafkaClient(place)
    with pytest.raises(SinkError, match=r"Broker transport failure|Timed out"):
        client.partitions()
    monkeypatch.setattr(kafka_sink, "SILENT_S", 0.1)
    client.send(b"row")
    with pytest.raises(SinkError, match=r"Connection refused|do not answer"):
        client.flush()
    client.close()
    monkeypatch.setattr(destinations.importlib.util, "find_spec", lambda _: None)
    with pytest.raises(SinkError, match="pip install"):
        KafkaClient(place)


def test_a_kafka_client_waits_for_room_in_its_queue() -> None:
    brokers = confluent_kafka.Producer({"test.mock.num.brokers": 1, "log_level": 0})
    [broker] = brokers.list_topics("t", timeout=10).brokers.values()
    client = KafkaClient(KafkaPlace("t", {"bootstrap.servers": f"{broker.host}:{broker.port}", "queue.buffering.max.messages": "2"}, False))
    for number in range(9):
        client.send(b"%d" % number, partition=0)
    client.flush()
    client.close()
    reader = confluent_kafka.Consumer({"bootstrap.servers": f"{broker.host}:{broker.port}", "group.id": "g", "log_level": 0})
    assert reader.get_watermark_offsets(confluent_kafka.TopicPartition("t", 0), timeout=10) == (0, 9)
    reader.close()
