"""Columns of money, xml and the geometric types, with their indexes and views; and the extension tablefunc."""

from collections.abc import Iterator

from dsdb.sql.text.names import quoted_text
from tests.lives.draw import COLUMN_NAMES, Draw, kind
from tests.lives.schema import Column

USES = {
    "money": ("({})", "{} > '1'"),
    "xml": ("(({}::text))", "xmlexists('a/b' PASSING (xmlelement(NAME a, {})))"),
    "point": ("USING spgist ({})", "{} <@ box '0,0,2,2'"),
    "polygon": ("USING gist ({})", "{} && '0,0,2,2,2,0'"),
}
"""For each type, an index and a condition."""


@kind(2)
def add_rare_column(draw: Draw) -> Iterator[str]:
    """Add a column that other steps then use."""
    table, type_ = draw.relation(), draw.pick(USES)
    column, name = Column(draw.fresh(COLUMN_NAMES, (each.name for each in table.columns)), type_), draw.name(table)
    index, condition = (each.format(column) for each in USES[type_])
    yield f"ALTER TABLE {name} ADD COLUMN {column} {type_} DEFAULT {draw.constant(column)}"
    if draw.life.outcomes[-1] != "ok":
        return
    yield f"CREATE INDEX ON {name} {index}"
    yield f"UPDATE {name} SET {column} = {draw.constant(column)}{draw.where(table.columns)}"
    yield f"{draw.maybe(f'CREATE VIEW {draw.new_name()} AS ')}SELECT {column} FROM {name} WHERE {condition}"


@kind(1)
def pivot_rows(draw: Draw) -> Iterator[str]:
    """Count the rows of a table through crosstab."""
    query = quoted_text(f"SELECT 'rows'::text, 'all'::text, count(*) FROM {draw.name(draw.relation())}")
    yield "CREATE EXTENSION IF NOT EXISTS tablefunc SCHEMA public"
    if draw.life.outcomes[-1] == "ok":
        yield f"SELECT * FROM public.crosstab({query}) AS pivoted (label text, total bigint)"
        yield "DROP EXTENSION tablefunc"  # in PostgreSQL it has types, which other steps would use
