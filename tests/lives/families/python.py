"""Functions in Python over the rows of any table, in both languages.  Their transaction rolls back, since PostgreSQL may lack Python."""

from tests.lives.draw import Draw, kind
from tests.lives.life import Life, command, expect_rows
from tests.lives.script import Command, call

BODIES = {
    "plpython3u": "return None if v is None else v[::-1]",
    "plpyarrow": "return [None if text is None else text[::-1] for text in v.to_pylist()]",
}
QUERIES = (
    "SELECT {f}({a}::text) FROM {table}",
    "SELECT {f}({a}::text), count(*) FROM {table} WHERE {f}({b}::text) >= '0' GROUP BY 1",
    "SELECT count(*), max({f}(y.{b}::text)) FROM {table} x JOIN {table} y ON {f}(x.{a}::text) = y.{b}::text",
    "SELECT count(*), max({f}(x.{b}::text || y.{b}::text)) FROM {table} x JOIN {table} y ON x.{a}::text = y.{a}::text",
)


@kind()
def python_function(draw: Draw) -> Command:
    table = draw.relation()
    first, second = draw.pick(table.columns), draw.pick(table.columns)
    language = draw.pick(BODIES)
    # A join may call a function of plpython3u for each pair of rows.
    query = draw.pick(QUERIES if language == "plpyarrow" else QUERIES[:2]).format(
        f="{f}", table=draw.name(table), a=first.name, b=second.name
    )
    return call("query_with_python", language, draw.one("auto", "rows", "engine"), query)


@command
def query_with_python(life: Life, language: str, executor: str, query: str) -> str | None:
    """Compare a query that reverses texts in Python with one that calls reverse()."""
    expected = life.inspector.theirs.run(query.replace("{f}", "reverse"))
    if expected.sqlstate:
        return "skipped"
    life.ask("BEGIN")
    try:
        definition = f"(v text) RETURNS text LANGUAGE {language} IMMUTABLE AS $${BODIES[language]}$$"
        # Released versions have no functions.
        if life.ask(f"CREATE FUNCTION pg_temp.reversed{definition}", or_else=["0A000"]).sqlstate:
            return "skipped"
        life.ask(f"SET LOCAL executor = {executor if language == 'plpyarrow' else 'auto'}")
        expect_rows("a function in Python", query, life.ask(query.replace("{f}", "pg_temp.reversed")).rows, expected.rows)
    finally:
        life.ask("ROLLBACK")
    return None
