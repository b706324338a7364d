"""The ways to evaluate an expression for every row of a table.  Each returns a value or an SQLSTATE for each row.

    ByKey       the evaluator, which serves reads by key, DEFAULT, CHECK and stored values
    OverRows    DuckDB, over the rows of a table
    Constants   a statement of its own for each row, with the row's values as literals
    InPostgres  PostgreSQL

DuckDB computes many expressions in one statement.  CASE excludes rows with errors from it, and these run one by one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec
import pyarrow as pa
import trio

from dsdb.sql.bind.scalars.binder import BindContext, ScopeColumn
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.duckdb.printer import duckdb_output, render
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.evaluate import compile_scalar, is_evaluable
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, batch_of_rows, rows_of_batch
from dsdb.sql.types.sql_type import INT, SqlType, TypeName
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.storage.datum import Datum
from tests.differential.every_call import Case, Texts, column_type
from tests.differential.peers import SQL_TYPES_BY_OID, Dsdb, Postgres

REFUSED = "0A000"
STATEMENT_EXPRESSIONS = 25


class Cell(msgspec.Struct, frozen=True):
    """The result for one row: a value as its type prints it (None: NULL), or an SQLSTATE with its message."""

    value: str | None = None
    sqlstate: str = ""
    message: str = ""

    def __str__(self) -> str:
        return f"{self.sqlstate} {self.message}" if self.sqlstate else repr(self.value)


class Answer(msgspec.Struct, frozen=True):
    """The results for all rows, by key.  type: None if the expression cannot be bound, and each result is that error."""

    type: TypeName | None
    cells: dict[int, Cell]


def _error(error: SqlError) -> Cell:
    return Cell(sqlstate=error.sqlstate, message=error.message)


def _spelled(value: Datum, type_: SqlType) -> Cell:
    return Cell(None if value is None else format_text(value, type_))


class _Columns:
    """The scope of a table's columns."""

    def __init__(self, names: Sequence[str]) -> None:
        self._names = names

    def resolve(self, parts: tuple[str, ...], position: int | None) -> ScopeColumn:
        name = parts[-1]
        return ScopeColumn(duckdb_name=name, type=column_type(name), nullable=True)


class Tables:
    """The tables of edge values as datums, and their expressions, bound once for both evaluators of dsdb."""

    def __init__(self, texts: Mapping[str, Texts]) -> None:
        self.names = {table: list(rows[0]) for table, rows in texts.items()}
        self.rows: dict[str, list[tuple[Datum, ...]]] = {
            table: [tuple(None if text is None else parse_text(text, column_type(name)) for name, text in row.items()) for row in rows]
            for table, rows in texts.items()
        }
        self._bound: dict[Case, Scalar | SqlError] = {}

    def bound(self, case: Case) -> Scalar:
        """Bind an expression.  Raises SqlError."""
        if case not in self._bound:
            (statement,) = parse_statements(f"SELECT {case.sql}")
            tree: Any = statement.tree
            try:
                self._bound[case] = bind_scalar(tree.expressions[0], _Columns(self.names[case.table]), BindContext())
            except SqlError as error:
                self._bound[case] = error
        found = self._bound[case]
        if isinstance(found, SqlError):
            raise found
        return found


class ByKey:
    """dsdb's evaluator."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def run(self, case: Case) -> Answer:
        """Evaluate an expression for each row."""
        rows = self._tables.rows[case.table]
        try:
            bound = self._tables.bound(case)
        except SqlError as error:
            return Answer(None, dict.fromkeys(range(len(rows)), _error(error)))
        assert is_evaluable(bound), case
        type_ = bound.type
        function = compile_scalar(bound, {name: index for index, name in enumerate(self._tables.names[case.table])})
        cells = {}
        for key, row in enumerate(rows):
            try:
                cells[key] = _spelled(function(row, ()), type_)
            except SqlError as error:
                cells[key] = _error(error)
        return Answer(TypeName.TEXT if type_.name is TypeName.UNKNOWN else type_.name, cells)


class OverRows:
    """DuckDB, as dsdb runs it."""

    def __init__(self, tables: Tables, duckdb: DuckdbRunner) -> None:
        self._tables = tables
        self._duckdb = duckdb
        self._inputs = {}
        for table, rows in tables.rows.items():
            columns = [ResultColumn("k", INT), *(ResultColumn(name, column_type(name)) for name in tables.names[table])]
            batch = batch_of_rows([(key, *row) for key, row in enumerate(rows)], columns)
            self._inputs[table] = {"given": pa.Table.from_batches([batch])}

    def run(self, cases: Sequence[Case], expected: Mapping[Case, Answer], *, errors_each: int) -> dict[Case, Answer]:
        """Run the expressions that can be bound.  errors_each: number of rows for each expected SQLSTATE of an expression."""
        found: dict[Case, Answer] = {}
        for table in self._inputs:
            these = [case for case in cases if case.table == table and expected[case].type is not None]
            for start in range(0, len(these), STATEMENT_EXPRESSIONS):
                self._run_some(these[start : start + STATEMENT_EXPRESSIONS], expected, found)
        for case, answer in found.items():
            wrong: dict[str, list[int]] = {}
            for key, cell in expected[case].cells.items():
                if cell.sqlstate:
                    wrong.setdefault(cell.sqlstate, []).append(key)
            for keys in wrong.values():
                answer.cells.update({key: self._run_one(case, key) for key in keys[:errors_each]})
        return found

    def _run_some(self, cases: Sequence[Case], expected: Mapping[Case, Answer], found: dict[Case, Answer]) -> None:
        sound = {case: [key for key, cell in expected[case].cells.items() if not cell.sqlstate] for case in cases}
        items = []
        for case, keys in sound.items():
            wrong = [key for key, cell in expected[case].cells.items() if cell.sqlstate]
            allowed = (
                f"k NOT IN ({', '.join(map(str, wrong))})" if len(wrong) < len(keys) else f"k IN ({', '.join(map(str, keys or [-1]))})"
            )
            items.append(f"CASE WHEN {allowed} THEN {{}} END" if wrong else "{}")
        try:
            values = self._select(cases, items, "true")
        except SqlError as error:
            if len(cases) > 1:
                half = len(cases) // 2
                self._run_some(cases[:half], expected, found)
                self._run_some(cases[half:], expected, found)
            elif error.sqlstate == REFUSED:
                found[cases[0]] = Answer(None, dict.fromkeys(sound[cases[0]], _error(error)))
            else:
                found[cases[0]] = Answer(expected[cases[0]].type, {key: self._run_one(cases[0], key) for key in sound[cases[0]]})
            return
        for case, column in zip(cases, values):
            found[case] = Answer(expected[case].type, {key: column[key] for key in sound[case]})

    def _run_one(self, case: Case, key: int) -> Cell:
        try:
            ((cell,),) = self._select([case], ["{}"], f"k = {key}")
        except SqlError as error:
            return _error(error)
        return cell

    def _select(self, cases: Sequence[Case], items: Sequence[str], condition: str) -> list[list[Cell]]:
        types = [self._tables.bound(case).type for case in cases]
        printed = [item.replace("{}", render(self._tables.bound(case))) for item, case in zip(items, cases)]
        outputs = ", ".join(f"{duckdb_output(text, type_)} AS v{number}" for number, (text, type_) in enumerate(zip(printed, types)))
        table = cases[0].table
        sql = f"SELECT {outputs} FROM given WHERE {condition} ORDER BY k"
        columns = [ResultColumn(f"v{number}", type_) for number, type_ in enumerate(types)]
        (batch,) = trio.run(self._duckdb.run, sql, self._inputs[table]).cast(arrow_schema(columns)).combine_chunks().to_batches()
        rows = rows_of_batch(batch, columns)
        return [[_spelled(value, type_) for value in column] for type_, column in zip(types, zip(*rows))]


class Constants:
    """Statements over constants, run by a node."""

    def __init__(self, database: Dsdb, texts: Mapping[str, Texts]) -> None:
        self._database = database
        self._texts = texts

    def run(self, chosen: Sequence[tuple[Case, int]]) -> Iterator[tuple[Case, int, Cell]]:
        """Run each expression with the values of one row, for which the evaluator returns no error."""
        outcome = self._database.run("SELECT " + ", ".join(f"{self._written(case, key)} AS v" for case, key in chosen))
        if outcome.sqlstate and len(chosen) > 1:
            yield from self.run(chosen[: len(chosen) // 2])
            yield from self.run(chosen[len(chosen) // 2 :])
        elif outcome.sqlstate:
            yield (*chosen[0], Cell(sqlstate=outcome.sqlstate, message=outcome.message))
        else:
            yield from ((case, key, Cell(value)) for (case, key), value in zip(chosen, outcome.rows[0]))

    def _written(self, case: Case, key: int) -> str:
        row = self._texts[case.table][key]
        written = {name: f"CAST({quoted(row[name])} AS {column_type(name)})" for name in case.columns}
        return re.sub(r"\w+", lambda word: written.get(word[0], word[0]), case.sql)


def quoted(text: str | None) -> str:
    """Return a value as an SQL literal."""
    return "NULL" if text is None else "'" + text.replace("'", "''") + "'"


class InPostgres:
    """PostgreSQL over the rows of the same tables."""

    _FUNCTION = """
        CREATE FUNCTION tried(expression text, source text) RETURNS TABLE (key int, value text, state text, message text) AS $$
        BEGIN
            RETURN QUERY EXECUTE format('SELECT k, CASE WHEN v IS NULL THEN NULL ELSE format(''%%s'', v) END, '''', ''''
                FROM (SELECT k, %s AS v FROM %s OFFSET 0) AS q', expression, source);
        EXCEPTION WHEN others THEN
            FOR key IN EXECUTE 'SELECT k FROM ' || source LOOP
                BEGIN
                    EXECUTE format('SELECT CASE WHEN v IS NULL THEN NULL ELSE format(''%%s'', v) END
                        FROM (SELECT %s AS v FROM %s WHERE k = $1 OFFSET 0) AS q', expression, source) INTO value USING key;
                    state := '';
                    message := '';
                EXCEPTION WHEN others THEN
                    value := NULL;
                    state := SQLSTATE;
                    message := SQLERRM;
                END;
                RETURN NEXT;
            END LOOP;
        END $$ LANGUAGE plpgsql"""

    def __init__(self, database: Postgres, texts: Mapping[str, Texts]) -> None:
        self._connection = database.connection
        self._connection.execute(self._FUNCTION)
        for extension in ("citext", "pg_trgm", "pgcrypto", "unaccent", "uuid-ossp"):
            self._connection.execute(f'CREATE EXTENSION IF NOT EXISTS "{extension}"')
        for table, rows in texts.items():
            columns = ", ".join(f"{name} {column_type(name)}" for name in rows[0])
            values = ", ".join(f"({key}, {', '.join(map(quoted, row.values()))})" for key, row in enumerate(rows))
            for sql in (f"CREATE TABLE {table} (k int PRIMARY KEY, {columns})", f"INSERT INTO {table} VALUES {values}"):
                outcome = database.run(sql)
                assert not outcome.sqlstate, outcome.message

    def run(self, case: Case) -> Answer:
        """Run an expression for each row."""
        described = self._connection.pgconn
        described.prepare(b"", f"SELECT {case.sql} FROM {case.table}".encode())
        shape = described.describe_prepared(b"")
        type_ = SQL_TYPES_BY_OID.get(shape.ftype(0)) if shape.nfields else None
        rows = self._connection.execute("SELECT * FROM tried(%s, %s)", (case.sql, case.table)).fetchall()
        return Answer(type_, {key: Cell(value, state, message) for key, value, state, message in rows})
