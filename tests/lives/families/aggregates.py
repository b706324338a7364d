"""Users' aggregates and operators: in queries, views, checks and indexes, and as objects.

They stay in `public`, and have it in their names, so that no search path decides them.
"""

from collections.abc import Iterator

from tests.lives.draw import Draw, kind
from tests.lives.families.views import VIEWS_MAX
from tests.lives.schema import Column, Relation

_AGGREGATES = {
    "public.highest(bigint)": "(SFUNC = int8larger, STYPE = bigint, SORTOP = >, PARALLEL = safe)",
    "public.gathered(anycompatible)": "(SFUNC = array_append, STYPE = anycompatiblearray, INITCOND = '{}')",
    "public.mixed(bigint)": "(SFUNC = public.mix, STYPE = bigint, INITCOND = 1, FINALFUNC = int8um)",
}
_MIX = """CREATE OR REPLACE FUNCTION public.mix(a bigint, b bigint) RETURNS bigint LANGUAGE plpgsql IMMUTABLE STRICT
    AS 'BEGIN RETURN mod(a * 3 + mod(b, 100), 1009); END'"""
_OPERATORS = {
    "@+@": "FUNCTION = public.mix",
    "@<@": "FUNCTION = int8lt, COMMUTATOR = OPERATOR(public.@>@), RESTRICT = scalarltsel",
    "@>@": "FUNCTION = int8gt, COMMUTATOR = OPERATOR(public.@<@)",
}


def _integers(draw: Draw) -> tuple[Relation, Column]:
    return draw.pick((table, column) for table in draw.schema.of_kind("r") for column in table.columns if column.sort == "int")


@kind(3)
def aggregate_in_query(draw: Draw) -> Iterator[str]:
    (table, column), signature = _integers(draw), draw.pick(_AGGREGATES)
    name, source = signature.partition("(")[0], draw.name(table)
    yield _MIX
    yield f"CREATE OR REPLACE AGGREGATE {signature} {_AGGREGATES[signature]}"
    value = f"{column}::int" if column.is_domain and "anycompatible" in signature else column
    call = f"{name}({draw.maybe('DISTINCT ')}{value} ORDER BY {value}){draw.maybe(f' FILTER (WHERE {column} > 1)')}"
    query = draw.one(
        f"SELECT {call} AS whole, count(*) AS n FROM {source}",
        f"SELECT {column} % 2 AS parity, {call} AS whole FROM {source} GROUP BY ROLLUP ({column} % 2)",
        f"SELECT {column}, {name}({value}) OVER (ORDER BY {column}) AS running FROM {source}",
    )
    is_view = len(draw.schema.of_kind("vm")) < VIEWS_MAX and draw.chance(0.4)
    yield f"CREATE VIEW {draw.new_name()} AS {query}" if is_view else query


@kind(3)
def operator_in_use(draw: Draw) -> Iterator[str]:
    (table, column), symbol = _integers(draw), draw.pick(_OPERATORS)
    source, operator = draw.name(table), f"OPERATOR(public.{symbol})"
    yield _MIX
    yield f"CREATE OPERATOR public.{symbol} (LEFTARG = bigint, RIGHTARG = bigint, {_OPERATORS[symbol]})"
    value = f"(3 {operator} {column})"
    condition = f"{value} <> 500" if symbol == "@+@" else draw.one(value, f"{column} {operator} ANY ('{{2,5}}')")
    uses = [f"SELECT {column}, {value} FROM {source} WHERE {condition}", f"CREATE INDEX ON {source} ({value})"]
    uses.append(f"ALTER TABLE {source} ADD CHECK ({condition} OR {column} IS NOT NULL)")
    if len(draw.schema.of_kind("vm")) < VIEWS_MAX:
        uses.append(f"CREATE VIEW {draw.new_name()} AS SELECT {column}, {value} AS applied FROM {source}")
    yield draw.pick(uses)


@kind(2)
def alter_aggregate_or_operator(draw: Draw) -> str:
    named = draw.one(f"AGGREGATE {draw.pick(_AGGREGATES)}", f"OPERATOR public.{draw.pick(_OPERATORS)} (bigint, bigint)")
    cascade = draw.maybe(" CASCADE", 0.6)
    return draw.one(
        f"COMMENT ON {named} IS {draw.one('NULL', '$$it is$$')}",
        f"DROP {named}{cascade}",
        f"DROP FUNCTION IF EXISTS public.mix(bigint, bigint){cascade}",
    )
