"""Queries and views in DuckDB's dialect.  PostgreSQL runs a statement of the same meaning, with the same role and settings."""

from tests.lives.draw import Draw, kind, listed, literal
from tests.lives.known import known_difference
from tests.lives.life import ALWAYS_WRONG, REFUSED, DifferenceError, Life, Session, command, expect_rows
from tests.lives.script import Command, call


def _queries(draw: Draw) -> list[tuple[str, str]]:
    """Return queries in both dialects.  Only the first has the same column types in both, and can be written through in both."""
    relation = draw.relation("rpvm")
    name, key = draw.name(relation), draw.pick(column for column in relation.columns if column.sort == "int")
    others = [column for column in relation.columns if column != key]
    other, rank = draw.pick(others), f"rank() OVER (ORDER BY {key} DESC"
    return [
        (f"FROM {name} SELECT * EXCLUDE ({key})", f"SELECT {listed(others)} FROM {name}"),
        (f"FROM {name} WHERE {key} // 2 = 1", f"SELECT * FROM {name} WHERE {key} / 2 = 1"),
        (f"FROM {name} SELECT {key} / 2, count() GROUP BY ALL", f"SELECT {key}::float8 / 2, count(*) FROM {name} GROUP BY 1"),
        (f"SELECT median({key}) FROM {name}", f"SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY {key}) FROM {name}"),
        (
            f"SELECT {other} FROM {name} QUALIFY {rank}) <= 2",
            f"SELECT {other} FROM (SELECT {other}, {rank} NULLS LAST) AS ranked FROM {name}) AS s WHERE ranked <= 2",
        ),
        (
            f"SELECT l.{key}, r.{key} AS below FROM {name} l ASOF LEFT JOIN {name} r ON l.{key} > r.{key}",
            f"SELECT l.{key}, (SELECT max(r.{key}) FROM {name} r WHERE l.{key} > r.{key}) FROM {name} l",
        ),
    ]


def _call(draw: Draw, ours: str, theirs: str) -> Command:
    return call("duckdb", next(name for name, session in draw.life.sessions.items() if session is draw.session), ours, theirs)


@kind(5)
def query_as_duckdb(draw: Draw) -> Command:
    return _call(draw, *draw.pick(_queries(draw)))


@kind()
def create_view_as_duckdb(draw: Draw) -> Command:
    name = draw.new_name()
    return _call(draw, *(f"CREATE VIEW {name} AS {query}" for query in _queries(draw)[0]))


@command
def duckdb(life: Life, name: str, ours: str, theirs: str) -> str:
    """Run one statement in DuckDB's dialect in a session, and another in its twin."""
    if (session := life.sessions.get(name)) is None:
        return "skipped"
    life.ask("SET dialect = 'duckdb'", session.ours)
    found = session.ours.run(ours)
    life.ask("RESET dialect", session.ours)
    if found.sqlstate == REFUSED:
        return REFUSED
    expected, is_change = session.theirs.run(theirs), ours.startswith("CREATE")
    if is_change:
        life.note_change(theirs)
    if found.sqlstate == expected.sqlstate:
        expect_rows("other rows", ours, found.rows, expected.rows)
        if is_change and not found.sqlstate:
            _copy_translation(life, session, ours.removeprefix("CREATE VIEW ").partition(" AS ")[0])
        return found.sqlstate
    life.is_over |= is_change
    if found.sqlstate not in ALWAYS_WRONG and known_difference(theirs, found, expected):
        return "known"
    raise DifferenceError(f"{found.sqlstate or 'success'}, not {expected.sqlstate or 'success'}", f"dsdb: {found}\nPostgreSQL: {expected}")


def _copy_translation(life: Life, session: Session, view: str) -> None:
    """Give PostgreSQL's view the text that dsdb has stored, so that their dumps are equal.  It must keep its columns and rows."""
    ((text,),) = life.ask(f"SELECT pg_get_viewdef({literal(view)}::regclass)", session.ours).rows
    before = session.theirs.run(f"TABLE {view}")
    if (answer := session.theirs.run(f"CREATE OR REPLACE VIEW {view} AS {text}")).sqlstate:
        raise DifferenceError("PostgreSQL refuses the translation", f"{text}\n{answer}", ends_life=True)
    expect_rows("the translation has other rows", text, session.theirs.run(f"TABLE {view}").rows, before.rows)
