"""Creates, copies, empties, renames and drops tables; comments; indexes."""

from collections.abc import Iterator, Sequence

from tests.lives.draw import RELATION_NAMES, TEXTS, Draw, Steps, UnfitError, kind, listed, literal
from tests.lives.families.writes import insert_rows
from tests.lives.schema import Column, quoted

TABLES_MAX = 6
INDEX_NAMES = ("i", "j", "k", "My Index", "l", "m")
KEY_SORTS = ("int", "text", "numeric", "date", "timestamptz", "timestamp", "uuid", "enum", "row", "bool", "bytea", "float")
_SEARCHES = {"jsonb": ("@>",), "int[]": ("@>", "&&", "<@")}
_ACTIONS = ("CASCADE", "CASCADE", "SET NULL", "RESTRICT", "NO ACTION")
OBJECT_WORDS = {"r": "TABLE", "v": "VIEW", "m": "MATERIALIZED VIEW", "i": "INDEX", "S": "SEQUENCE"}


def keyable(columns: Sequence[Column]) -> list[Column]:
    return [column for column in columns if column.sort in KEY_SORTS]


def default_for(draw: Draw, column: Column) -> str:
    if column.sort == "int" and draw.chance(0.3):
        return draw.one("current_setting('app.shop')::int", "(1 + 2)")
    if column.sort == "text" and draw.chance(0.2):
        return draw.one("current_user", "current_setting('TimeZone')", "upper('a')")
    return draw.constant(column)


def column_definition(draw: Draw, column: Column, others: Sequence[Column]) -> str:
    text = f"{column} {column.type}"
    if draw.chance(0.12):
        try:
            return f"{text} GENERATED ALWAYS AS ({draw.expression(column.sort, [each for each in others if not each.is_generated])}) STORED"
        except UnfitError:
            return text
    text += draw.maybe(f" DEFAULT {default_for(draw, column)}") + draw.maybe(" NOT NULL", 0.15)
    return text + draw.maybe(" UNIQUE", 0.08 if column.sort in KEY_SORTS else 0) + draw.maybe(f" CHECK ({check(draw, [column])})", 0.06)


def check(draw: Draw, columns: Sequence[Column]) -> str:
    """Return a condition for a CHECK.  Most rows pass it, and it may fail with an error."""
    column = draw.pick(columns)
    if column.sort == "int" and draw.chance(0.5):
        return draw.one(f"10 / {column} > -20", f"{column} >= 0", f"{column} < 100")
    return f"{column} <> {draw.constant(column)}" if draw.chance(0.7) else draw.condition(columns)


def foreign_key(draw: Draw, columns: Sequence[Column]) -> str:
    pairs = [(table, column) for table in draw.schema.of_kind("r") for column in table.columns if column.is_unique]
    parent, target = draw.pick(pairs)
    actions = draw.maybe(f" ON DELETE {draw.pick(_ACTIONS)}", 0.6) + draw.maybe(f" ON UPDATE {draw.pick(_ACTIONS)}", 0.4)
    deferred = draw.maybe(" DEFERRABLE INITIALLY DEFERRED", 0.15)
    return f"FOREIGN KEY ({draw.matching(target, columns)}) REFERENCES {draw.name(parent)} ({target}){actions}{deferred}"


def _check_room(draw: Draw) -> None:
    if len(draw.schema.of_kind("r")) >= TABLES_MAX:
        raise UnfitError


@kind(5)
def create_table(draw: Draw) -> Iterator[Steps]:
    _check_room(draw)
    columns, parts = [], []
    if has_id := draw.chance(0.7):
        counter = f"int GENERATED {draw.one('ALWAYS', 'BY DEFAULT')} AS IDENTITY"
        columns.append(Column("id", "int"))
        parts.append(f"id {draw.one('int', 'int', 'bigint', 'serial', counter)} PRIMARY KEY")
    for _ in range(draw.random.randint(2, 5)):
        column = draw.new_column(columns)
        parts.append(column_definition(draw, column, columns))
        columns.append(
            Column(
                column.name,
                column.type,
                column.labels,
                is_row=column.is_row,
                is_domain=column.is_domain,
                is_generated="STORED" in parts[-1],
            )
        )
    if draw.chance(0.08):
        parts.append("n serial")
    if not has_id and keyable(columns) and draw.chance(0.6):
        parts.append(f"PRIMARY KEY ({listed(draw.some(keyable(columns)))}){draw.maybe(f' INCLUDE ({draw.pick(columns)})')}")
    if draw.schema.of_kind("r") and draw.chance(0.15):
        parts.append(foreign_key(draw, columns))
    before = draw.schema.relations
    if draw.chance(0.08):
        yield f"CREATE TEMP TABLE {quoted(draw.pick(RELATION_NAMES))} ({listed(parts)}){draw.maybe(' ON COMMIT DELETE ROWS')}"
    else:
        options = draw.maybe(" WITH (fillfactor = 70)", 0.03)
        yield f"CREATE {draw.maybe('UNLOGGED ', 0.01)}TABLE {draw.maybe('IF NOT EXISTS ', 0.1)}{draw.new_name()} ({listed(parts)}){options}"
    for table in draw.schema.of_kind("r"):
        if table.oid not in {each.oid for each in before}:
            yield from (insert_rows(draw, table, 4, " ON CONFLICT DO NOTHING") for _ in range(2))


@kind()
def copy_table(draw: Draw) -> str:
    _check_room(draw)
    source = draw.relation("rvm")
    if draw.chance(0.5) and not any(column.is_counter for column in source.columns):
        # PostgreSQL names copied indexes after the first names of their columns.
        options = draw.one("", " INCLUDING ALL" + " EXCLUDING INDEXES" * draw.life.has_run("RENAME COLUMN", 0), " INCLUDING DEFAULTS")
        return f"CREATE TABLE {draw.new_name()} (LIKE {draw.name(source)}{options})"
    if draw.chance(0.2):
        return f"SELECT * INTO {draw.new_name()} FROM {draw.name(source)}"
    return f"CREATE TABLE {draw.new_name()} AS SELECT * FROM {draw.name(source)}{draw.where(source.columns)}"


@kind(3)
def drop_relation(draw: Draw) -> str:
    relation = draw.relation("rvmiS" if len(draw.schema.of_kind("r")) > 2 else "vmiS")
    return f"DROP {OBJECT_WORDS[relation.kind]} {draw.maybe('IF EXISTS ')}{draw.name(relation)}{draw.maybe(' CASCADE', 0.4)}"


@kind()
def truncate(draw: Draw) -> str:
    return f"TRUNCATE {draw.name(draw.relation())}{draw.maybe(' CASCADE')}"


@kind(3)
def rename_relation(draw: Draw) -> str:
    relation = draw.relation("rvmiS")
    name = draw.fresh(INDEX_NAMES if relation.kind == "i" else RELATION_NAMES, (each.name for each in draw.schema.relations))
    return f"ALTER {OBJECT_WORDS[relation.kind]} {draw.name(relation)} RENAME TO {quoted(name)}"


@kind(3)
def comment(draw: Draw) -> str:
    relation, text = draw.relation("rvmiS"), draw.one("NULL", "$$x$$", *(literal(draw.pick(TEXTS)) for _ in range(6)))
    if relation.columns and draw.chance(0.3):
        return f"COMMENT ON COLUMN {draw.name(relation)}.{draw.pick(relation.columns)} IS {text}"
    if relation.constraints and draw.chance(0.3):
        return f"COMMENT ON CONSTRAINT {quoted(draw.pick(relation.constraints))} ON {draw.name(relation)} IS {text}"
    return f"COMMENT ON {OBJECT_WORDS[relation.kind]} {draw.name(relation)} IS {text}"


@kind(6)
def create_index(draw: Draw) -> str:
    table = draw.relation("rm" if draw.chance(0.2) else "r")
    keys = [f"{column}{draw.maybe(' DESC', 0.2)}" for column in draw.some(keyable(table.columns))]
    if draw.chance(0.3):
        keys[0] = f"({draw.any_expression(table.columns)})"
    name = draw.maybe(quoted(draw.fresh(INDEX_NAMES, (each.name for each in draw.schema.relations))) + " ", 0.6)
    rest = draw.maybe(f" INCLUDE ({draw.pick(table.columns)})", 0.15) + draw.maybe(f" WHERE {draw.condition(table.columns)}", 0.25)
    return f"CREATE {draw.maybe('UNIQUE ', 0.25)}INDEX {name}ON {draw.name(table)} ({listed(keys)}){rest}"


@kind(2)
def create_inverted_index(draw: Draw) -> str:
    table = draw.relation()
    columns = draw.some(column for column in table.columns if column.sort in _SEARCHES)
    keys = [f"{column}{draw.maybe(' jsonb_path_ops') if column.sort == 'jsonb' else ''}" for column in columns]
    return f"CREATE INDEX ON {draw.name(table)} USING gin ({listed(keys)}){draw.maybe(f' WHERE {draw.condition(table.columns)}', 0.2)}"


@kind(2)
def search(draw: Draw) -> str:
    table = draw.relation()
    column = draw.pick(column for column in table.columns if column.sort in _SEARCHES)
    return f"SELECT {column} FROM {draw.name(table)} WHERE {column} {draw.pick(_SEARCHES[column.sort])} {literal(draw.text_for(column))}"


@kind()
def vacuum_full(draw: Draw) -> str:
    if draw.life.in_transaction:
        raise UnfitError
    return f"VACUUM FULL {draw.name(draw.relation())}"


@kind()
def maintain(draw: Draw) -> str:
    if draw.chance(0.1):
        return "REINDEX SCHEMA public"
    return f"{draw.one('ANALYZE', 'ANALYZE', 'REINDEX TABLE')} {draw.name(draw.relation())}"
