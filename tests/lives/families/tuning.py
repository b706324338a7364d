"""What only tunes PostgreSQL: statistics objects, tablespaces, CLUSTER and bloom indexes."""

from collections.abc import Iterator

from tests.lives.draw import Draw, kind, listed
from tests.lives.schema import quoted

NAMES = ("pairs", "My Numbers")


@kind()
def change_statistics(draw: Draw) -> str:
    name, table = quoted(draw.pick(NAMES)), draw.pick(each for each in draw.schema.of_kind("rpm") if each.schema != "pg_temp")
    if draw.chance(0.7):
        return f"CREATE STATISTICS {name}{draw.maybe(' (mcv)')} ON {listed(draw.some(table.columns, 4))} FROM {draw.name(table)}"
    return draw.one(f"ALTER STATISTICS {name} RENAME TO {quoted(draw.pick(NAMES))}", f"DROP STATISTICS IF EXISTS {name}")


@kind()
def set_tablespace(draw: Draw) -> Iterator[str]:
    if draw.life.in_transaction is None:  # PostgreSQL refuses it there
        yield "CREATE TABLESPACE fast LOCATION ''"
    yield f"ALTER TABLE {draw.name(draw.relation('rpi'))} SET TABLESPACE {draw.one('fast', 'fast', 'pg_default')}"


@kind()
def cluster_table(draw: Draw) -> str:
    table = draw.relation()
    return f"CLUSTER {draw.name(table)} USING {quoted(draw.pick(each for each in table.constraints if each.endswith('_pkey')))}"


@kind()
def create_bloom_index(draw: Draw) -> Iterator[str]:
    table = draw.relation()
    columns = draw.some(each for each in table.columns if each.type in ("integer", "text"))
    if draw.schema.user == "root" and "public" in draw.schema.schemas:
        yield "CREATE EXTENSION IF NOT EXISTS bloom SCHEMA public"
        yield f"CREATE INDEX ON {draw.name(table)} USING bloom ({listed(columns)}){draw.maybe(' WITH (length = 64)')}"
