"""INSERT, UPDATE, DELETE, MERGE and COPY FROM, with constants and with parameters, in WITH and through views."""

from collections.abc import Iterator

from tests.lives.draw import Draw, UnfitError, kind, listed
from tests.lives.schema import Column, Relation
from tests.lives.script import Statement


def _given(draw: Draw, table: Relation, *, takes_numbers: bool = True) -> list[Column]:
    """Choose the columns of an INSERT.  takes_numbers: its rows have an order, so that defaults may use sequences."""

    def is_needed(column: Column) -> bool:
        return not takes_numbers if column.takes_numbers else column.is_required and not column.default

    def is_given(column: Column) -> bool:
        return is_needed(column) or draw.chance(0.5 if column.default or column.identity else 0.85)

    columns = [each for each in table.columns if not each.is_generated and is_given(each)]
    if not columns:
        raise UnfitError
    return columns


def _into(draw: Draw, table: Relation, columns: list[Column]) -> str:
    overriding = " OVERRIDING SYSTEM VALUE" if any(column.identity == "a" for column in columns) else ""
    overriding = " OVERRIDING USER VALUE" if any(column.identity for column in columns) and draw.chance(0.2) else overriding
    return f"INSERT INTO {draw.name(table)} ({listed(columns)}){overriding}"


def _returning(draw: Draw) -> str:
    return draw.maybe(" RETURNING *", 0.5)


def _settable(draw: Draw, table: Relation) -> list[Column]:
    return [each for each in table.columns if not each.is_generated and each.identity != "a" and (not each.is_key or draw.chance(0.3))]


def insert_rows(draw: Draw, table: Relation, count: int, ending: str = "") -> str:
    columns = _given(draw, table)
    rows = [f"({listed(draw.value(column) for column in columns)})" for _ in range(count)]
    return f"{_into(draw, table, columns)} VALUES {listed(rows)}{ending}"


@kind(16)
def insert(draw: Draw) -> str:
    return insert_rows(draw, draw.relation(), draw.one(1, 1, 1, 2, 3), _returning(draw))


@kind(5)
def insert_parameters(draw: Draw) -> Statement:
    table = draw.relation()
    columns = _given(draw, table)
    places = listed(f"${number}" for number in range(1, len(columns) + 1))
    return Statement(f"{_into(draw, table, columns)} VALUES ({places}){_returning(draw)}", tuple(parameter(draw, each) for each in columns))


def parameter(draw: Draw, column: Column) -> object:
    if not column.is_required and draw.chance(0.1):
        return None
    return int(draw.text_for(column)) if column.sort == "int" else draw.text_for(column)


@kind(5)
def upsert(draw: Draw) -> str:
    table = draw.relation()
    target, column = table.key or [draw.pick(each for each in table.columns if each.is_unique)], draw.pick(_settable(draw, table))
    change = f"DO UPDATE SET {column} = {draw.one(f'excluded.{column}', draw.value(column))}"
    return insert_rows(
        draw, table, draw.one(1, 1, 2), f" ON CONFLICT ({listed(target)}) {draw.one('DO NOTHING', change, change)} RETURNING *"
    )


def _of_series(draw: Draw, column: Column) -> str:
    """Return a value for the row with the number i."""
    return "i" if column.sort == "int" else "i::text" if column.sort == "text" else f"CAST({draw.constant(column)} AS {column.type})"


def _series(draw: Draw, *firsts: int) -> str:
    first = draw.one(*firsts)
    return f"generate_series({first}, {first + 24}) AS series (i)"


def _insert_series(draw: Draw, table: Relation, *firsts: int) -> str:
    columns = _given(draw, table, takes_numbers=False)
    return f"{_into(draw, table, columns)} SELECT {listed(_of_series(draw, each) for each in columns)} FROM {_series(draw, *firsts)}"


@kind(2)
def insert_series(draw: Draw) -> str:
    """Insert enough rows for several columnar blocks."""
    return _insert_series(draw, draw.relation(), 12, 60, 200)


@kind(4)
def upsert_series(draw: Draw) -> str:
    """Upsert so many rows that the nodes of a life write them as blocks, among the rows that exist."""
    table = draw.relation()
    target = listed(draw.pick([table.key] * bool(table.key) + [[each] for each in table.columns if each.is_unique]))
    column = draw.pick(each for each in _settable(draw, table) if not each.is_unique)
    where = draw.maybe(f" WHERE {draw.condition(table.columns, 'excluded.')}")
    change = f"({target}) DO UPDATE SET {column} = excluded.{column}{where}"
    clause = draw.one("DO NOTHING", f"({target}) DO NOTHING", change, change)
    return f"{_insert_series(draw, table, 0, 20, 50)} ORDER BY series.i ON CONFLICT {clause}{_returning(draw)}"


@kind(3)
def merge_series(draw: Draw) -> str:
    """Delete, update and insert many rows in one statement."""
    table = draw.relation()
    key = draw.pick(each for each in table.columns if each.sort in ("int", "text") and each.is_unique)
    changed, columns = draw.pick(each for each in _settable(draw, table) if not each.is_unique), _given(draw, table, takes_numbers=False)
    overriding = " OVERRIDING SYSTEM VALUE" if any(each.identity == "a" for each in columns) else ""
    whens = (
        draw.maybe(" WHEN MATCHED AND series.i % 3 = 0 THEN DELETE", 0.6),
        f" WHEN MATCHED THEN UPDATE SET {changed} = {draw.value(changed)}",
        f" WHEN NOT MATCHED THEN INSERT ({listed(columns)}){overriding} VALUES ({listed(_of_series(draw, each) for each in columns)})",
    )
    return f"MERGE INTO {draw.name(table)} AS p USING {_series(draw, 0, 20, 50)} ON p.{key} = {_of_series(draw, key)}{''.join(whens)}"


def _insert_from(draw: Draw, table: Relation, source: Relation) -> str:
    """Return an INSERT of a query over the columns of a source, up to its FROM."""
    columns = _given(draw, table, takes_numbers=False)
    sorts = {column.sort for column in source.columns} - {"enum"}
    items = [draw.expression(each.sort, source.columns) if each.sort in sorts else draw.value(each) for each in columns]
    return f"{_into(draw, table, columns)} SELECT {listed(items)} FROM"


@kind(2)
def insert_query(draw: Draw) -> str:
    source = draw.relation("rvm")
    return f"{_insert_from(draw, draw.relation(), source)} {draw.name(source)}{draw.where(source.columns)}"


def _assignment(draw: Draw, table: Relation, column: Column) -> str:
    if not column.takes_numbers and draw.chance(0.1):
        return f"{column} = DEFAULT"
    if column.sort == "int" and draw.chance(0.3):
        return f"{column} = {column} + 100"
    if column.sort != "enum" and not column.is_key and not column.is_unique and draw.chance(0.4):
        return f"{column} = {draw.expression(column.sort, table.columns)}"
    return f"{column} = {draw.value(column)}"


@kind(10)
def update(draw: Draw) -> str:
    table = draw.relation()
    changes = listed(_assignment(draw, table, column) for column in draw.some(_settable(draw, table)))
    return f"UPDATE {draw.name(table)} SET {changes}{draw.where(table.columns)}{_returning(draw)}"


@kind(2)
def update_parameters(draw: Draw) -> Statement:
    table = draw.relation()
    column, key = draw.pick(_settable(draw, table)), draw.pick(table.key or table.columns)
    # PostgreSQL cannot infer that a parameter has a composite type, which any column outside a key may have.
    test = f"{key} = $2" if table.key else f"{key} = CAST($2 AS {key.type})"
    return Statement(f"UPDATE {draw.name(table)} SET {column} = $1 WHERE {test}", (parameter(draw, column), parameter(draw, key)))


@kind(3)
def write_by_other_table(draw: Draw) -> str:
    table, other = draw.relation(), draw.relation("rvm")
    column = draw.pick(table.columns)
    match, changed = draw.matching(column, other.columns), draw.pick(_settable(draw, table))
    change = f"UPDATE {draw.name(table)} AS p SET {changed} = CAST({draw.value(changed)} AS {changed.type})"
    joined = f"{draw.name(other)} AS q WHERE p.{column} = q.{match}"
    return draw.one(
        f"{change} WHERE {column} IN (SELECT {match} FROM {draw.name(other)}{draw.where(other.columns)})",
        f"{change} FROM {joined}{draw.maybe(' RETURNING p.*')}",
        f"DELETE FROM {draw.name(table)} AS p USING {joined} AND {draw.condition(other.columns, 'q.')}",
    )


@kind(2)
def return_source_columns(draw: Draw) -> str:
    """Return columns of a source that has at most one row for each changed row."""
    table, other = draw.relation(), draw.relation("rvm")
    column = draw.pick(table.columns)
    match, change = draw.matching(column, other.columns), _assignment(draw, table, draw.pick(_settable(draw, table)))
    source = f"(SELECT {match} AS k, count(*) AS n FROM {draw.name(other)}{draw.where(other.columns)} GROUP BY 1) AS q"
    write = draw.one(f"UPDATE {draw.name(table)} AS p SET {change} FROM", f"DELETE FROM {draw.name(table)} AS p USING")
    return f"{write} {source} WHERE p.{column} = q.k RETURNING {draw.one('q.n, p.*', 'q.n + 1 AS next', 'p.*, q.k IS NULL AS lost')}"


@kind(3)
def take_job(draw: Draw) -> str:
    """Change the first rows that are not locked, as a job queue does."""
    table = draw.relation()
    name, key = draw.name(table), draw.pick(each for each in table.columns if each.is_unique)
    change = _assignment(draw, table, draw.pick(_settable(draw, table)))
    lock = f"FOR {draw.one('UPDATE', 'NO KEY UPDATE', 'SHARE')}{draw.one('', ' SKIP LOCKED', ' SKIP LOCKED', ' NOWAIT')}"
    first = f"SELECT {key} AS k FROM {name}{draw.where(table.columns)} ORDER BY 1{draw.maybe(' DESC')} LIMIT"
    return draw.one(
        f"UPDATE {name} SET {change} WHERE {key} = ({first} 1 {lock}) RETURNING *",
        f"WITH job AS MATERIALIZED ({first} 2 {lock}) DELETE FROM {name} WHERE {key} IN (SELECT k FROM job) RETURNING *",
        f"WITH job AS ({first} 2 {lock}) UPDATE {name} SET {change} FROM job WHERE {key} = job.k RETURNING *",
    )


@kind(4)
def merge(draw: Draw) -> str:
    table, other = draw.relation(), draw.relation("rvm")
    column = draw.pick(table.key or table.columns)
    match, changed = draw.matching(column, other.columns), draw.pick(_settable(draw, table))
    columns = _given(draw, table, takes_numbers=False)
    overriding = " OVERRIDING SYSTEM VALUE" if any(each.identity == "a" for each in columns) else ""
    values = listed("q.k" if each is column and each.type == match.type else draw.value(each) for each in columns)
    change = draw.one(f"UPDATE SET {changed} = {draw.value(changed)}", "DELETE")
    matched = f" WHEN MATCHED AND {draw.condition(table.columns, 'p.')} THEN {draw.one('DELETE', 'DO NOTHING')}"
    missing = f" WHEN NOT MATCHED THEN INSERT ({listed(columns)}){overriding} VALUES ({values})"
    source = f"(SELECT DISTINCT {match} AS k FROM {draw.name(other)}{draw.where(other.columns)}) AS q ON p.{column} = q.k"
    whens = f"{draw.maybe(matched)} WHEN MATCHED THEN {change}{draw.maybe(missing, 0.6)}"
    return f"MERGE INTO {draw.name(table)} AS p USING {source}{whens}"


@kind(3)
def write_in_with(draw: Draw) -> str:
    """Read a table in the statement that changes it."""
    table = draw.relation()
    name, change = draw.name(table), _assignment(draw, table, draw.pick(_settable(draw, table)))
    write = draw.one(
        insert_rows(draw, table, 2),
        f"UPDATE {name} SET {change}{draw.where(table.columns)}",
        f"DELETE FROM {name}{draw.where(table.columns)}",
    )
    rest = draw.one(f"SELECT * FROM written UNION ALL SELECT * FROM {name}", f"SELECT count(*) FROM {name}")
    return f"WITH written AS ({write} RETURNING *) {rest}"


@kind(2)
def move_rows(draw: Draw) -> str:
    """Insert the rows that a DELETE of the same statement returns."""
    table = draw.relation()
    source = draw.pick(each for each in draw.schema.of_kind("r") if each != table)
    removal = f"DELETE FROM {draw.name(source)}{draw.where(source.columns)} RETURNING *"
    return f"WITH written AS ({removal}) {_insert_from(draw, table, source)} written{_returning(draw)}"


@kind(2)
def insert_through_view(draw: Draw) -> str:
    # A view does not tell whether its table has a counter, so the statement must give the id.
    view = draw.pick(each for each in draw.schema.of_kind("v") if "id" in [column.name for column in each.columns])
    columns = [each for each in view.columns if not each.name.startswith("computed") or draw.chance(0.1)]
    values = listed(draw.value(each) for each in columns)
    ending = draw.maybe(" ON CONFLICT DO NOTHING") + _returning(draw)
    return f"INSERT INTO {draw.name(view)} ({listed(columns)}) OVERRIDING SYSTEM VALUE VALUES ({values}){ending}"


@kind(3)
def write_through_view(draw: Draw) -> str:
    view = draw.relation("v")
    column = draw.pick(view.columns)
    write = draw.one(f"DELETE FROM {draw.name(view)}", f"UPDATE {draw.name(view)} SET {column} = {draw.value(column)}")
    return f"{write}{draw.where(view.columns)}{_returning(draw)}"


@kind(4)
def delete(draw: Draw) -> str:
    table = draw.relation()
    return f"DELETE FROM {draw.name(table)}{draw.where(table.columns) or draw.where(table.columns)}{_returning(draw)}"


@kind()
def write_by_ctid(draw: Draw) -> str:
    table = draw.relation()
    name, changed = draw.name(table), draw.pick(_settable(draw, table))
    found = f"SELECT ctid FROM {name}{draw.where(table.columns)}{draw.maybe(' FOR UPDATE')}"
    write = draw.one(f"DELETE FROM {name}", f"UPDATE {name} SET {changed} = {draw.constant(changed)}")
    return f"{write} WHERE ctid {draw.one(f'IN ({found})', f'= ANY (ARRAY({found}))')}"


@kind(3)
def write_with_other_literals(draw: Draw) -> Iterator[str]:
    """Repeat a statement with other constants, so that it meets its own plan in the cache."""
    table = draw.relation()
    name, given = draw.name(table), _given(draw, table)
    changed, key = draw.pick(_settable(draw, table)), draw.pick(table.key or table.columns)
    into = _into(draw, table, given) if draw.chance(0.5) else ""
    for _ in range(3):
        if draw.session.theirs.status == "failed":
            return
        update = f"UPDATE {name} SET {changed} = {draw.value(changed)} WHERE {key} = {draw.constant(key)}"
        yield f"{f'{into} VALUES ({listed(map(draw.value, given))})' if into else update} RETURNING *"


@kind(3)
def copy_from(draw: Draw) -> Iterator[Statement]:
    table = draw.relation()
    columns = _given(draw, table, takes_numbers=False)

    def field(column: Column) -> str:
        return "" if not column.is_required and draw.chance(0.15) else '"' + draw.text_for(column).replace('"', '""') + '"'

    data = "".join(",".join(map(field, columns)) + "\n" for _ in range(draw.one(1, 2, 3)))
    if draw.session.driver != "native" and draw.chance(0.15):
        data += draw.one("\n", '"cut')
    where = draw.maybe(f" WHERE {draw.pick(columns)} IS NOT NULL", 0.2)
    yield Statement(f"COPY {draw.name(table)} ({listed(columns)}) FROM STDIN (FORMAT csv, DELIMITER ','){where}", (data,))
