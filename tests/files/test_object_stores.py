"""Files in object stores: every way to read or write files works with S3 URLs, and errors name the object without its access key."""

from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner, Result

import dsdb
from dsdb.cli.main import main
from dsdb.driver.connection import Connection
from dsdb.files import object_stores
from dsdb.files.folders import Folder
from dsdb.files.locations import files_of, inside, located, public_name, unreachable
from dsdb.files.row_files import format_of
from tests.files.object_store import LIMITED_KEY, SECRET, ObjectStore


@pytest.fixture(scope="module")
def store() -> Iterator[ObjectStore]:
    with ObjectStore("rows") as opened:
        yield opened


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Connection, str]]:
    # Keep the connection open, so that commands use its node.
    directory = tmp_path_factory.mktemp("node") / "db"
    with dsdb.connect(directory, autocommit=True) as connection:
        connection.execute("CREATE TABLE source (id INT PRIMARY KEY, word TEXT)")
        connection.execute("INSERT INTO source SELECT n, 'w' || n FROM generate_series(1, 1000) AS s (n)")
        yield connection, str(directory)


@pytest.fixture
def target(node: tuple[Connection, str]) -> Iterator[Connection]:
    connection, _ = node
    connection.execute("CREATE TABLE target (id INT PRIMARY KEY, word TEXT)")
    yield connection
    connection.execute("DROP TABLE target")


def run(*arguments: object) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


@pytest.mark.parametrize("file", ["a.parquet", "a b/[1]%.csv.gz", "a.arrow", "a.jsonl"])
def test_rows_copied_to_an_object_store_load_again(store: ObjectStore, target: Connection, file: str) -> None:
    url = store.url(f"rows/copied/{file}").replace("'", "''")
    assert target.execute(f"COPY source TO '{url}'").rowcount == 1000
    assert f"copied/{file}" in store.buckets["rows"]
    if "[" not in file:
        assert target.execute(f"COPY target FROM '{url}'").rowcount == 1000
        assert target.execute("SELECT count(*) FROM source JOIN target USING (id, word)").fetchall() == [(1000,)]


def test_import_and_export_accept_object_stores(store: ObjectStore, node: tuple[Connection, str], target: Connection) -> None:
    _, url = node
    exported = run("export", "source", store.url("rows/parts/1.parquet"), "--url", url)
    assert (exported.exit_code, exported.stdout) == (0, "s3://rows/parts/1.parquet: 1000 rows exported\n"), exported.output
    imported = run("import", "target", store.url("rows/parts/*.parquet"), "--url", url)
    assert (imported.exit_code, imported.stdout) == (0, "target: 1000 rows imported\n"), imported.output
    assert run("dump", store.url("rows/dump"), "--url", url).exit_code == 0
    assert "dump/manifest.json" in store.buckets["rows"]
    assert "holds a dump already" in run("dump", store.url("rows/dump"), "--url", url).stderr
    with dsdb.connect(Path(url).with_name("other"), autocommit=True) as other:
        loaded = run("import", "--dump", store.url("rows/dump"), "--url", Path(url).with_name("other"))
        assert loaded.exit_code == 0, loaded.output
        assert other.execute("SELECT count(*), sum(id) FROM source").fetchall() == [(1000, 500500)]


def test_nodes_keep_backups_in_object_stores(store: ObjectStore, node: tuple[Connection, str]) -> None:
    connection, _ = node
    place = store.url("rows/backup")
    assert connection.execute(f"BACKUP INTO '{place}'").fetchall()[0][1] == "s3://rows/backup"
    connection.execute(f"INSERT INTO source VALUES (0, 'late'); BACKUP INTO '{place}' INCREMENTAL")
    assert "backup/0001/backup.json" in store.buckets["rows"]
    connection.execute(f"RESTORE FROM '{place}' INTO restored; DELETE FROM source WHERE id = 0")
    with connection.clone("restored") as restored:
        assert restored.execute("SELECT count(*), max(word) FROM source").fetchall() == [(1001, "w999")]
    with pytest.raises(dsdb.ProgrammingError, match=r"s3://rows/backup holds a backup already") as refused:
        connection.execute(f"BACKUP INTO '{place}'")
    assert SECRET not in str(refused.value)
    connection.execute(f"CREATE SCHEDULE kept FOR BACKUP INTO '{store.url('rows/kept')}' RECURRING '@yearly'")
    connection.execute("ALTER BACKUP SCHEDULE kept EXECUTE IMMEDIATELY")
    while (shown := connection.execute("SHOW SCHEDULES").fetchall()[0])[3] is None:
        assert shown[4] is None, "why it failed"
    assert SECRET not in str(shown)
    assert any(name.startswith("kept/20") and name.endswith("/backup.json") for name in store.buckets["rows"])
    connection.execute("DROP SCHEDULE kept")


def test_keys_that_are_limited_to_a_prefix_and_may_not_delete_are_enough(store: ObjectStore, node: tuple[Connection, str]) -> None:
    connection, url = node
    place = store.url("rows/own/backup", key=LIMITED_KEY).replace(SECRET, "with/slash+plus")
    connection.execute(f"BACKUP INTO '{place}'; BACKUP INTO '{place}' INCREMENTAL; CHECK BACKUP '{place}'")
    assert connection.execute(f"RESTORE FROM '{place}' INTO limited").fetchall()[0][1] == "s3://rows/own/backup"
    assert "slash" not in str(connection.execute("SHOW JOBS").fetchall())
    assert run("dump", store.url("rows/own/dump", key=LIMITED_KEY), "--url", url).exit_code == 0
    assert store.denied == []


@pytest.mark.long
def test_the_latest_backup_of_a_cluster_is_found_with_limited_keys(store: ObjectStore) -> None:
    collection = store.url("rows/own/cluster", key=LIMITED_KEY)
    with dsdb.connect(autocommit=True) as old, dsdb.connect(autocommit=True) as new:
        for name in ("tuesday", "monday"):
            old.execute(f"CREATE ROLE {name}; BACKUP CLUSTER INTO '{store.url(f'rows/own/cluster/{name}', key=LIMITED_KEY)}'")
        old.execute(f"CREATE TABLE t AS SELECT 1 AS id; ALTER TABLE t OWNER TO monday; BACKUP INTO LATEST IN '{collection}'")
        listed = old.execute(f"SHOW BACKUPS IN '{collection}'").fetchall()
        assert [(row[0], row[5]) for row in listed] == [("s3://rows/own/cluster/monday", 1), ("s3://rows/own/cluster/tuesday", 0)]
        new.execute(f"RESTORE CLUSTER FROM LATEST IN '{collection}'")
        assert new.execute("SELECT id, tableowner FROM t, pg_tables WHERE tablename = 't'").fetchall() == [(1, "monday")]
    assert store.denied == []


def test_a_failed_upload_leaves_the_object_as_it_was(store: ObjectStore, target: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_stores, "SPOOLED_BYTES", 100)
    url = store.url("rows/own/kept.csv", key=LIMITED_KEY)
    target.execute(f"COPY source TO '{url}'")
    whole = store.buckets["rows"]["own/kept.csv"]
    assert whole.endswith(b"1000,w1000\n")
    with pytest.raises(dsdb.DataError, match="division by zero"):
        target.execute(f"COPY (SELECT 1 / (n - 300000) FROM generate_series(1, 300000) s (n)) TO '{url}'")
    monkeypatch.setattr(store, "failing_part", 2)
    with pytest.raises(dsdb.OperationalError, match="access is denied"):
        Folder(store.url("rows/own", key=LIMITED_KEY)).write("kept.csv", bytes(21 << 20))
    assert (store.buckets["rows"]["own/kept.csv"], store.denied) == (whole, [])


def test_queries_read_from_object_stores(store: ObjectStore, target: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    target.execute(f"COPY (SELECT * FROM source WHERE id < 5) TO '{store.url('rows/q/x.csv')}' (HEADER)")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "tester")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    plain = f"s3://rows/q?endpoint_override={store.endpoint}&scheme=http&region=us-east-1"
    assert target.execute(f"SELECT sum(id) FROM read_csv('{plain}')").fetchall() == [(10,)]


@pytest.mark.parametrize(
    ("path", "key", "state", "words"),
    [
        ("nowhere/x.parquet", "tester", "58P01", "s3://nowhere/x.parquet: there is no such file or bucket"),
        ("rows/missing.parquet", "tester", "58P01", "s3://rows/missing.parquet: there is no such file or bucket"),
        ("rows/missing/*.parquet", "tester", "58P01", "there (are no|is no such) file"),
        ("rows/x.parquet", "stranger", "42501", "s3://rows/x.parquet: access is denied"),
    ],
)
def test_a_missing_or_denied_object_is_named(store: ObjectStore, target: Connection, path: str, key: str, state: str, words: str) -> None:
    url = store.url(path, key=key)
    texts = [f"COPY target FROM '{url}'", f"SELECT * FROM read_parquet('{url}')"]
    if "missing" not in path:
        texts.append(f"COPY source TO '{url}'")
    for text in texts:
        with pytest.raises(dsdb.Error, match=words) as caught:
            target.execute(text)
        assert caught.value.sqlstate == state, text
        assert SECRET not in str(caught.value)
    assert target.execute("SELECT count(*) FROM target").fetchall() == [(0,)]


@pytest.mark.parametrize(
    ("url", "state", "words"),
    [
        (
            "gs://anonymous@rows/x.csv?endpoint_override=127.0.0.1:1&scheme=http&retry_limit_seconds=1",
            "58030",
            "gs://rows/x.csv: the server does not answer",
        ),
        ("hdfs://127.0.0.1:1/x.csv", "0A000", "hdfs://127.0.0.1:1/x.csv: HDFS is read and written by Hadoop's own library"),
        ("s3://k:secret@rows/x.csv?endpoint_override=127.0.0.1:1&region=r&x=1", "0A000", "s3://rows/x.csv: Unexpected query parameter"),
        ("ftp://k:secret@rows/x.csv", "0A000", "ftp://rows/x.csv: "),
        ("s3://k:secret@/x.csv?endpoint_override=127.0.0.1:1&scheme=http", "22023", "s3:///x.csv names no bucket"),
    ],
    ids=["gs", "hdfs", "option", "ftp", "bucket"],
)
def test_unreachable_and_unsupported_stores_are_reported(target: Connection, url: str, state: str, words: str) -> None:
    with pytest.raises(dsdb.Error, match=words) as caught:
        target.execute(f"COPY target FROM '{url}'")
    assert caught.value.sqlstate == state
    assert "secret" not in str(caught.value)


def test_an_unreachable_endpoint_is_distinguished_from_a_missing_file() -> None:
    # The message is copied here, because pyarrow tries for six seconds before it raises.
    said = "When getting information for key 'a' in bucket 'b': AWS Error NETWORK_CONNECTION during HeadObject operation: curlCode: 7"
    error = unreachable("s3://b/a", OSError(said))
    assert (error.sqlstate, "endpoint_override" in (error.hint or "")) == ("58030", True)


def test_only_needed_columns_and_row_groups_are_read(store: ObjectStore, target: Connection) -> None:
    rows = pa.table({"id": pa.array(range(100_000), pa.int32()), "word": [f"{n:0100}" for n in range(100_000)]})
    sink = pa.BufferOutputStream()
    pq.write_table(rows, sink, row_group_size=10_000, compression="none", use_dictionary=False)
    store.buckets["rows"]["big.parquet"] = sink.getvalue().to_pybytes()
    size = len(store.buckets["rows"]["big.parquet"])

    def given(sql: str) -> tuple[list[object], float]:
        store.read.clear()
        found = target.execute(sql.replace("BIG", f"read_parquet('{store.url('rows/big.parquet')}')")).fetchall()
        return found, sum(count for _, count in store.read) / size

    whole, all_of_it = given("SELECT count(*), max(word) FROM BIG")
    assert (whole, all_of_it > 0.9) == ([(100_000, f"{99_999:0100}")], True)
    assert given("SELECT sum(id) FROM BIG")[1] < 0.3
    some, of_it = given("SELECT count(*), max(word) FROM BIG WHERE id BETWEEN 20000 AND 20009")
    assert (some, of_it < 0.3) == ([(10, f"{20_009:0100}")], True)


def test_object_names_are_parsed_as_urls() -> None:
    assert public_name("s3://k:s@b/part-?.parquet?region=x") == "s3://b/part-?.parquet"
    assert format_of("s3://b/x.csv.gz?region=x") == "csv"
    assert inside("s3://b/d/?region=x", "f") == "s3://b/d/f?region=x"
    assert inside("d", "f") == "d/f"
    assert located("gs://anonymous@b/100% [1].csv?endpoint_override=127.0.0.1:1").path == "b/100% [1].csv"
    assert [file.name for file in files_of("no/such.csv")] == ["no/such.csv"]
