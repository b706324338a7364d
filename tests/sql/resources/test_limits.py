"""For each limit in `resources.limits`: a value at the limit works, a larger one fails and names the limit, and the manual lists it."""

from collections.abc import Callable
from pathlib import Path

import pytest

import dsdb
from dsdb.protocol.frames import REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import (
    DEFAULT_DATABASE,
    FIRST_DATABASE_ID,
    ColumnDescriptor,
    DatabaseDescriptor,
    IndexColumn,
    IndexDescriptor,
    TableDescriptor,
)
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.parse.plpgsql.tokens import tokens_of
from dsdb.sql.parse.tokenizer import check_text, check_token_count
from dsdb.sql.resources import limits
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.types.sql_type import TEXT

DOCS = Path(__file__).parents[3] / "docs" / "limits.md"


def plan(text: str) -> None:
    catalog = Catalog(1, [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name=DEFAULT_DATABASE)], (), ())
    [statement] = parse_statements(text)
    StatementPlanner().plan(SessionState(), statement, (), catalog)


def rows() -> TableRows:
    columns = tuple([ColumnDescriptor(column_id=number, name=f"c{number}", type=TEXT) for number in (1, 2)])
    primary = IndexDescriptor(index_id=1, name="primary", columns=(IndexColumn(1),))
    table = TableDescriptor(
        table_id=2, database_id=1, name="t", version=1, columns=columns, primary=primary, next_column_id=3, next_index_id=2
    )
    return TableRows(table)


def key(size: int) -> None:
    beside = len(rows().key(("", "")))
    assert len(rows().key(("k" * (size - beside), ""))) == size


def row(size: int) -> None:
    beside = len(rows().value(("k", "x" * 100_000))) - 100_000
    assert len(rows().value(("k", "x" * (size - beside)))) == size


TRIED: dict[int, Callable[[int], object]] = {
    limits.TEXT_BYTES_MAX: lambda size: check_text(" " * size),
    limits.TOKENS_MAX: check_token_count,
    limits.BODY_CHARS_MAX: lambda size: list(tokens_of("'" + "x" * (size - 2) + "'")),
    limits.PARAMETERS_MAX: lambda count: parse_statements(f"SELECT ${count}"),
    limits.NESTING_MAX: lambda count: parse_statements("SELECT " + "abs(" * count + "1" + ")" * count),
    limits.CHAIN_MAX: lambda count: parse_statements("SELECT 1" + " + 1" * count),
    limits.CONNECTOR_MAX: lambda count: parse_statements("SELECT true" + " AND true" * count),
    limits.COLUMNS_MAX: lambda count: plan(f"CREATE TABLE t ({', '.join([f'c{n} INT' for n in range(count)])}, PRIMARY KEY (c0))"),
    limits.KEY_BYTES_MAX: key,
    limits.ROW_BYTES_MAX: row,
}


@pytest.mark.parametrize("limit", limits.LIMITS, ids=lambda limit: limit.what)
def test_a_value_at_its_limit_works_and_a_larger_one_fails(limit: limits.Limit) -> None:
    if limit.what.startswith("a query"):
        attempt: Callable[[int], object] = lambda count: parse_statements("SELECT 1" + " UNION SELECT 1" * count)  # noqa: E731
    else:
        attempt = TRIED[limit.value]
    attempt(limit.value)
    with pytest.raises(SqlError) as caught:
        attempt(limit.value + 1)
    assert caught.value.sqlstate == limit.sqlstate
    assert str(limit.value) in caught.value.message


def test_the_manual_lists_the_limits() -> None:
    manual = DOCS.read_text()
    assert "\n".join(limits.limit_lines()) in manual
    assert f"Text and parameters together: {REQUEST_BYTES_MAX >> 20} MiB. A row of a result: {RESPONSE_BYTES_MAX >> 20} MiB." in manual


@pytest.mark.parametrize("type_", ["int", "numeric"])
def test_the_longest_union_runs(type_: str) -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(f"CREATE TABLE t (id {type_} PRIMARY KEY); INSERT INTO t VALUES (0), (1)")
        text = " UNION ".join([f"SELECT id FROM t WHERE id = {number % 3}" for number in range(101)])
        assert connection.execute(f"{text} ORDER BY 1").fetchall() == [(0,), (1,)]
