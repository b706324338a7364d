"""Of two backups into one directory, one is refused and the other is whole.  Outages of an object store only delay a backup."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import dsdb
from dsdb.backup import directory_lock
from dsdb.backup.table_files import TableFileWriter
from dsdb.driver.connection import Connection
from dsdb.env.clock import SystemClock
from dsdb.files import object_stores
from dsdb.files.folders import Folder
from dsdb.jobs import backup_schedules
from tests.files.object_store import ObjectStore
from tests.jobs.changefeed_receivers import wait_for

PATIENCE_S = 60


def opened(rows: int) -> Connection:
    connection = dsdb.connect(autocommit=True)
    connection.execute(f"CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT * FROM generate_series(1, {rows})")
    return connection


@pytest.fixture(scope="module")
def one() -> Iterator[Connection]:
    with opened(10) as connection:
        yield connection


@pytest.fixture(scope="module")
def other() -> Iterator[Connection]:
    """Another cluster."""
    with opened(20) as connection:
        yield connection


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[ObjectStore]:
    monkeypatch.setattr(directory_lock, "BEAT_S", 0.05)
    monkeypatch.setattr(directory_lock, "POLL_S", 0.02)
    with ObjectStore("b") as found:
        yield found


@pytest.fixture(params=["local", "s3"])
def place(request: pytest.FixtureRequest, store: ObjectStore, tmp_path: Path) -> str:
    return f"{tmp_path}/d" if request.param == "local" else store.url("b/d")


def outcome(connection: Connection, text: str) -> str | None:
    """Run a statement in a session of its own, and return the SQLSTATE of its error."""
    with connection.clone() as own:
        own.autocommit = True
        try:
            own.execute(text)
        except dsdb.DatabaseError as error:
            return error.sqlstate
    return None


def checked_rows(connection: Connection, place: str) -> list[object]:
    return [row[3] for row in connection.execute(f"CHECK BACKUP '{place}'").fetchall() if row[2] == "t"]


class Gate:
    """Stops the first backup before it writes a file of rows."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.reached, self.opened = threading.Event(), threading.Event()
        finish = TableFileWriter.finish

        def waiting(writer: TableFileWriter) -> object:
            if not self.reached.is_set():
                self.reached.set()
                self.opened.wait(PATIENCE_S)
            return finish(writer)

        monkeypatch.setattr(TableFileWriter, "finish", waiting)


@pytest.mark.parametrize("text", ["BACKUP INTO '{}'", "BACKUP CLUSTER INTO '{}'"])
def test_the_second_backup_is_refused(one: Connection, other: Connection, place: str, text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    respelled = place.replace("/d?", "/d/?") if "://" in place else f"file://{place}/"
    for kind in ("", " INCREMENTAL"):
        one.execute("UPDATE t SET id = -id")
        gate = Gate(monkeypatch)
        with ThreadPoolExecutor() as pool:
            first = pool.submit(outcome, one, text.format(place) + kind)
            assert gate.reached.wait(PATIENCE_S)
            refusals = [outcome(each, text.format(respelled) + kind) for each in (one, other)]
            gate.opened.set()
        assert (first.result(), refusals) == (None, ["55006", "55006"])
    assert checked_rows(one, place) == [10, 10]


def test_of_backups_that_begin_at_once_exactly_one_succeeds(one: Connection, other: Connection, store: ObjectStore) -> None:
    together, marked = threading.Barrier(3), threading.Barrier(3)

    def meet(method: str, path: str) -> None:
        """Let all write their markers before any looks at those of the others."""
        for barrier, is_due in ((together, "uploads" in path), (marked, method == "GET" and together.broken)):
            if is_due and not barrier.broken:
                try:
                    barrier.wait(PATIENCE_S)
                    barrier.abort()
                except threading.BrokenBarrierError:
                    pass

    store.before = meet
    with ThreadPoolExecutor() as pool:
        found = list(pool.map(lambda each: outcome(each, f"BACKUP INTO '{store.url('b/d')}'"), (one, one, other)))
    assert found.count(None) == 1
    assert set(found) <= {None, "55006", "42710"}
    assert checked_rows(one, store.url("b/d")) == [20 if found[2] is None else 10]


def test_a_silent_writer_is_replaced_and_writes_no_more(one: Connection, store: ObjectStore, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, seconds in (("BEAT_S", PATIENCE_S), ("SILENT_S", 0.0)):
        monkeypatch.setattr(directory_lock, name, seconds)
    gate, text = Gate(monkeypatch), f"BACKUP INTO '{store.url('b/d')}'"
    with ThreadPoolExecutor() as pool:
        paused = pool.submit(outcome, one, text)
        assert gate.reached.wait(PATIENCE_S)
        second = outcome(one, text)
        monkeypatch.setattr(directory_lock, "HOLD_S", 0.0)
        written: list[str] = []
        store.before = lambda method, path: written.append(path) if method != "GET" and ".writers" not in path else None
        gate.opened.set()
    assert (second, paused.result(), written) == (None, "55006", [])
    assert checked_rows(one, store.url("b/d")) == [10]


def test_the_remains_of_a_killed_backup_are_removed(one: Connection, tmp_path: Path) -> None:
    for name in (".lock", "unfinished.json.partial", "7-0001.parquet.partial"):
        (tmp_path / name).touch()
    one.execute(f"BACKUP INTO '{tmp_path}'")
    assert outcome(one, f"BACKUP TABLE none INTO '{tmp_path}/new'") == "42P01"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["1-0001.parquet", "backup.json", "schema.sql"]


@pytest.mark.parametrize("status", [500, 503])
def test_backup_and_restore_outlast_outages(one: Connection, store: ObjectStore, status: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_stores, "PAUSE_MAX_S", 0.0)
    monkeypatch.setattr(object_stores, "PAUSE_MIN_S", 0.0)
    failures = {"POST": 40, "HEAD": 40}

    def fail(method: str, path: str) -> int | None:
        if ".parquet" not in path or not failures.get(method):
            return None
        failures[method] -= 1
        return status

    store.before = fail
    one.execute(f"BACKUP INTO '{store.url('b/d')}'")
    assert one.execute(f"RESTORE FROM '{store.url('b/d')}' INTO after_{status}").rowcount == 10
    one.execute(f"DROP DATABASE after_{status}")
    assert failures == {"POST": 0, "HEAD": 0}
    store.before = lambda method, path: status
    monkeypatch.setattr(object_stores, "OUTAGE_S", 0.0)
    assert outcome(one, f"SHOW BACKUP '{store.url('b/d')}'") == "58030"


@pytest.mark.parametrize("text", ["BACKUP INTO '{}'", "RESTORE FROM '{}'"])
def test_a_timeout_ends_a_wait_for_the_server(one: Connection, store: ObjectStore, text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_stores, "GRACE_S", 0.0)
    thawed, requests = threading.Event(), []
    store.before = lambda method, path: requests.append(path) or (thawed.wait(PATIENCE_S) and None)
    found = outcome(one, f"SET statement_timeout = '200ms'; {text.format(store.url('b/d'))}")
    thawed.set()
    assert (found, len(requests) <= 1) == ("57014", True)


def test_a_missing_bucket_is_an_error_unless_it_may_be_created(one: Connection, store: ObjectStore) -> None:
    for text in ("SHOW BACKUPS IN '{}'", "BACKUP INTO '{}'", "RESTORE FROM LATEST IN '{}'"):
        with pytest.raises(dsdb.OperationalError, match="no such file or bucket") as caught:
            one.execute(text.format(store.url("new/d")))
        assert "allow_bucket_creation" in str(caught.value.hint)
    assert one.execute(f"SHOW BACKUPS IN '{store.url('b/empty')}'").fetchall() == []
    one.execute(f"BACKUP INTO '{store.url('new/d')}&allow_bucket_creation=true'")
    one.execute(f"COPY t TO '{store.url('newer/t.csv')}&allow_bucket_creation=true'")
    assert (checked_rows(one, store.url("new/d")), list(store.buckets["newer"])) == ([10], ["t.csv"])


def test_objects_are_read_with_few_requests_over_one_connection(one: Connection, store: ObjectStore) -> None:
    store.buckets["b"]["d/rows.csv"] = data = b"word\n" + (b"x" * 999 + b"\n") * 8_000
    for _ in range(3):
        assert Folder(store.url("b/d")).read("rows.csv") == data
    assert (len(store.read), len(store.connections)) == (3, 1)
    assert one.execute(f"SELECT count(*) FROM read_csv('{store.url('b/d/rows.csv')}')").fetchall() == [(8_000,)]
    assert len(store.read) < 30


def test_a_schedule_takes_no_other_backup_for_its_own(one: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup_schedules, "PAUSES_S", (0.5,))
    (tmp_path / "d").mkdir()
    (tmp_path / "link").symlink_to("d")
    create = "CREATE SCHEDULE {} FOR BACKUP {} INTO '{}' RECURRING '@yearly'"
    one.execute(create.format("a", "CLUSTER", tmp_path / "d"))
    assert outcome(one, create.format("b", "TABLE t", f"file://{tmp_path}/./d/")) == "22023"
    one.execute(create.format("b", "TABLE t", tmp_path / "link"))
    # A year later both are due, with the same name for their backups.
    wall_ms = SystemClock.wall_ms
    monkeypatch.setattr(SystemClock, "wall_ms", lambda clock: wall_ms(clock) + 367 * 86_400_000)
    wait_for(lambda: all(row[3] for row in one.execute("SHOW SCHEDULES").fetchall()))
    assert [row[4] for row in one.execute("SHOW SCHEDULES").fetchall()].count(None) == 1


def test_an_incremental_backup_of_the_cluster_reports_all_its_bytes(other: Connection, tmp_path: Path) -> None:
    def size() -> int:
        return sum(path.stat().st_size for path in tmp_path.rglob("*.parquet"))

    other.execute(f"BACKUP CLUSTER INTO '{tmp_path}'")
    before = size()
    for name in ("stays", "goes"):
        other.execute(f"CREATE DATABASE {name} TEMPLATE defaultdb")
    other.execute("DROP DATABASE goes")
    found = other.execute(f"BACKUP CLUSTER INTO '{tmp_path}' INCREMENTAL").fetchall()
    assert sum(row[-1] for row in found) == size() - before > 0
