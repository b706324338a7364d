"""The expressions that the search nests, and the ways of nesting them.

A form has a hole, `□`, for an operand.  Calls and casts come from the registry, so that new functions are tried at once.
"""

import random
from collections.abc import Callable, Iterator
from functools import cache, reduce
from typing import NamedTuple

from dsdb.sql.functions import OVERLOADS, FunctionKind, Volatility
from tests.differential import every_call

HOLE = "□"
DEPTH = 40
_VALUES = {
    "1": "few int2 int4 int8 float4 float8 numeric dec text bpchar varchar name bytea bool varbit money oid citext ltree tsvector tsquery",
    "1010": "bit",
    "2024-02-29 01:02:03": "date time timetz timestamp timestamptz",
    "1 day": "interval",
    "0" * 32: "uuid",
    '{"a": {"a": 1}}': "json jsonb",
    "{1,2}": "int4[] text[] numeric[] float8[]",
    "[1,3]": "int4range vector",
    "10.0.0.1": "inet cidr",
    "(1,2)": "point",
    "(1,2),(3,4)": "box lseg path polygon",
    "a=>1": "hstore",
    "<a/>": "xml",
}
VALUES = {code: value for value, codes in _VALUES.items() for code in codes.split()}
_GENERIC = {"anyarray": "int4[]", "any": "int4", "each": "int4", "anyrange": "int4range", "subtype": "int4"}
_COMPARED = ("int4", "numeric", "float8", "text", "bpchar", "jsonb", "int4[]", "bool")
_SPECIAL = (
    "(□ BETWEEN □ AND □)",
    "(□ NOT BETWEEN SYMMETRIC □ AND □)",
    "(□ IN (□, □))",
    "(□ < ANY (ARRAY[□, □]))",
    "(□ < □)",
    "(□ IS DISTINCT FROM □)",
    "CASE □ WHEN □ THEN □ WHEN □ THEN NULL ELSE □ END",
    "coalesce(□, □, □)",
    "nullif(□, □)",
    "greatest(□, □)",
)
_OF_TYPES = {
    "bool": (
        *("(□ IS TRUE)", "(□ IS NOT FALSE)", "(□ IS UNKNOWN)", "(NOT □)", "(□ AND 1 / k > 0 OR □)", "((□ OR k = 1) AND □)"),
        *(
            "((□, □) < (true, □))",
            "((□, k) IN ((true, 1), (□, 2)))",
            "((□, k) = (true, 1))",
            "(ROW(□, 1) IS NULL)",
            "((□, k) BETWEEN (false, 0) AND (□, 3))",
        ),
        *("(□ IN (SELECT true))", "((□, 1) IN (SELECT true, 1))", "(□ = ANY ('{t,f}'))", "((SELECT □) BETWEEN false AND true)"),
    ),
    "int4": (
        *(
            "twice(□)",
            "or_one(□)",
            "(□)::positive",
            "(SELECT □)",
            "(ARRAY[□, 1])[□]",
            "(ROW(□, 1)::pair).a",
            "coalesce(□, 1 / k, □, 2 / k)",
        ),
        *("(□ + (random() * 0)::int)", "CASE □ WHEN 1 THEN (SELECT 1) WHEN 2 THEN 1 / (k - k) END"),
    ),
    "numeric": ("round(□ / 3 + 1, 2)", "(□ * 1 + 1)::int::numeric", "(1 + □ / 3)"),
    "text": (
        *("replace(□, '1', '2')", "replace(□, 'ß', 'ss')", "(□ SIMILAR TO □)", "(□ LIKE ANY (ARRAY['1', □]))", "trim(BOTH □ FROM □)"),
        *("overlay(□ PLACING □ FROM 1)", '(□ COLLATE "C")', "format('%s', □)", "(□ IS JSON)", "(to_jsonb(□) ->> 0)"),
    ),
    "jsonb": ("(□ -> 'a')", "(□)['a']", "(□ ->> 'a')::jsonb", "(□ @> '{\"a\": 1}')", "JSON_QUERY(□, '$')", "(□ ->> 'b')::numeric"),
    "int4[]": ("(□)[1:2]", "□::text[]::int[]", "(k = ANY (□))", "□::text::int[]"),
    "timestamp": ("((□, □) OVERLAPS (□, □))", "(□ AT TIME ZONE 'Europe/Paris')"),
}


def column_of(code: str) -> str:
    return code.replace("[]", "s") + "_0"


def sql_type(code: str) -> str:
    return every_call.COLUMN_TYPES.get(code, code)


SCHEMA = (
    f"CREATE TABLE t (k int PRIMARY KEY, {', '.join(f'{column_of(code)} {sql_type(code)}' for code in VALUES)})",
    f"INSERT INTO t VALUES (1, {', '.join(map(repr, VALUES.values()))})",
    "INSERT INTO t (k) VALUES (2)",
    "CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT $1 * $1'",
    "CREATE FUNCTION or_one(int) RETURNS int LANGUAGE sql STRICT AS 'SELECT coalesce($1, 1)'",
    "CREATE DOMAIN positive AS int CHECK (VALUE > 0 AND VALUE < 9)",
    "CREATE TYPE pair AS (a int, b int)",
)


class Form(NamedTuple):
    """An expression over the table `t`.  code: the type of its hole."""

    sql: str
    code: str

    def around(self, operand: str) -> str:
        return self.sql.replace(HOLE, operand)

    def nested(self, depth: int) -> str:
        return reduce(lambda inner, _: self.around(inner), range(depth), column_of(self.code))

    @property
    def depth(self) -> int:
        """How often it is nested.  A statement has at most 100 levels, and a sub-query takes as much of the stack as several."""
        before = self.sql.partition(HOLE)[0]
        levels = sum(map(before.count, ("(", "[", "CASE"))) - sum(map(before.count, (")", "]", "END")))
        return min(DEPTH, 96 // max(levels + 4 * ("SELECT" in self.sql), 1))

    def with_own_type(self) -> "Form":
        """Return a form that evaluates this one, and has the type of its hole."""
        return self._replace(sql=f"CASE WHEN {self.sql} IS NOT NULL THEN {column_of(self.code)} END")

    def repeating(self) -> "Form":
        """Return a form with further holes, for an operand that has a name."""
        return self._replace(sql=self.sql.replace(column_of(self.code), HOLE))


def _each_hole(sql: str, codes: list[str]) -> Iterator[Form]:
    for place, code in enumerate(codes):
        operands = [HOLE if at == place else column_of(each) for at, each in enumerate(codes)]
        yield Form("".join(part + operand for part, operand in zip(sql.split(HOLE), [*operands, ""])), code)


def _registered() -> Iterator[Form]:
    cases = {case.name: case for case in reversed([*every_call.calls(), *every_call.casts()]) if case.table == "edges"}
    for case in cases.values():
        sql = reduce(lambda text, name: text.replace(name, HOLE, 1), case.columns, case.sql)
        yield from _each_hole(sql, [name.rpartition("_")[0] for name in case.columns])
    for key, overload in OVERLOADS.items():
        codes = [_GENERIC.get(code, code) for code in overload.arguments]
        is_pure = overload.kind is FunctionKind.SCALAR and overload.volatility is not Volatility.VOLATILE
        if is_pure and key not in cases and VALUES.keys() >= set(codes) and (overload.name[0].isidentifier() or len(codes) == 2):
            yield from _each_hole(every_call._written(overload.name, [HOLE] * len(codes)), codes)


@cache
def registered_forms() -> list[Form]:
    """Return each function, operator and cast with a hole in each argument, in a fixed random order."""
    forms = sorted({form for form in _registered() if form.sql.startswith("CAST") or not form.sql[0].isupper()})
    return random.Random(0).sample(forms, len(forms))


@cache
def special_forms() -> list[Form]:
    """Return the same for special syntax, and for users' functions and types."""
    pairs = [(sql, code) for code in _COMPARED for sql in _SPECIAL] + [(sql, code) for code, texts in _OF_TYPES.items() for sql in texts]
    forms = [form for sql, code in pairs for form in _each_hole(sql, [code] * sql.count(HOLE))]
    return random.Random(0).sample(forms, len(forms))


# ---- Ways of nesting.  Each returns statements, of which the last is the query ----


def _columns(form: Form) -> str:
    return ", ".join(["k", *[name for name in map(column_of, VALUES) if name in form.sql]])


def _first(form: Form) -> str:
    return f"SELECT {_columns(form)}, {column_of(form.code)} AS x FROM t"


def _step(form: Form, source: str) -> str:
    return f"SELECT {_columns(form)}, {form.repeating().around('x')} AS x FROM {source}"


def _last(source: str) -> str:
    return f"SELECT x::text FROM {source} WHERE x IS NOT NULL ORDER BY k"


def _sub_queries(form: Form, depth: int) -> list[str]:
    return [_last(reduce(lambda inner, _: f"({_step(form, inner)}) q", range(depth), f"({_first(form)}) q"))]


def _with_queries(form: Form, depth: int) -> list[str]:
    steps = "".join(f", w{at + 1} AS ({_step(form, f'w{at}')})" for at in range(depth))
    return [f"WITH w0 AS ({_first(form)}){steps} {_last(f'w{depth}')}"]


def _lateral(form: Form, depth: int) -> list[str]:
    steps = "".join(f", LATERAL (SELECT {form.repeating().around(f'q{at}.x')} AS x) q{at + 1}" for at in range(depth))
    return [f"SELECT q{depth}.x::text FROM ({_first(form)}) q0{steps} WHERE q{depth}.x IS NOT NULL ORDER BY k"]


def _views(form: Form, depth: int) -> list[str]:
    queries = [_first(form), *[_step(form, f"v{at}") for at in range(depth)]]
    return [*[f"CREATE VIEW v{at} AS {query}" for at, query in enumerate(queries)], _last(f"v{depth}")]


def _functions(form: Form, depth: int) -> list[str]:
    type_, others = sql_type(form.code), [f"{column_of(code)} {sql_type(code)}" for code in VALUES if column_of(code) in form.sql]
    body = f"LANGUAGE sql AS $$SELECT {form.repeating().around('x')}$$"
    call = form._replace(sql=f"f({HOLE}, {_columns(form)})")
    return [f"CREATE FUNCTION f({', '.join([f'x {type_}', 'k int', *others])}) RETURNS {type_} {body}", *WAYS["output"](call, depth)]


WAYS: dict[str, Callable[[Form, int], list[str]]] = {
    "output": lambda form, depth: [f"SELECT ({form.nested(depth)})::text FROM t ORDER BY k"],
    "condition": lambda form, depth: [f"SELECT k FROM t WHERE {form.nested(depth)}{' IS NOT NULL' * (form.code != 'bool')} ORDER BY k"],
    "group": lambda form, depth: [f"SELECT {form.nested(depth)} IS NULL FROM t GROUP BY {form.nested(depth)} IS NULL ORDER BY 1"],
    "sub-queries": _sub_queries,
    "with": _with_queries,
    "lateral": _lateral,
    "views": _views,
    "functions": _functions,
}
