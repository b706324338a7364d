"""Queries of tables and views, COPY TO, prepared statements and cursors; and the comparison of all rows."""

from collections.abc import Iterator

from tests.lives.contents import read_rows
from tests.lives.draw import Draw, kind, listed
from tests.lives.families.tables import keyable
from tests.lives.families.writes import parameter
from tests.lives.life import ALWAYS_WRONG, Life, command, expect_rows
from tests.lives.script import Command, Statement, call


@kind(10)
def select(draw: Draw) -> str:
    relation = draw.relation("rvm")
    items = f"{draw.any_expression(relation.columns)} AS {draw.one('e', 'call$x')}, *" if draw.chance(0.4) else "*"
    lock = draw.maybe(" FOR UPDATE", 0.1 if relation.kind == "r" else 0)
    return f"SELECT {items} FROM {draw.name(relation)}{draw.where(relation.columns)}{lock}"


@kind(3)
def select_in_order(draw: Draw) -> str:
    relation = draw.relation("rvm")
    columns = draw.some(keyable(relation.columns))
    order = listed(f"{column}{draw.one('', ' DESC', ' NULLS FIRST')}" for column in columns)
    return f"SELECT {listed(columns)} FROM {draw.name(relation)}{draw.where(relation.columns)} ORDER BY {order}{draw.maybe(' LIMIT 3')}"


@kind(5)
def select_by_index(draw: Draw) -> Iterator[str]:
    """Ask for what the optimiser answers from few entries of an index, which later steps change, rebuild or drop."""
    relation = draw.relation("rvm")
    first, second, rows = draw.pick(keyable(relation.columns)), draw.pick(keyable(relation.columns)), draw.name(relation)
    if relation.kind != "v" and draw.chance(0.4):
        yield f"CREATE INDEX ON {rows} ({first}, {second})"
    a, b, c = draw.constant(first), draw.constant(first), draw.constant(second)
    pairs, order = f"SELECT {first}, {second} FROM {rows}", draw.one("ORDER BY 1, 2", "ORDER BY 1 DESC, 2 DESC", "ORDER BY 2, 1")
    yield draw.one(
        f"{pairs} WHERE ({first}, {second}) {draw.one('>', '<=')} ({a}, {c}) {order} LIMIT 3",
        f"{pairs} WHERE {first} IN ({a}, {b}) {order} LIMIT 3 OFFSET 1",
        f"{pairs} WHERE {first} = {a} OR {second} = {c}",
        f"{pairs} WHERE {second} = {c}",
        f"{pairs} WHERE {first} = {a} UNION ALL {pairs} WHERE {first} >= {b} {order} LIMIT 4",
        f"SELECT * FROM (SELECT {first} AS k, count({second}) FROM {rows} GROUP BY 1) AS counted WHERE k >= {a} ORDER BY 1 LIMIT 2",
        f"SELECT DISTINCT ON (1) {first}, {second} FROM {rows} ORDER BY 1, 2 LIMIT 3",
    )


@kind(3)
def select_parameters(draw: Draw) -> Statement:
    relation = draw.relation("rvm")
    column = draw.pick(relation.columns)
    if column.sort == "int" and draw.chance(0.4):
        return Statement(f"SELECT * FROM {draw.name(relation)} WHERE {column} = ANY ($1)", ([1, 2, 3, 20],))
    return Statement(f"SELECT * FROM {draw.name(relation)} WHERE {column} {draw.one('=', '>=')} $1", (parameter(draw, column),))


@kind(4)
def select_with_other_literals(draw: Draw) -> Iterator[str | Statement]:
    """Repeat a query with other constants, so that it meets its own plan in the cache, and then with a parameter."""
    relation = draw.relation("rvm")
    column, shown = draw.pick(relation.columns), draw.pick(relation.columns)
    rest = f"AS e, * FROM {draw.name(relation)} WHERE {column} {draw.one('=', '=', '>=', '<>')}"
    for _ in range(3):
        yield f"SELECT {shown} = {draw.value(shown)} {rest} {draw.constant(column)}"
    yield Statement(f"SELECT {shown} = $1 {rest} $2", (parameter(draw, shown), parameter(draw, column)))


@kind(5)
def nest_queries(draw: Draw) -> str:
    outer, inner = draw.relation("rvm"), draw.relation("rvm")
    column = draw.pick(outer.columns)
    match, rows = draw.matching(column, inner.columns), f"{draw.name(outer)} AS p"
    others = f"FROM {draw.name(inner)} AS q{draw.where(inner.columns, 'q.')}"
    related = f"FROM {draw.name(inner)} AS q WHERE q.{match} {draw.one('=', '=', '<')} p.{column}"
    operation = draw.one("UNION", "INTERSECT", "EXCEPT") + draw.maybe(" ALL")
    return draw.one(
        f"SELECT * FROM {rows} WHERE {draw.maybe('NOT ')}EXISTS (SELECT {related} AND {draw.condition(inner.columns, 'q.')})",
        f"SELECT *, {column} {draw.maybe('NOT ')}IN (SELECT {match} {others}) AS e FROM {rows}",
        f"SELECT *, (SELECT count(*) {related}) FROM {rows}{draw.where(outer.columns)}",
        f"SELECT p.*, n FROM {rows} LEFT JOIN LATERAL (SELECT 1 AS n {related} LIMIT 2) AS first ON true",
        f"SELECT count(*) FROM (SELECT {column} FROM {rows} {operation} SELECT {match} {others}) AS combined",
        f"WITH found AS (SELECT {match} AS k {others}) SELECT p.*, k, (SELECT count(k) FROM found) "
        f"FROM {rows} FULL JOIN found ON k = {column}",
        f"SELECT *, rank() OVER (ORDER BY {column}), count(*) OVER (PARTITION BY {draw.pick(outer.columns)}) FROM {rows}",
    )


@kind(2)
def lock_rows(draw: Draw) -> str:
    table, other = draw.relation(), draw.relation("rv")
    column, lock = draw.pick(table.columns), f"FOR {draw.one('UPDATE', 'SHARE')}"
    joined = f"LEFT JOIN {draw.name(other)} AS q ON p.{column} = q.{draw.matching(column, other.columns)}"
    locked = f"SELECT * FROM {draw.name(other)}{draw.where(other.columns)} {lock}{draw.maybe(' SKIP LOCKED')}"
    return draw.one(
        f"SELECT * FROM {draw.name(table)} AS p {joined} {lock} OF p{draw.maybe(' SKIP LOCKED')}",
        f"SELECT count(*) FROM ({locked}) AS locked",
        f"WITH found AS ({locked}) SELECT * FROM found",
    )


@kind(2)
def aggregate(draw: Draw) -> str:
    relation = draw.relation("rvm")
    group, column = draw.pick(keyable(relation.columns)), draw.pick(relation.columns)
    function = "sum" if column.sort in ("int", "numeric") else "max" if column.sort in ("text", "date", "enum", "timestamptz") else "count"
    return f"SELECT {group}, count(*), {function}({column}) FROM {draw.name(relation)}{draw.where(relation.columns)} GROUP BY 1"


@kind(3)
def join(draw: Draw) -> str:
    left, right = draw.relation("rvm"), draw.relation("rvm")
    column = draw.pick(left.columns)
    tables = (
        f"{draw.name(left)} AS p {draw.maybe('LEFT ')}JOIN {draw.name(right)} AS q ON p.{column} = q.{draw.matching(column, right.columns)}"
    )
    return f"SELECT p.{draw.pick(left.columns)}, q.{draw.pick(right.columns)} FROM {tables}{draw.where(left.columns, 'p.')}"


@kind(2)
def repeat_rows(draw: Draw) -> str:
    """Call set-returning functions for the rows or groups of a relation."""
    relation = draw.relation("rvm")
    column, rows = draw.pick(keyable(relation.columns)), draw.name(relation)
    return draw.one(
        f"SELECT {column}, generate_series(1, count(*)) FROM {rows}{draw.where(relation.columns)} GROUP BY 1",
        f"SELECT DISTINCT ON (1) {column}, count(*) OVER (), unnest(ARRAY[2, 1]), generate_series(1, 3) FROM {rows} ORDER BY 1",
        f"SELECT part, place FROM {rows} AS p, unnest(ARRAY[p.{column} IS NULL, true]) WITH ORDINALITY AS parts (part, place)",
    )


@kind(2)
def copy_to(draw: Draw) -> str:
    table = draw.relation()
    source = draw.one(draw.name(table), f"(SELECT * FROM {draw.name(table)}{draw.where(table.columns)})")
    return f"COPY {source} TO STDOUT (FORMAT csv)"


@kind(2)
def prepare(draw: Draw) -> str:
    """Prepare a statement, which `execute` runs after other changes."""
    table, name = draw.relation(), draw.fresh(("p1", "p2", "p3"), draw.schema.prepared)
    return f"PREPARE {name} AS SELECT count(*), count({draw.pick(table.columns)}) FROM {draw.name(table)}"


@kind(3)
def execute(draw: Draw) -> str:
    return f"{'EXECUTE' if draw.chance(0.85) else 'DEALLOCATE'} {draw.pick(draw.schema.prepared)}"


@kind()
def read_by_cursor(draw: Draw) -> Iterator[str]:
    table = draw.relation()
    column = draw.pick(keyable(table.columns))
    yield f"DECLARE reader CURSOR WITH HOLD FOR SELECT {column} FROM {draw.name(table)} ORDER BY 1"
    yield "FETCH 2 FROM reader"
    yield f"DELETE FROM {draw.name(table)} WHERE {draw.condition(table.columns)}"
    yield "FETCH ALL FROM reader"
    yield "CLOSE reader"


@kind(2)
def explain_again(draw: Draw) -> Command:
    texts = [step.sql for step in draw.life.script[-20:] if isinstance(step, Statement) and not step.parameters]
    return call("explain", draw.pick(text for text in texts if text.startswith(("SELECT", "WITH", "INSERT", "UPDATE", "DELETE", "MERGE"))))


@command
def explain(life: Life, sql: str) -> str:
    """Print the plan of a statement.  It may fail, because the schema has changed, but not with an internal error."""
    state = life.inspector.ours.run(f"EXPLAIN {sql}").sqlstate
    if state in ALWAYS_WRONG:
        life.ask(f"EXPLAIN {sql}")
    return state


@kind()
def watch_sessions(draw: Draw) -> str:
    views = ("pg_stat_activity", "pg_locks", "pg_stat_progress_create_index", "pg_stat_user_tables", "pg_stat_user_indexes")
    return f"SELECT count(*) >= 0 AS works FROM (SELECT DISTINCT * FROM {draw.one(*views)}) AS shown"


@kind(2)
def compare_rows(draw: Draw) -> Command:
    return call("rows")


@command
def rows(life: Life) -> None:
    """Compare the rows of all tables and views."""
    ours, theirs = read_rows(life.schema(), life.inspector.ours), read_rows(life.schema(), life.inspector.theirs)
    for name in theirs:
        expect_rows("other rows", name, ours[name], theirs[name], ends_life=True)
