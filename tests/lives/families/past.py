"""Marks moments, and reads tables as of them later: the rows are old, and the schema is current."""

from typing import NamedTuple

from tests.lives.contents import Contents, read_rows
from tests.lives.draw import Draw, kind, listed
from tests.lives.life import Life, command, expect_rows
from tests.lives.schema import Column, Relation, Schema
from tests.lives.script import Command, call

GONE = "55000"
REWRITES = r"^TRUNCATE|^REFRESH|^ALTER TABLE.*( TYPE |PRIMARY KEY|DROP |ADD )"
"""Statements after which the past of a table may be gone."""


class Moment(NamedTuple):
    timestamp: str
    place: int
    """In the script."""
    schema: Schema
    contents: Contents


class Marks(list[Moment]):
    """The marked moments of a life, with PostgreSQL's rows."""


def timestamp_now(life: Life) -> str:
    return life.ask("SELECT system_timestamp()").rows[0][0]  # type: ignore[no-any-return]


@kind(3)
def mark_moment(draw: Draw) -> Command:
    return call("mark")


@command
def mark(life: Life) -> None:
    life.memory(Marks).append(
        Moment(timestamp_now(life), len(life.script), life.schema(), read_rows(life.schema(), life.inspector.theirs, "r"))
    )


@kind(4)
def read_past(draw: Draw) -> list[Command]:
    marks = draw.life.memory(Marks)
    return [call("past", draw.random.randint(1, min(len(marks), 3))) if marks else call("mark")]


@command
def past(life: Life, back: str) -> str | None:
    """Read every table as of a mark, counted from the last."""
    marks = life.memory(Marks)
    if not marks:
        return "skipped"
    moment, outcome = marks[-min(int(back), len(marks))], None
    tables = {table.oid: table for table in life.schema().of_kind("r")}
    for old in moment.schema.of_kind("r"):
        if old.oid in tables:
            outcome = _compare(life, moment, old, tables[old.oid]) or outcome
    return outcome


def _compare(life: Life, moment: Moment, old: Relation, new: Relation) -> str:
    """Compare the columns that a table had then and has now.  Of converted ones, compare only which values are NULL."""
    now = {column.number: column for column in new.columns}
    places = [place for place, column in enumerate(old.columns) if column.number in now]
    is_same = {place: _is_same(old.columns[place], now[old.columns[place].number], old.file == new.file) for place in places}
    items = [f"{now[old.columns[place].number]}{'' if is_same[place] else ' IS NULL'}" for place in places]
    query = f"SELECT {listed(['1', *items])} FROM {new} AS OF SYSTEM TIME {moment.timestamp}"
    answer = life.ask(query, or_else=[GONE] if life.has_run(REWRITES, moment.place) else [])
    if not answer.sqlstate:
        rows = moment.contents[str(old)]
        expected = [("1", *(row[place] if is_same[place] else "ft"[row[place] is None] for place in places)) for row in rows]
        expect_rows("other rows", query, answer.rows, expected)
    return answer.sqlstate


def _is_same(old: Column, new: Column, has_same_file: bool) -> bool:
    return (old.type, old.labels) == (new.type, new.labels) and (has_same_file or old.version == new.version)
