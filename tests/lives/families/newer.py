"""Features of PostgreSQL 16 to 18 on any table.  Their transactions roll back, since the other server lacks them."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.lives.draw import Draw, kind
from tests.lives.families.cluster import find_table, stored_table
from tests.lives.life import ALWAYS_WRONG, REFUSED, DifferenceError, Life, command, expect_rows
from tests.lives.script import Command, call


def _lacks_them(life: Life) -> bool:
    """Tell whether the nodes run a released version."""
    return bool(life.ask("SELECT '1' IS JSON", or_else=("42601", REFUSED)).sqlstate)


@contextmanager
def _rolled_back(life: Life) -> Iterator[None]:
    life.ask("BEGIN")
    try:
        yield
    finally:
        life.ask("ROLLBACK")


@kind()
def returning_old_and_new(draw: Draw) -> Command:
    table = stored_table(draw)
    column = draw.pick(each for each in table.columns if not each.is_generated and not each.identity and not each.is_row)
    value = "NULL" if column.sort == "enum" else draw.value(column)
    return call("old_and_new", table, draw.one("", f"{column} = {column}", f"{column} = {value}"))


@command
def old_and_new(life: Life, name: str, assignment: str) -> str | None:
    """Update all rows, or delete them without an assignment.  The old ones are PostgreSQL's rows, and the new ones those written."""
    table = find_table(life, name)
    if table is None or table.triggers or _lacks_them(life):
        return "skipped"
    expected = life.inspector.theirs.run(f"SELECT ROW(written.*)::text FROM {name} written")
    write = f"UPDATE {name} written SET {assignment}" if assignment else f"DELETE FROM {name} written"
    text = f"{write} RETURNING old::text, new::text, {'written::text' if assignment else 'NULL::text'}"
    # Foreign keys may run defaults and triggers of other tables.
    life.sequences_may_differ = True
    with _rolled_back(life):
        answer = life.inspector.ours.run(text)
    if answer.sqlstate in ALWAYS_WRONG or answer.sqlstate in ("42601", "42P01"):
        raise DifferenceError(f"{answer.sqlstate} in RETURNING", f"{text}\ndsdb: {answer}")
    if answer.sqlstate:
        return answer.sqlstate
    expect_rows("the old rows", text, [row[:1] for row in answer.rows], expected.rows)
    expect_rows("the new rows", text, [row[1:2] for row in answer.rows], [row[2:] for row in answer.rows])
    return None


@kind()
def definitions_with_sql_json(draw: Draw) -> Command:
    table = stored_table(draw)
    column = draw.pick(each for each in table.columns if each.sort in ("int", "text") and not each.is_generated)
    return call("sql_json", table, column, draw.one("auto", "rows", "engine"))


@command
def sql_json(life: Life, name: str, column: str, executor: str) -> str | None:
    """Add a generated column, a check and an index that pass a column through JSON, and read the column back by them."""
    table = find_table(life, name)
    if table is None or column not in map(str, table.columns) or _lacks_them(life):
        return "skipped"
    expected = life.inspector.theirs.run(f"SELECT {column}::text FROM {name} WHERE {column} IS NOT NULL")
    document = f"JSON_OBJECT('k': {column} ABSENT ON NULL RETURNING jsonb)"
    with _rolled_back(life):
        for text in (
            f"ALTER TABLE {name} ADD from_json text GENERATED ALWAYS AS (JSON_VALUE({document}, '$.k')) STORED",
            f"ALTER TABLE {name} ADD CHECK ({document} IS JSON OBJECT WITH UNIQUE KEYS)",
            f"CREATE INDEX by_json ON {name} (JSON_VALUE({document}, '$.k')) WHERE JSON_EXISTS({document}, '$.k')",
        ):
            if life.ask(text, or_else=(REFUSED,)).sqlstate:
                return REFUSED
        life.ask(f"SET LOCAL executor = {executor}")
        query = f"SELECT from_json FROM {name} WHERE JSON_EXISTS({document}, '$.k') AND JSON_VALUE({document}, '$.k') >= ''"
        expect_rows("a column from JSON", query, life.ask(query).rows, expected.rows)
    return None


@kind(2)
def virtual_column_nan_and_xmin(draw: Draw) -> Command:
    table = stored_table(draw)
    column = draw.pick(each for each in table.columns if each.sort in ("int", "text") and not each.is_generated)
    return call("computed_columns", table, column, draw.one("auto", "rows", "engine"))


@command
def computed_columns(life: Life, name: str, column: str, executor: str) -> str | None:
    """Read a column back through a virtual one, give all rows their first NaN and a token, and refuse NULL by a table constraint."""
    table = find_table(life, name)
    if table is None or table.triggers or column not in map(str, table.columns):
        return "skipped"
    expected = life.inspector.theirs.run(f"SELECT {column}::text, 'NaN' FROM ONLY {name}")
    with _rolled_back(life):
        life.ask(f"SET LOCAL executor = {executor}")
        for text in (
            f"ALTER TABLE {name} ADD computed text GENERATED ALWAYS AS ({column}::text), ADD unknown_yet numeric(4,1) DEFAULT 1",
            f"UPDATE ONLY {name} SET unknown_yet = 'NaN' RETURNING xmin::text",
        ):
            # Released versions lack the syntax, and a NOT VALID constraint or a publication may refuse the update.
            if (answer := life.ask(text, or_else=(REFUSED, "42601", "42809", "23514", "55000", "42P10"))).sqlstate:
                return answer.sqlstate
        query = f"SELECT computed, unknown_yet::text FROM ONLY {name}"
        expect_rows("a virtual column and NaN", query, life.ask(query).rows, expected.rows)
        # An update may have left deferred checks, which forbid ALTER TABLE.
        if state := life.ask(f"ALTER TABLE {name} ADD NOT NULL unknown_yet", or_else=("55006",)).sqlstate:
            return state
        text = f"UPDATE ONLY {name} SET unknown_yet = NULL RETURNING 1"
        expect_rows("NULL despite a NOT NULL constraint", text, life.ask(text, or_else=("23502",)).rows, [])
    return None


@kind()
def not_null_in_two_steps(draw: Draw) -> Command:
    table = stored_table(draw)
    return call("validate_not_null", table, draw.pick(each for each in table.columns if not each.is_row))


@command
def validate_not_null(life: Life, name: str, column: str) -> str | None:
    """Add a NOT NULL that is NOT VALID.  Queries must still find PostgreSQL's NULLs, and just these make its validation fail."""
    table = find_table(life, name)
    if table is None or column not in map(str, table.columns) or _lacks_them(life):
        return "skipped"
    query = f"SELECT 1 FROM {name} WHERE {column} IS NULL"
    expected = life.inspector.theirs.run(query)
    with _rolled_back(life):
        # Released versions refuse it, and so does a cluster that still has their version.
        if sqlstate := life.ask(f"ALTER TABLE {name} ADD NOT NULL {column} NOT VALID", or_else=("42601", "55000", REFUSED)).sqlstate:
            return sqlstate
        expect_rows("the rows with NULL", query, life.ask(query).rows, expected.rows)
        answer = life.ask(f"ALTER TABLE {name} ALTER {column} SET NOT NULL", or_else=("23502",))
    if bool(answer.sqlstate) != bool(expected.rows):
        raise DifferenceError("the validation of NOT NULL", f"{query}\ndsdb: {answer}")
    return None


@kind()
def identity_for_partitions(draw: Draw) -> Command:
    return call("number_partitions", draw.relation("p"))


@command
def number_partitions(life: Life, name: str) -> str | None:
    """Add an identity column to a partitioned table, as 18.  One sequence must number the rows of all partitions."""
    if name not in map(str, life.schema().of_kind("p")):
        return "skipped"
    expected = life.inspector.theirs.run(f"SELECT count(*) FROM {name}")
    with _rolled_back(life):
        # Released versions lack the setting.
        for text in ("SET LOCAL postgres_version = 18", f"ALTER TABLE {name} ADD numbered bigint GENERATED ALWAYS AS IDENTITY"):
            if sqlstate := life.ask(text, or_else=("42704", "55000", REFUSED)).sqlstate:
                return sqlstate
        query = f"SELECT count(DISTINCT numbered) FROM {name}"
        expect_rows("the numbers of the rows", query, life.ask(query).rows, expected.rows)
    return None
