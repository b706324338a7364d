"""Runs a query, and returns its rows, its plan or the rows that it has read."""

import json

from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.text_format import format_text
from tests.differential.cliffs.rows_read import rows_read
from tests.sql.conformance import LocalDatabase


async def outcome(database: LocalDatabase, session: SessionState, statement: str, *, in_order: bool) -> list[str]:
    try:
        [(result, rows)] = await database.run(session, statement)
    except SqlError as error:
        return [error.sqlstate]
    shown = [
        " | ".join("NULL" if value is None else format_text(value, column.type) for value, column in zip(row, result.columns))
        for row in rows
    ]
    tag = result.tag if result.batches is None else f"{result.tag} {len(rows)}"
    return [tag, *(shown if in_order else sorted(shown))]


def answer(connection, query, executor):
    connection.execute(f"SET executor = {executor}")
    return connection.execute(query).fetchall()


def plan(connection, query, executor="auto", options="ANALYZE"):
    return "\n".join(line for (line,) in answer(connection, f"EXPLAIN ({options}) {query}", executor))


def visits_read(connection, query, executor="auto"):
    assert sorted(answer(connection, query, executor)) == sorted(answer(connection, query, "engine"))
    [(document,)] = answer(connection, f"EXPLAIN (ANALYZE, FORMAT JSON) {query}", executor)
    return rows_read((json.loads(document) if isinstance(document, str) else document)[0]["Plan"])["visits"]
