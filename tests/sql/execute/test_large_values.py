"""Statements read and send a large value only if they need it, and give the results that they give on whole rows."""

import contextlib
import itertools
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from unittest import mock

import pytest

import dsdb
from bench.calls.lockstep import Lockstep
from bench.calls.tracing import Tracer
from dsdb.driver.connection import Connection
from dsdb.sql.ddl.tables import table_change
from dsdb.storage import large_values
from dsdb.storage.encoding import reference_batches, references
from tests.differential.small_sizes import small_bulk_limits

COLUMNS = "id int PRIMARY KEY, views int NOT NULL DEFAULT 0, code int, body text, data bytea, doc jsonb"
FILL = """INSERT INTO t (id, code, body, data, doc) SELECT i, i, CASE WHEN i < 8 THEN repeat(md5(i::text), 200) WHEN i = 8 THEN 'short' END,
    repeat('ab', 900 * (i % 3))::bytea, jsonb_build_object('k', repeat('ü', 3000 * (i % 2))) FROM generate_series(1, 9) i"""
TABLE = [f"CREATE TABLE t ({COLUMNS})", FILL]
PARTS = [
    f"CREATE TABLE t ({COLUMNS}) PARTITION BY RANGE (id)",
    "CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (5)",
    "CREATE TABLE high (doc jsonb, data bytea, body text, code int, views int NOT NULL, id int PRIMARY KEY)",
    "ALTER TABLE t ATTACH PARTITION high DEFAULT",
    FILL,
]
ONE, ALL = "UPDATE t SET views = views + 1 WHERE id = 1", "UPDATE t SET views = views + 1"
UPSERT = "INSERT INTO t (id, code) SELECT i, i FROM generate_series(3, 11) i ON CONFLICT"
MERGE = "MERGE INTO t USING generate_series(2, 12) i ON id = i WHEN MATCHED AND i = 4 THEN DELETE WHEN MATCHED THEN UPDATE SET views ="
READS = ["SELECT * FROM t WHERE id = 1", "SELECT id, doc FROM t WHERE id IN (1, 2, 3, 5, 9) FOR UPDATE", "SELECT id, body, data FROM t"]
JOIN = "SELECT a.views, b.{} FROM t a JOIN t b ON b.id = a.code + 1 WHERE a.code = 2"


def trigger(body: str, how: str = "BEFORE UPDATE ON t FOR EACH ROW") -> list[str]:
    return [
        f"CREATE OR REPLACE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {body}; RETURN NEW; END$$",
        f"CREATE OR REPLACE TRIGGER g {how} EXECUTE FUNCTION f()",
    ]


def free(*statements: str) -> list[str]:
    """Mark statements that must neither read nor send a large value."""
    return [f"{each} -- free" for each in statements]


def failing(statement: str) -> str:
    return f"{statement} -- fails"


SCRIPTS = {
    "statements": [
        *TABLE,
        "CREATE UNIQUE INDEX ON t (code)",
        *free(ONE, ALL, f"{ALL} WHERE code > 3 RETURNING views", "SELECT sum(views) FROM t", JOIN.format("views")),
        *free("SELECT views FROM t WHERE id = 2", "SELECT views FROM t WHERE code < 4 FOR UPDATE SKIP LOCKED"),
        *free("SELECT (SELECT max(views) FROM t b WHERE b.id = a.code) FROM t a", f"{UPSERT} DO NOTHING", f"{MERGE} i"),
        *free(f"{UPSERT} (id) DO UPDATE SET views = t.views + 1", f"{UPSERT} (code) DO UPDATE SET views = 7"),
        *free("UPDATE t SET doc = NULL WHERE id = 3", "DELETE FROM t WHERE id = 6", "DELETE FROM t WHERE code = 7"),
        *free(failing("UPDATE t SET views = NULL"), failing("INSERT INTO t (id) VALUES (1)")),
        JOIN.format("body"),
        f"{ALL} WHERE length(body) > 1000 RETURNING old.doc",
        f"{ALL} WHERE EXISTS (SELECT FROM t b WHERE b.code = length(t.body) / 6400)",
        f"{MERGE} views + coalesce(length(data), 0)",
        f"{UPSERT} (id) DO UPDATE SET code = -t.id WHERE length(t.body) > 1000",
        "CREATE VIEW v AS SELECT id, views, length(body) AS size FROM t WHERE length(data) > 1000",
        "UPDATE v SET views = views + coalesce(size, 0)",
        "UPDATE t SET body = doc, id = id + 1 WHERE id > 2",
    ],
    "own writes": [
        *TABLE,
        *itertools.chain.from_iterable(
            (
                f"BEGIN ISOLATION LEVEL {level}",
                *free("SELECT views FROM t WHERE id = 1 FOR UPDATE"),
                *READS,
                *free(ONE, ALL, ONE),
                *(*READS, "SAVEPOINT s", "UPDATE t SET body = body || 'x' WHERE id = 1", ONE, ALL, *READS, "ROLLBACK TO s", *READS),
                *("UPDATE t SET body = body || 'y'", ALL, ONE, "COMMIT"),
            )
            for level in ("SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED")
        ),
    ],
    "definitions": [
        f"CREATE TABLE t ({COLUMNS}, words tsvector GENERATED ALWAYS AS (to_tsvector('simple', left(body, 9))) STORED, tags text[])",
        FILL,
        "UPDATE t SET tags = ARRAY[body, 'b']",
        "CREATE INDEX ON t USING gin (doc)",
        "CREATE INDEX ON t (code, md5(body))",
        *free("BEGIN", "SET LOCAL executor = rows", ONE, "COMMIT"),
        ALL,
        "ALTER TABLE t DROP tags, ADD extra text DEFAULT 'e'",
        *free(ONE, ALL),
        "UPDATE t SET code = code + 1",
        "SELECT id FROM t WHERE code = 3 AND md5(body) = md5(repeat(md5('2'), 200))",
        "ALTER TABLE t ADD CHECK (length(data) % 1800 = 0), ADD size int GENERATED ALWAYS AS (views + length(body)) STORED",
        ALL,
        "UPDATE t SET body = 'other' WHERE id = 2",
        "DELETE FROM t WHERE code > 6",
    ],
    "triggers": [
        *TABLE,
        *trigger('NEW.code := OLD."views" + 1'),
        *free(ONE, ALL),
        *(*trigger("NEW.views := NEW.views + coalesce(length(OLD.Body), 0)"), ALL),
        *(*trigger("NEW.views := NEW.views + length(to_jsonb(OLD)::text)"), ALL),
        *(*trigger("NEW.code := -1", "BEFORE UPDATE ON t FOR EACH ROW WHEN (length(OLD.data) > 2000)"), ALL),
        *(*trigger("INSERT INTO t (id) SELECT max(id) + 1 FROM t"), f"{ALL} WHERE id < 4"),
        *(*trigger("UPDATE t SET body = body || 'z' WHERE id = 2", "BEFORE UPDATE OF views ON t FOR EACH ROW"), failing(ALL)),
        *trigger("NEW.code := OLD.id + length('new.body') /* NEW.data */"),
        *free(ONE, ALL),
        *(*trigger("DECLARE r ALIAS FOR old; BEGIN NEW.code := length(r.body); END"), ALL),
        *(*trigger("NEW.code := length(f.old . body) + 1"), ALL),
        *(*trigger("DECLARE r t; BEGIN r.id := OLD.id + 100; r.views := 1; IF OLD.id = 4 THEN RETURN r; END IF; END"), ALL),
        *(*trigger("NEW.id := -NEW.id"), ALL),
    ],
    "types": [
        "CREATE DOMAIN letters AS text CHECK (VALUE LIKE 'x%'); CREATE TYPE pair AS (a text, b int)",
        """CREATE TABLE t (id int PRIMARY KEY, views int, code int, f real, a char(2000), b json, c xml, d tsvector, e letters, g varbit,
            h varchar(3000), i polygon, j pair, k int[], l int4multirange)""",
        """INSERT INTO t SELECT n, 0, 0, 'NaN', x, to_json(x), x::xml, x::tsvector, x, repeat('1', 9000)::varbit, x,
            (repeat('1,2,', 400) || '0,0')::polygon, (x, 1)::pair, array_fill(1, ARRAY[500]),
            (SELECT range_agg(int4range(2 * m, 2 * m + 1)) FROM generate_series(1, 300) m)
            FROM generate_series(1, 5) n, repeat('x', 1500) x""",
        "CREATE INDEX ON t (f) INCLUDE (h)",
        *(ONE, ALL, f"{MERGE} 5".replace(" i ", " n "), "UPDATE t SET views = (SELECT count(*) FROM t b WHERE b.id < t.id)"),
        *(*trigger("NEW.code := 1"), ONE, ALL, "SELECT h FROM t WHERE f = 'NaN'"),
    ],
    "foreign keys": [
        "CREATE TABLE p (id int PRIMARY KEY, body text)",
        "INSERT INTO p SELECT i, repeat('p', 5000) FROM generate_series(1, 12) i",
        *TABLE,
        "ALTER TABLE t ADD FOREIGN KEY (code) REFERENCES p ON DELETE SET NULL, ADD FOREIGN KEY (id) REFERENCES p ON DELETE CASCADE",
        *free("UPDATE t SET code = code + 1", "INSERT INTO t (id, code) VALUES (10, 1)", "DELETE FROM p WHERE id % 2 = 0"),
        *free("BEGIN ISOLATION LEVEL READ COMMITTED", "UPDATE t SET code = 3", "DELETE FROM p WHERE id = 3", "COMMIT"),
    ],
    "partitions": [
        *PARTS,
        "CREATE INDEX ON t (code)",
        *free(ONE, ALL, f"{UPSERT} (id) DO UPDATE SET views = 7", "DELETE FROM t WHERE code = 6"),
        "UPDATE t SET id = id + 20 WHERE id = 2",
        "ALTER TABLE high ADD CHECK (length(data) % 1800 = 0)",
        ALL,
    ],
}
_numbers = itertools.count()


@contextlib.contextmanager
def counting() -> Iterator[Counter[str]]:
    """Count the bytes of the large values that the nodes of this process read, and that they put into writes."""
    counts, read, reference_to = Counter[str](), large_values.find, references.reference_to

    def counted_read(*arguments, **options):
        found = read(*arguments, **options)
        counts["read"] += sum(map(len, filter(None, found)))
        return found

    def counted_reference(column_id, value):
        counts["sent"] += len(value)
        return reference_to(column_id, value)

    with (
        mock.patch.object(large_values, "find", counted_read),
        mock.patch.object(references, "reference_to", counted_reference),
        mock.patch.object(reference_batches, "reference_to", counted_reference),
    ):
        yield counts


def outcomes(connection: Connection, script: Sequence[str], counts: Counter[str]) -> list[object]:
    """Run a script in a new schema.  Return the result of each statement."""
    schema, found = f"s{next(_numbers)}", list[object]()
    connection.execute(f"CREATE SCHEMA {schema}; SET search_path = {schema}")
    for statement in (*script, "SELECT * FROM t"):
        before = counts.copy()
        if "-- fails" in statement:
            with pytest.raises(dsdb.DatabaseError) as failure:
                connection.execute(statement)
            found.append((statement, failure.value.sqlstate))
        else:
            cursor = connection.execute(statement)
            found.append((statement, sorted(map(repr, cursor.fetchall())) if cursor.description else cursor.rowcount))
        assert counts == before or not statement.endswith("-- free"), statement
    return found


def check(connection: Connection, script: Sequence[str]) -> None:
    """Compare the row form and the column form with a run in which no row is large enough to be divided."""
    # A slow run would last until the automatic statistics, which read large values beside the statements.
    connection.execute("SET CLUSTER SETTING statistics_percent = 0")
    with mock.patch.object(references, "ROW_BYTES_MIN", sys.maxsize), counting() as counts:
        expected = outcomes(connection, script, counts)
        assert not counts["sent"]
    for executor, limits in (("engine", small_bulk_limits(1)), ("rows", contextlib.nullcontext())):
        connection.execute(f"SET executor = {executor}")
        with limits, counting() as counts:
            for found, wanted in zip(outcomes(connection, script, counts), expected):
                assert found == wanted, executor
        assert min(counts["read"], counts["sent"]) > 0


@pytest.mark.long
@pytest.mark.parametrize("name", SCRIPTS)
def test_statements_touch_only_the_large_values_that_they_need(name: str) -> None:
    with dsdb.connect(autocommit=True) as connection:
        check(connection, SCRIPTS[name])


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="nodes in lockstep need epoll")
def test_the_same_holds_at_another_node(tmp_path) -> None:
    with contextlib.closing(Lockstep(tmp_path, Tracer())) as nodes:
        *_, gateway = [nodes.start_node(role) for role in ("leaseholder", "follower", "gateway")]
        nodes.wait_idle(10)
        with dsdb.connect(f"dsdb://{gateway.node.address}", autocommit=True) as connection:
            check(connection, SCRIPTS["statements"])
            check(connection, [*SCRIPTS["own writes"], *[*free(ONE), f"{ONE} RETURNING body"] * 5])


def test_a_backfill_and_a_batch_of_updates_carry_large_values() -> None:
    with dsdb.connect(autocommit=True) as connection, mock.patch.object(table_change, "SMALL_ROWS_MAX", 2):
        connection.execute(";".join(TABLE))
        before = connection.execute("SELECT 1, 2 * id, body, data, doc FROM t ORDER BY id").fetchall()
        with counting() as counts:
            connection.execute("ALTER TABLE t ADD twice int GENERATED ALWAYS AS (2 * id) STORED")
            del counts["read"]  # the change reads the first rows to tell whether the table is small
            connection.cursor().executemany(f"{ALL} WHERE id = $1", [(key,) for key in range(10)])
        assert not counts.total()
        assert connection.execute("SELECT views, twice, body, data, doc FROM t ORDER BY id").fetchall() == before


def test_an_error_shows_no_placeholder() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(";".join(TABLE))
        with pytest.raises(dsdb.IntegrityError) as failure:
            connection.execute("UPDATE t SET views = NULL WHERE id = 1")
        assert failure.value.detail == "Failing row contains (1, null, 1, ..., ..., ...)."
