"""CREATE DATABASE … TEMPLATE copies a database as it was at one moment, whole or not at all."""

import threading
from collections.abc import Iterator
from contextlib import closing

import pytest
from faulty_schemas import SCHEMA

import dsdb
from dsdb.backup import index_copies
from dsdb.backup.index_copies import IndexCopies
from dsdb.backup.new_oids import NewOids
from dsdb.driver.connection import Connection
from dsdb.jobs import VersionHolds
from dsdb.sql.catalog.catalog import IndexGarbage
from dsdb.sql.catalog.catalog_rows import garbage_key
from dsdb.sql.catalog.temporary import all_listed, discard
from dsdb.sql.errors import DiskFullError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.ports.transactions import AmbiguousCommitError
from tests.backup.databases import SHOWN, entered, rows, state


@pytest.fixture(scope="module")
def node() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE DATABASE small")
        with entered(opened, "small") as small:
            small.execute("CREATE TABLE t (id SERIAL PRIMARY KEY, n INT UNIQUE); INSERT INTO t (n) VALUES (10), (20)")
        yield opened


def sqlstate_of(connection: Connection, text: str) -> str | None:
    with pytest.raises(dsdb.Error) as caught:
        connection.execute(text)
    return caught.value.sqlstate


def now(connection: Connection) -> str:
    return str(rows(connection, "SELECT clock_timestamp()::text FROM pg_sleep(0.01)")[0][0])


@pytest.mark.long
def test_a_clone_has_all_objects_and_goes_its_own_way(node: Connection) -> None:
    with entered(node, "faulty", is_new=True) as source:
        source.execute(f"SET check_immutability = off; {SCHEMA}")
        node.execute("CREATE DATABASE again TEMPLATE faulty")
        before = state(source)
        with entered(node, "again") as copy:
            assert state(copy) == before
            assert [rows(copy, text) for text in SHOWN] == [rows(source, text) for text in SHOWN]
            copy.execute("INSERT INTO borrowers DEFAULT VALUES; INSERT INTO owners (id) VALUES (3)")
            assert state(source) == before
            source.execute("INSERT INTO borrowers DEFAULT VALUES; INSERT INTO owners (id) VALUES (3)")
            after = state(source)
            node.execute("DROP DATABASE faulty")
            assert state(copy) == after
            assert sqlstate_of(copy, "DELETE FROM owners") == "23503"


@pytest.mark.parametrize("few_rows", [1, 512])
def test_rows_of_old_layouts_and_all_kinds_of_indexes_are_copied(node: Connection, monkeypatch: pytest.MonkeyPatch, few_rows: int) -> None:
    monkeypatch.setattr(index_copies, "FEW_ROWS", few_rows)
    monkeypatch.setattr(index_copies, "PART_BYTES", 2000)
    monkeypatch.setattr(bulk_limits, "BLOCK_ROWS_MIN", 20)
    with entered(node, f"layouts{few_rows}", is_new=True) as source:
        source.execute("CREATE TABLE t (id INT, gone INT, u INT UNIQUE, s TEXT, PRIMARY KEY (id) USING HASH WITH (buckets = 3))")
        source.execute("CREATE INDEX ON t (lower(s) DESC) INCLUDE (u) WHERE id < 9")
        source.execute("INSERT INTO t SELECT i, i, nullif(i % 2, 0) * i, 'S' || i FROM generate_series(1, 60) i")
        source.execute("ALTER TABLE t DROP gone; ALTER TABLE t ADD later TEXT DEFAULT 'old'; ANALYZE t")
        node.execute(f"CREATE DATABASE copy{few_rows} WITH TEMPLATE = Layouts{few_rows}")
        with entered(node, f"copy{few_rows}") as copy:
            assert rows(copy, "TABLE t ORDER BY id") == rows(source, "TABLE t ORDER BY id")
            assert rows(copy, "SELECT later FROM t WHERE id = 7") == [("old",)]
            assert rows(copy, "SHOW CONSISTENCY FROM INDEXES") == []
            assert rows(copy, "SELECT reltuples FROM pg_class WHERE relname = 't'") == [(60,)]


def test_the_past_of_a_dropped_database_is_cloned(node: Connection) -> None:
    earlier = now(node)
    node.execute("CREATE DATABASE lost TEMPLATE small")
    moment = now(node)
    with entered(node, "lost") as lost:
        lost.execute("DELETE FROM t")
    node.execute("DROP DATABASE lost")
    assert sqlstate_of(node, f"CREATE DATABASE found TEMPLATE lost AS OF SYSTEM TIME '{earlier}'") == "3D000"
    node.execute(f"CREATE DATABASE found TEMPLATE lost AS OF SYSTEM TIME '{moment}'")
    with entered(node, "found") as found:
        found.execute("INSERT INTO t (n) VALUES (30)")
        assert rows(found, "TABLE t ORDER BY id") == [(1, 10), (2, 20), (3, 30)]


@pytest.mark.parametrize(
    ("text", "sqlstate"),
    [
        ("CREATE DATABASE b TEMPLATE nothing", "3D000"),
        ("CREATE DATABASE small TEMPLATE small", "42P04"),
        ("CREATE DATABASE b TEMPLATE small AS OF SYSTEM TIME '+1h'", "22023"),
        ("CREATE DATABASE b AS OF SYSTEM TIME '-1s'", "42601"),
        ("CREATE DATABASE b TEMPLATE small IS_TEMPLATE maybe", "42601"),
        ("ALTER DATABASE small TEMPLATE small", "42601"),
        ("BEGIN; CREATE DATABASE b TEMPLATE small", "25001"),
    ],
)
def test_bad_statements_are_refused(node: Connection, text: str, sqlstate: str) -> None:
    with closing(entered(node, "defaultdb")) as connection:
        assert sqlstate_of(connection, text) == sqlstate


def test_a_user_reads_no_more_in_a_clone_than_in_its_template(node: Connection) -> None:
    node.execute("CREATE ROLE ann CREATEDB; CREATE ROLE bob; CREATE DATABASE guarded TEMPLATE small")
    with entered(node, "guarded") as source:
        source.execute("GRANT SELECT ON t TO ann; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (n = 10)")
        source.execute("ALTER DATABASE guarded SET app.secret = 'x'; SET ROLE ann")
        assert sqlstate_of(source, "CREATE DATABASE anns TEMPLATE guarded") == "42501"
        assert sqlstate_of(source, "ALTER DATABASE guarded IS_TEMPLATE true") == "42501"
        node.execute("ALTER DATABASE guarded WITH IS_TEMPLATE true ALLOW_CONNECTIONS false")
        assert sqlstate_of(node, "DROP DATABASE guarded") == "42809"
        with pytest.raises(dsdb.Error, match="not currently accepting connections"):
            entered(node, "guarded")
        source.execute("CREATE DATABASE anns TEMPLATE guarded")
        assert sqlstate_of(source, f"CREATE DATABASE past TEMPLATE anns AS OF SYSTEM TIME '{now(node)}'") == "42501"
        source.execute("SET ROLE bob")
        assert sqlstate_of(source, "CREATE DATABASE bobs TEMPLATE guarded") == "42501"
    with entered(node, "anns") as copy:
        copy.execute("SET ROLE ann")
        assert rows(copy, "SELECT n, current_setting('app.secret', true) FROM t") == [(10, None)]
        assert sqlstate_of(copy, "ALTER TABLE t DISABLE ROW LEVEL SECURITY") == "42501"
    listed = "SELECT datname, datdba::regrole::text, datistemplate, datallowconn FROM pg_database WHERE datname IN ('anns', 'guarded')"
    assert sorted(rows(node, listed)) == [("anns", "ann", False, True), ("guarded", "root", True, False)]


@pytest.mark.parametrize("fault", ["full disk", "taken for dead"])
def test_a_failed_clone_leaves_only_garbage(node: Connection, monkeypatch: pytest.MonkeyPatch, fault: str) -> None:
    write, seen = IndexCopies.write, []

    async def write_and_fail(self: IndexCopies, job) -> None:
        await write(self, job)
        txn = self._services.begin()
        [listed] = await all_listed(txn)
        seen.extend(listed.indexes)
        assert await VersionHolds(self._services.begin, oldest_reads=None).oldest_of_jobs() == self._past.read_ts
        if fault == "full disk":
            raise DiskFullError("the disk is full")
        discard(txn, listed)
        await txn.commit()

    async def look(self: IndexCopies, job) -> None:
        txn = self._services.begin()
        assert len(await all_listed(txn)) == 1
        assert None not in await txn.get([garbage_key(each) for each in seen])
        await write(self, job)

    monkeypatch.setattr(IndexCopies, "write", write_and_fail)
    assert sqlstate_of(node, "CREATE DATABASE failed TEMPLATE small") == ("53100" if fault == "full disk" else "55000")
    assert [type(each) for each in seen] == [IndexGarbage] * 2
    monkeypatch.setattr(IndexCopies, "write", look)
    node.execute("CREATE DATABASE failed TEMPLATE small; DROP DATABASE failed")


def test_a_part_with_an_unknown_outcome_is_written_again(node: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    write_part, calls = IndexCopies._write_part, []

    async def lose_first_answer(self: IndexCopies, pieces, job) -> int:
        calls.append(await write_part(self, pieces, job))
        if len(calls) == 1:
            raise AmbiguousCommitError("no answer")
        return calls[-1]

    for owner, name, value in [(index_copies, "FEW_ROWS", 1), (index_copies, "PAUSE_S", 0), (bulk_limits, "BLOCK_ROWS_MIN", 1)]:
        monkeypatch.setattr(owner, name, value)
    monkeypatch.setattr(IndexCopies, "_write_part", lose_first_answer)
    node.execute("CREATE DATABASE repeated TEMPLATE small")
    with entered(node, "repeated") as copy:
        assert (calls, rows(copy, "TABLE t ORDER BY id")) == ([2, 2], [(1, 10), (2, 20)])


@pytest.mark.long
def test_clones_are_consistent_beside_writes_and_schema_changes(node: Connection) -> None:
    changes = [
        "CREATE UNIQUE INDEX i ON accounts (code)",
        "ALTER TABLE accounts ADD extra SERIAL",
        "ALTER TABLE accounts ALTER code TYPE TEXT",
        "ALTER TABLE accounts DROP CONSTRAINT accounts_pkey, ADD PRIMARY KEY (code)",
        "ALTER TABLE accounts DROP extra",
        "DROP INDEX i",
    ]
    with entered(node, "bank", is_new=True) as bank, entered(node, "bank") as changer:
        bank.execute("CREATE TABLE accounts (id INT PRIMARY KEY, code INT, balance INT); CREATE INDEX ON accounts (balance)")
        bank.execute("INSERT INTO accounts SELECT i, i, 0 FROM generate_series(1, 3000) i")
        changing, count = threading.Thread(target=lambda: [changer.execute(text) for text in changes]), 0
        changing.start()
        while changing.is_alive():
            count += 1
            bank.execute("UPDATE accounts SET balance = balance + sign(id - 1500) WHERE id IN (?, ?)", (count, 3000 - count))
            node.execute(f"CREATE DATABASE bank{count} TEMPLATE bank")
        changing.join()
    for number in range(1, count + 1):
        with entered(node, f"bank{number}") as copy:
            totals = "SELECT count(DISTINCT code), sum(balance), count(*) FILTER (WHERE balance > 0) FROM accounts"
            assert rows(copy, totals) == [(3000, 0, number)]
            assert rows(copy, "SHOW CONSISTENCY FROM INDEXES") == []


def test_columns_of_objects_name_those_of_the_clone(node: Connection) -> None:
    with entered(node, "naming", is_new=True) as source:
        source.execute("""
            CREATE TABLE t (a int PRIMARY KEY); CREATE TYPE mood AS ENUM (); CREATE TYPE pair AS (r regclass, n int);
            CREATE TABLE notes (rel regclass PRIMARY KEY, type regtype UNIQUE, more regclass[], p pair, who regrole, n int);
            CREATE INDEX ON notes ((n + 1)) WHERE n > 0; CREATE INDEX ON notes USING HASH (type) WITH (buckets = 3);
            INSERT INTO notes VALUES ('t', 'mood', '{t,pg_class}', ROW('t', 1), 'root', 1), ('t_pkey', 'mood[]', '{}', NULL, NULL, 2),
                ('pg_class', NULL, NULL, NULL, 'pg_monitor', 0);
            CREATE TABLE log AS SELECT n, 't'::regclass AS rel FROM generate_series(1, 3000) n; CREATE INDEX ON log (rel);
            CREATE VIEW v AS SELECT count(*) FROM log WHERE rel = 't'::regclass""")
        source.execute("ALTER TABLE log ADD later regclass DEFAULT 'notes'")
        source.execute("ALTER TABLE notes SPLIT AT VALUES (2000)")
        node.execute("CREATE DATABASE naming_again TEMPLATE naming")
        with entered(node, "naming_again") as copy:
            assert state(copy) == state(source)
            assert rows(copy, "TABLE v") == [(3000,)]
            assert rows(copy, "SELECT n FROM notes WHERE rel = 't'::regclass AND type = 'mood'::regtype") == [(1,)]
            assert rows(copy, "SHOW CONSISTENCY FROM INDEXES") == []
        for index in ("((rel::oid))", "(n) WHERE rel::oid > 20000"):
            source.execute(f"CREATE INDEX computed ON notes {index}")
            assert sqlstate_of(node, "CREATE DATABASE naming_refused TEMPLATE naming") == "0A000"
            source.execute("DROP INDEX computed")


def test_the_id_of_an_object_that_a_copy_lacks_never_names_another() -> None:
    oids = NewOids({1: 2, 2: 3})
    assert [oids._new_id(number) for number in (1, 2, 3, 4)] == [2, 3, 1, 4]
