"""Generated writes from every source take the row forms of the steps, and then the column forms.  Rows, indexes and errors are the same.

A write has at most one wrong row, so both forms must report the very same error.  `test_changes_both_ways` varies types and transactions.
"""

import contextlib
import itertools
import random
import re
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pyarrow as pa
import pytest
import trio

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.ddl.tables import table_change
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.execute.writes import source_rows, steps
from dsdb.sql.execute.writes.bulk_changes import TableChanges
from tests.differential.small_sizes import small_bulk_limits
from tests.seeds import seeds

SCHEMA = """
CREATE SCHEMA {schema};
CREATE DOMAIN positive AS int DEFAULT 3 CHECK (VALUE > 0);
CREATE TABLE parents (id int PRIMARY KEY);
INSERT INTO parents VALUES (1), (2), (3);
CREATE TABLE t (
  id int PRIMARY KEY, u int UNIQUE, d int UNIQUE DEFERRABLE, a positive NOT NULL CHECK (a < 100), p int REFERENCES parents, tenant int,
  g int GENERATED ALWAYS AS (1000 / (a - 50)) STORED, b text DEFAULT 'new', c positive
);
INSERT INTO t VALUES (0, 0, 0, 1, 1, 1);
CREATE TABLE children (t bigint REFERENCES t ON UPDATE CASCADE ON DELETE {action}, g bigint GENERATED ALWAYS AS (-t) STORED, s serial);
CREATE INDEX ON children (g);
CREATE VIEW small WITH (security_invoker) AS SELECT * FROM t WHERE a <> 77 WITH CHECK OPTION;
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
CREATE POLICY known ON t USING (tenant IN (SELECT id FROM parents));
CREATE TABLE log (what text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO log VALUES (concat_ws(' ', TG_TABLE_NAME, TG_WHEN, TG_OP, OLD, NEW)); RETURN NULL;
END $$;
CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.b := TG_OP; RETURN NEW; END $$;
CREATE TRIGGER first BEFORE INSERT OR UPDATE OR DELETE ON t EXECUTE FUNCTION note();
CREATE TRIGGER last AFTER INSERT OR UPDATE OR DELETE ON t EXECUTE FUNCTION note();
CREATE TRIGGER last AFTER UPDATE OR DELETE ON children EXECUTE FUNCTION note();
GRANT ALL ON SCHEMA {schema} TO ann;
GRANT ALL ON ALL TABLES IN SCHEMA {schema} TO ann;
GRANT ALL ON ALL SEQUENCES IN SCHEMA {schema} TO ann
"""
ROW_TRIGGERS = """
CREATE TRIGGER early BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION mark();
CREATE TRIGGER late AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION note()
"""
SCHEMA_CHANGES = (
    "CREATE UNIQUE INDEX ON t (u, g)",
    "CREATE INDEX ON t (lower(b), (a + p)) WHERE a > 9",
    "ALTER TABLE t ADD UNIQUE (d, a) DEFERRABLE",
)
COLUMNS = ("id", "u", "d", "a", "p", "tenant")
_SET = ", ".join(f"{name} = excluded.{name}" for name in COLUMNS[1:])
_NEW = ", ".join(f"excluded.{name}" for name in COLUMNS)
SOURCES = {
    "INSERT INTO t SELECT * FROM $1": "new",
    "INSERT INTO small SELECT * FROM $1 RETURNING *": "new",
    "WITH w AS (INSERT INTO t SELECT * FROM $1 RETURNING g) SELECT sum(g) FROM w": "new",
    f"INSERT INTO small SELECT * FROM $1 ON CONFLICT (id) DO UPDATE SET {_SET} RETURNING *": "both",
    f"UPDATE small SET {_SET} FROM $1 AS excluded WHERE small.id = excluded.id RETURNING *": "old",
    f"MERGE INTO t USING $1 AS excluded ON t.id = excluded.id WHEN MATCHED THEN UPDATE SET {_SET} "
    f"WHEN NOT MATCHED THEN INSERT VALUES ({_NEW})": "both",
    "append": "new",
    "upsert": "both",
}
"""Statements over a data frame, and modes of COPY, each with the rows that it takes."""
CASCADING = ("UPDATE t SET id = -id WHERE id IN (SELECT id FROM $1)", "DELETE FROM t WHERE id IN (SELECT id FROM $1) RETURNING *")
FAULTS = (
    ("a", -1, "23514"),
    ("a", None, "23502"),
    ("a", 100, "23514"),
    ("a", 50, "22012"),
    ("a", 77, "44000"),
    ("a", 2**40, "22003"),
    ("tenant", 9, "42501"),
    ("u", 0, "23505"),
    ("d", 0, "23505"),
    ("p", 9, "23503"),
)
"""A column, a value that some step refuses, and its error."""
_PLACE = re.compile(r'Row \d+ of what was given(, column "\w+")?\. ?')


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    path = str(tmp_path_factory.mktemp("write_steps"))
    with dsdb.connect(path, autocommit=True) as root:
        root.execute("CREATE ROLE ann")
        yield path


class Writer:
    """Runs the writes of a seed, and notes all that it sees."""

    def __init__(self, session: Connection, seed: int, *, by_columns: bool) -> None:
        self.session, self.random, self.by_columns = session, random.Random(seed), by_columns
        self.has_triggers = False
        """If so, the triggers decide which writes and cascades can take the column form."""
        self.numbers = itertools.count(1)
        self.ids: list[int] = []
        self.seen: list[object] = []

    def frame(self, rows: str) -> list[dict[str, Any]]:
        old = [] if rows == "new" else self.random.sample(self.ids, 4)
        ids = old + [next(self.numbers) for _ in range(0 if rows == "old" else 6)]
        draw = self.random.randint
        values = [(id_, next(self.numbers), next(self.numbers), draw(1, 40), draw(0, 3) or None, draw(1, 3)) for id_ in ids]
        return [dict(zip(COLUMNS, row)) for row in self.random.sample(values, len(values))]

    def run(self, source: str, rows: list[dict[str, Any]]) -> object:
        frame = pa.Table.from_pylist(rows, pa.schema([(name, pa.int64()) for name in COLUMNS]))
        if " " not in source:
            return self.session.cursor().adbc_ingest("t", frame, mode=source)
        cursor = self.session.execute(source, (frame,))
        return cursor.rowcount, sorted(map(repr, cursor.fetchall())) if cursor.description else None

    def write(self, source: str) -> None:
        with mock.patch.object(TableChanges, "write", autospec=True, side_effect=TableChanges.write) as columns:
            self.seen.append((source, self.run(source, self.frame(SOURCES.get(source, "old")))))
        assert columns.called == self.by_columns or (self.by_columns and self.has_triggers), source
        rows = self.session.execute("SELECT * FROM t WHERE id <> 0 ORDER BY id").fetchall()
        self.seen.append(rows)
        self.ids = [row[0] for row in rows]

    def fail(self, source: str, column: str, value: object, state: str) -> None:
        rows = self.frame(SOURCES[source])
        self.random.choice(rows)[column] = value
        with pytest.raises(dsdb.DatabaseError) as raised:
            self.run(source, rows)
        assert raised.value.sqlstate == state, (source, raised.value)
        self.seen.append((source, raised.value.message, _PLACE.sub("", raised.value.detail or "")))

    def try_all(self, sources_of_a_fault: int) -> None:
        for source in SOURCES:
            self.write(source)
        self.session.execute("INSERT INTO children SELECT id FROM t ORDER BY id")
        for source in CASCADING:
            self.write(source)
        for column, value, state in FAULTS:
            sources = [source for source in SOURCES if state != "44000" or "small" in source]
            for source in self.random.sample(sources, min(sources_of_a_fault, len(sources))):
                self.fail(source, column, value, state)

    def write_during(self, change: str, owner: Connection) -> None:
        """Write under each version of the table that a schema change publishes."""
        advance, states = OnlineChange._advance, set()

        async def advance_and_write(job: OnlineChange) -> Any:
            table = job._catalogs.newest.table_by_id(job._job.table_id)
            states.add(table.indexes[-1].state)
            for source in (self.random.choice([each for each, rows in SOURCES.items() if rows == "both"]), self.random.choice(CASCADING)):
                await trio.to_thread.run_sync(self.write, source)
            return await advance(job)

        with mock.patch.object(OnlineChange, "_advance", advance_and_write), mock.patch.object(table_change, "SMALL_ROWS_MAX", 0):
            owner.execute(change)
        assert states >= {IndexState.DELETE_ONLY, IndexState.WRITE_ONLY}


def transcript(directory: str, seed: int, sources_of_a_fault: int, *, by_columns: bool) -> list[object]:
    schema = f"s_{seed}_{sources_of_a_fault}_{by_columns}".lower()
    with contextlib.ExitStack() as stack:
        owner, session = (stack.enter_context(dsdb.connect(directory, autocommit=True)) for _ in range(2))
        owner.execute(f"SET search_path = {schema}")
        owner.execute(f"BEGIN; {SCHEMA.format(schema=schema, action=('CASCADE', 'SET NULL')[seed % 2])}; COMMIT")
        session.execute(f"SET search_path = {schema}; SET ROLE ann")
        # All rows count as many, so only the list of steps decides the form.
        stack.enter_context(small_bulk_limits())
        stack.enter_context(mock.patch.object(source_rows, "FOUND_ROWS_LOCKED_MAX", 0))
        stack.enter_context(mock.patch.object(steps._Store, "has_columns", by_columns))
        writer = Writer(session, seed, by_columns=by_columns)
        writer.try_all(sources_of_a_fault)
        writer.write_during(SCHEMA_CHANGES[seed % len(SCHEMA_CHANGES)], owner)
        owner.execute(ROW_TRIGGERS)
        writer.has_triggers = True
        writer.try_all(sources_of_a_fault - 1)
        assert owner.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
        writer.seen += [owner.execute(f"SELECT * FROM {table}").fetchall() for table in ("children ORDER BY s", "log ORDER BY what")]
        owner.execute(f"DROP SCHEMA {schema} CASCADE")
        return writer.seen


@pytest.mark.long
@pytest.mark.parametrize("seed", seeds(quick=1, long=3))
def test_both_forms_write_and_refuse_the_same(directory: str, seed: int) -> None:
    """Three seeds have all schema changes and both actions.  All but the first try each fault with each source."""
    sources_of_a_fault = len(SOURCES) if seed else 1
    by_rows, by_columns = (transcript(directory, seed, sources_of_a_fault, by_columns=each) for each in (False, True))
    for expected, found in zip(by_rows, by_columns, strict=True):
        assert found == expected
