"""The generated function of a write keeps indexes right whenever it stores its rows, and kept actions of foreign keys follow changes."""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.execute.writes import foreign_keys, referring_rows, steps
from dsdb.sql.execute.writes.writing import Writing
from dsdb.txn.state import TxnState

INDEXED = [f"c{number}" for number in range(30)]
"""So many indexes take several functions."""


@pytest.fixture(scope="module")
def db() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        yield connection


@pytest.mark.parametrize("pending_bytes_max", [0, steps.PENDING_BYTES_MAX])
def test_rows_take_the_keys_that_others_free(db: Connection, monkeypatch: pytest.MonkeyPatch, pending_bytes_max: int) -> None:
    monkeypatch.setattr(steps, "PENDING_BYTES_MAX", pending_bytes_max)
    table = f"t{pending_bytes_max}"
    columns = "".join(f", {name} int DEFAULT 0, UNIQUE ({name}, id)" for name in INDEXED)
    db.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, u int UNIQUE, a int, tags int[]{columns})")
    db.execute(f"CREATE INDEX ON {table} (a); CREATE INDEX ON {table} USING gin (tags)")
    db.execute(f"INSERT INTO {table} (id, u, a, tags) VALUES (1, 1, 0, '{{7}}'), (2, 2, 0, '{{7}}'), (3, 3, 0, '{{7, 8}}')")
    db.execute(f"UPDATE {table} SET id = id + 1, u = 4 - u")
    db.execute(
        f"MERGE INTO {table} USING (VALUES (1), (2)) AS s (id) ON {table}.id = s.id "
        "WHEN NOT MATCHED THEN INSERT (id, u, a, tags) VALUES (s.id, 3, 0, '{8}') WHEN MATCHED THEN DELETE"
    )
    for statement in (f"UPDATE {table} SET u = 1 WHERE id > 2", f"INSERT INTO {table} (id, u) VALUES (8, 8), (9, 8)"):
        with pytest.raises(dsdb.IntegrityError, match="_u_key"):
            db.execute(statement)
    assert db.execute(f"SELECT id, u FROM {table} ORDER BY id").fetchall() == [(1, 3), (3, 2), (4, 1)]
    for condition, ids in (
        ("a = 0", [1, 3, 4]),
        ("u = 3", [1]),
        ("tags @> '{7}'", [3, 4]),
        ("tags @> '{8}'", [1, 4]),
        ("c29 = 0", [1, 3, 4]),
    ):
        assert sorted(db.execute(f"SELECT id FROM {table} WHERE {condition}").fetchall()) == [(id_,) for id_ in ids], condition


def test_an_upsert_that_stores_early_does_not_read_its_own_rows(db: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(steps, "PENDING_BYTES_MAX", 0)
    db.execute("CREATE TABLE early (id int PRIMARY KEY, n int); INSERT INTO early SELECT generate_series(1, 600), 0")
    values = ", ".join(f"({number})" for number in range(1, 601))
    earlier = "SELECT n FROM early e WHERE e.id = excluded.id / 9 + 1"
    db.execute(f"INSERT INTO early (id) VALUES {values} ON CONFLICT (id) DO UPDATE SET n = ({earlier}) + 1")
    assert db.execute("SELECT DISTINCT n FROM early").fetchall() == [(1,)]


@pytest.mark.parametrize(("table", "action"), [("skipping", "NOTHING"), ("updating", "UPDATE SET n = 1")])
def test_an_upsert_stores_its_rows_at_the_limit_of_bytes(db: Connection, monkeypatch: pytest.MonkeyPatch, table: str, action: str) -> None:
    store, pending = Writing.store, []

    def recording(writing: Writing, known=()):
        pending.append(len(writing.writes))
        return store(writing, known)

    monkeypatch.setattr(steps, "PENDING_BYTES_MAX", 0)
    monkeypatch.setattr(Writing, "store", recording)
    db.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, n int)")
    assert db.execute(f"INSERT INTO {table} SELECT generate_series(1, 20), 0 ON CONFLICT (id) DO {action}").rowcount == 20
    assert max(pending) == 1


def test_a_kept_action_follows_the_catalogue_and_the_session(db: Connection) -> None:
    db.execute("""
        CREATE TABLE parents (id int PRIMARY KEY);
        CREATE TABLE children (id int PRIMARY KEY, parent int DEFAULT 0 REFERENCES parents ON DELETE SET DEFAULT, note text);
        INSERT INTO parents SELECT generate_series(0, 9);
        INSERT INTO children SELECT n, n FROM generate_series(1, 6) n""")
    function = "CREATE OR REPLACE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.note := '{}'; RETURN NEW; END $$"
    changes = [
        (function.format("first"), (0, None)),
        ("CREATE TRIGGER note BEFORE UPDATE ON children FOR EACH ROW EXECUTE FUNCTION note()", (0, "first")),
        (function.format("second"), (0, "second")),
        ("ALTER TABLE children ALTER parent SET DEFAULT 9", (9, "second")),
        ("SET session_replication_role = replica", (5, None)),
        ("RESET session_replication_role", (9, "second")),
    ]
    for number, (change, expected) in enumerate(changes, 1):
        db.execute(change)
        db.execute("DELETE FROM parents WHERE id = $1", (number,))
        assert db.execute("SELECT parent, note FROM children WHERE id = $1", (number,)).fetchall() == [expected], change


@pytest.mark.parametrize(("key", "mode"), [("sale, number", "postgres"), ("number, sale", "postgres"), ("number, sale", "strict")])
def test_a_cascade_finds_more_rows_than_it_first_asks_for(db: Connection, monkeypatch: pytest.MonkeyPatch, key: str, mode: str) -> None:
    monkeypatch.setattr(foreign_keys, "KEYS_READ_MAX", 8)
    monkeypatch.setattr(referring_rows, "KEYS_READ_MAX", 8)
    monkeypatch.setattr(referring_rows, "SPANS_SCANNED_MAX", 4)
    db.execute(f"SET isolation_mode = {mode}")
    db.execute(f"""
        DROP TABLE IF EXISTS lines, sales;
        CREATE TABLE sales (id int PRIMARY KEY);
        CREATE TABLE lines (sale int REFERENCES sales ON DELETE CASCADE, number int, PRIMARY KEY ({key}));
        CREATE INDEX ON lines (sale);
        INSERT INTO sales SELECT generate_series(1, 12);
        INSERT INTO lines SELECT id, generate_series(1, id) FROM sales""")
    for last in (2, 5, 11):
        db.execute("DELETE FROM sales WHERE id <= $1", (last,))
        assert db.execute("SELECT min(sale), count(*) FROM lines").fetchall() == [(last + 1, sum(range(last + 1, 13)))]


@pytest.mark.parametrize("mode", ["strict", "postgres"])
@pytest.mark.parametrize("is_flushed", [False, True])
def test_an_insert_finds_a_duplicate_among_the_rows_that_it_has_stored(
    db: Connection, monkeypatch: pytest.MonkeyPatch, mode: str, is_flushed: bool
) -> None:
    db.execute(f"SET isolation_mode = {mode}; DROP TABLE IF EXISTS twice; CREATE TABLE twice (id int PRIMARY KEY, u int UNIQUE)")
    with monkeypatch.context() as patch:
        patch.setattr(steps, "PENDING_BYTES_MAX", 0)
        if is_flushed:
            patch.setattr(TxnState, "is_full", property(lambda txn: bool(txn.buffered_writes)))
        for last, index in (("(1, 9)", "twice_pkey"), ("(9, 1)", "twice_u_key")):
            with pytest.raises(dsdb.IntegrityError, match=index):
                db.execute(f"INSERT INTO twice VALUES (1, 1), (2, 2), {last}")
    assert db.execute("SELECT count(*) FROM twice").fetchall() == [(0,)]


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_a_parent_that_the_transaction_has_written_stays_referred_to(db: Connection, mode: str) -> None:
    db.execute(f"""SET isolation_mode = {mode}; DROP TABLE IF EXISTS lower, upper;
        CREATE TABLE upper (id int PRIMARY KEY); CREATE TABLE lower (id int REFERENCES upper)""")
    for statements in (
        "INSERT INTO lower VALUES (1); DELETE FROM upper",
        "DELETE FROM upper; INSERT INTO lower VALUES (1)",
        "WITH added AS (INSERT INTO lower VALUES (1) RETURNING id) DELETE FROM upper USING added",
        "SAVEPOINT s; INSERT INTO upper VALUES (2); ROLLBACK TO s; INSERT INTO lower VALUES (2)",
    ):
        db.execute("BEGIN; INSERT INTO upper VALUES (1)")
        with pytest.raises(dsdb.IntegrityError, match="lower_id_fkey"):
            db.execute(statements)
        db.execute("ROLLBACK")
