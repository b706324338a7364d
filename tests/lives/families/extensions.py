"""Extensions, which are created, moved and dropped, and columns of their types."""

from collections.abc import Iterator

from tests.lives.draw import COLUMN_NAMES, Draw, kind
from tests.lives.schema import Column, quoted

NAMES = ("unaccent", "uuid-ossp")
SEARCHES = {"hstore": ("? 'k'", "@> 'm=>1'", "?| '{k,x}'"), "ltree": ("<@ 'a'", "@> 'a.b'", "~ '*.b.*'", "@ 'a & !b'")}
"""For each type, conditions that its indexes serve."""


@kind()
def change_extension(draw: Draw) -> str:
    name, schema = quoted(draw.pick(NAMES)), quoted(draw.pick(draw.schema.schemas))
    return draw.one(
        f"CREATE EXTENSION{draw.maybe(' IF NOT EXISTS')} {name}{draw.maybe(f' SCHEMA {schema}')}",
        f"ALTER EXTENSION {name} SET SCHEMA {schema}",
        f"DROP EXTENSION{draw.maybe(' IF EXISTS')} {name}",
    )


@kind(2)
def add_extension_column(draw: Draw) -> Iterator[str]:
    """Add a column that other steps then use.  The extension is in pg_catalog, so PostgreSQL finds it with every search path."""
    table, type_ = draw.relation(), draw.pick(SEARCHES)
    column, name = Column(draw.fresh(COLUMN_NAMES, (each.name for each in table.columns)), type_), draw.name(table)
    yield f"CREATE EXTENSION IF NOT EXISTS {type_} SCHEMA pg_catalog"
    if draw.life.outcomes[-1] != "ok":
        return
    yield f"ALTER TABLE {name} ADD COLUMN {column} {type_} DEFAULT {draw.constant(column)}"
    if draw.life.outcomes[-1] != "ok":
        return
    yield f"CREATE INDEX ON {name} USING {draw.one('btree', 'gist', 'gin' if type_ == 'hstore' else 'gist')} ({column})"
    yield f"UPDATE {name} SET {column} = {draw.constant(column)}{draw.where(table.columns)}"
    yield f"SELECT {column} FROM {name} WHERE {column} {draw.pick(SEARCHES[type_])}"
