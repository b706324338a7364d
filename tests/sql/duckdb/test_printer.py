"""The printer of stored texts keeps the meaning of expressions and queries: the parser reads each of its texts back."""

import random
from collections.abc import Iterator

import pytest

from dsdb.sql.bind.queries.scope import QueryScope, Relation, RelationColumn
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.bind.stored.printer import exact_text, expression_text, parse_query, query_text
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.types.sql_type import BOOL, INT, TEXT, array_of
from dsdb.sqlglot_copy import exp

FORMS = {
    "I": [
        *(f"I {symbol} I" for symbol in ("+", "-", "*", "/", "%", "&", "|", "#", "<<")),
        *("- I", "~ I", "I::int", "CAST(B AS int)", "abs(I)", "length(T)", "position(T IN T)", "coalesce(I, I)", "(A)[I]"),
        *("CASE WHEN B THEN I ELSE I END", "CASE I WHEN I THEN I END", "(I ^ 2)::int", "(|/ abs(I))::int", "nullif(I, I)"),
    ],
    "B": [
        *(f"I {symbol} I" for symbol in ("=", "<>", "<", ">=", "IS DISTINCT FROM", "IS NOT DISTINCT FROM")),
        *(f"T {symbol} T" for symbol in ("~", "!~", "!~*", "LIKE", "NOT LIKE", "NOT ILIKE", "SIMILAR TO", "NOT SIMILAR TO", "^@", "=")),
        *(f"B IS {word}" for word in ("NULL", "NOT NULL", "TRUE", "NOT TRUE", "NOT FALSE", "UNKNOWN")),
        *("B AND B", "B OR B", "NOT B", "B = B", "I IS NULL", "T NOTNULL", "I IN (I, I)", "I NOT IN (1, -2)", "I = ANY (A)"),
        *("I <> ALL (A)", "I BETWEEN I AND I", "I NOT BETWEEN I AND I", "I BETWEEN SYMMETRIC I AND I", "T NOT LIKE T ESCAPE '!'"),
        *("A @> A", "(I, T) IS NOT NULL", "NOT (I, T) IS NULL", "(I, I) < (I, I)", "T NOT IN ('x'::text, 'y'::text)"),
    ],
    "T": ["T || T", "I::text", "B::text", "substring(T FROM I FOR 2)", "trim(LEADING T FROM T)", "left(T, I)", 'T COLLATE "C"'],
    "A": ["ARRAY[I, I]", "A || A", "(A)[1:I]", "(A)[I:]"],
}
"""By type: integer, boolean, text and array.  A capital letter by itself stands for an operand of that type."""
LEAVES = {
    "I": ["i", '"Order"', "1", "2", "-3", "NULL::int"],
    "B": ["b", "true", "false"],
    "T": ["t", "'x'", "''", "'it''s'", r"E'a\\b\n'", "$$--$$"],
    "A": ["a", "'{1,NULL}'::int[]"],
}
TYPES = {"i": INT, "Order": INT, "b": BOOL, "t": TEXT, "a": array_of(INT)}
ROWS = [(1, 2, True, "x", (1, 2)), (0, -1, False, "y", ()), (None, 3, None, None, None)]
COLUMNS = tuple(RelationColumn(name=name, duckdb_name=f"c{at}", type=type_, ordinal=at) for at, (name, type_) in enumerate(TYPES.items()))

QUERIES = [
    "SELECT a.*, b AS \"x y\", 'z' FROM ONLY s.t AS a(x) TABLESAMPLE SYSTEM (10) WHERE EXISTS (SELECT 1) ORDER BY 1 DESC LIMIT ALL",
    "SELECT DISTINCT ON (a, b) a FROM t NATURAL LEFT OUTER JOIN u CROSS JOIN v, (w JOIN x USING (id)) j, y JOIN z JOIN q ON true ON false",
    "SELECT 1 FROM LATERAL (SELECT 1) l, LATERAL f(a) WITH ORDINALITY g(x), unnest(a, b) WITH ORDINALITY u(x, y, z), f(1) AS h(a int)",
    "SELECT 1 FROM t GROUP BY a, ROLLUP (b), CUBE (a), GROUPING SETS ((a, b), ()) HAVING true OFFSET 1 FETCH FIRST 2 ROWS ONLY",
    "WITH RECURSIVE c(a) AS MATERIALIZED (SELECT 1), d AS NOT MATERIALIZED (VALUES (1)) SELECT * FROM c, (VALUES (1), (2)) v(a)",
    "(SELECT 1 ORDER BY 1 LIMIT 1) UNION ALL SELECT 2 INTERSECT SELECT 3 EXCEPT (SELECT 4) ORDER BY 1",
    "VALUES (1, 'a'), (2, 'b') ORDER BY 1 LIMIT 1",
    "SELECT count(*), string_agg(DISTINCT a, ',' ORDER BY a DESC NULLS LAST), mode() WITHIN GROUP (ORDER BY b), sum(a) FILTER (WHERE c)",
    "SELECT f(a) OVER w, f(a) OVER (), f(a) OVER (w ROWS BETWEEN 1 PRECEDING AND CURRENT ROW EXCLUDE TIES) FROM t WINDOW w AS (ORDER BY a)",
    "SELECT a IN (SELECT 1), a IN (VALUES (1)), a = ANY (SELECT 1), a <> ALL (VALUES (1)), ARRAY(SELECT 1), (SELECT 1), (a).b, unnest(a)",
    "SELECT a -> 'x' ->> 0, a #> b, a ? 'x', a @@ 'x', a ?| b, a #- b, B'01', X'1f', (a, b) OVERLAPS (c, d), overlay(a PLACING b FROM 1)",
    "SELECT extract(year FROM a), a AT TIME ZONE 'UTC', interval '1' day, current_date, current_timestamp(3), 1e3, current_user, user",
    'SELECT a::s."A b"[], a::"char", a::regclass, a::bit(3), a::varbit, a::timestamptz(3), a::varchar[], a::float, "substring"(a, 1)',
]


def generated(kind: str, depth: int, chance: random.Random) -> str:
    """Return an expression.  Operands get parentheses by chance, so precedence often makes another tree of it."""
    if not depth or chance.random() < 0.15:
        return chance.choice(LEAVES[kind])
    form = chance.choice(FORMS[kind])
    parts = []
    for at, letter in enumerate(form):
        is_alone = not form[max(at - 1, 0) : at].isalpha() and not form[at + 1 : at + 2].isalpha()
        operand = generated(letter, depth - 1, chance) if letter in FORMS and is_alone else None
        parts.append(letter if operand is None else f"({operand})" if chance.random() < 0.6 else operand)
    return "".join(parts)


def values_of(tree: exp.Expr) -> list[object]:
    """Return the value, or the SQLSTATE, for each row.  Raises the SqlErrors of the binder."""
    bound = bind_scalar(tree, QueryScope((Relation(alias="r", columns=COLUMNS),), COLUMNS), BindContext())
    evaluate = compile_scalar(bound, {column.duckdb_name: column.ordinal for column in COLUMNS})
    values: list[object] = []
    for row in ROWS:
        try:
            values.append(evaluate(row, (0, 0)))
        except SqlError as error:
            values.append(error.sqlstate)
    return values


def valid_expressions(seed: int, count: int) -> Iterator[tuple[str, exp.Expr, list[object]]]:
    chance = random.Random(seed)
    while count:
        text = generated(chance.choice("IBBBTA"), 3, chance)
        try:
            tree = parse_expression(text)
            values = values_of(tree)
        except SqlError:
            continue
        yield text, tree, values
        count -= 1


def test_expressions_keep_their_tree_and_their_values() -> None:
    for text, tree, values in valid_expressions(seed=1, count=250):
        for printed in (exact_text(tree), expression_text(tree, Style.POSTGRES), expression_text(tree, Style.PRETTY)):
            assert values_of(parse_expression(printed)) == values, (text, printed)


@pytest.mark.parametrize("text", QUERIES, ids=range(len(QUERIES)))
def test_queries_keep_their_tree(text: str) -> None:
    tree = parse_query(text)
    assert query_text(parse_query(exact_text(tree, is_query=True))) == query_text(tree)
    for style in (Style.POSTGRES, Style.PRETTY):
        assert query_text(parse_query(query_text(tree, style)), style) == query_text(tree, style)


def test_a_clause_that_the_printer_would_lose_is_refused() -> None:
    with pytest.raises(FeatureNotSupportedError, match="not supported in a stored definition"):
        exact_text(parse_query("SELECT 1 FROM t WHERE a IN (SELECT b FROM u TABLESAMPLE SYSTEM (1) REPEATABLE (2))"), is_query=True)


def test_long_chains_stay_within_the_limits_of_the_parser() -> None:
    for text in (" OR ".join(["i = 1"] * 1_500), " || ".join(["t"] * 150), " + ".join(["i"] * 150)):
        assert exact_text(parse_expression(text)) == text
