"""The names that PostgreSQL gives to the functions behind its operators and aggregates, with which users define their own.

    int4pl(int4, int4)          $1 + $2          the binder writes a call as this expression
    eqsel, eqjoinsel                             estimators, which operators can name, and nobody can call

They are not in the registry, because they have no implementations of their own.
"""

from collections.abc import Iterator
from typing import NamedTuple

from dsdb.sql.functions.registry import Overload

_INTEGERS, _FLOATS = ("int2", "int4", "int8"), ("float4", "float8")
_COMPARISONS = {"eq": "=", "ne": "<>", "lt": "<", "le": "<=", "gt": ">", "ge": ">="}
_EXTREMES = {"larger": ">", "smaller": "<"}
_ARITHMETIC = {"pl": "+", "mi": "-", "mul": "*", "div": "/"}
_OF_INTEGERS = {"mod": "%", "and": "&", "or": "|", "xor": "#"}
_OF_DECIMALS = {"add": "+", "sub": "-", "mul": "*", "div": "/", "mod": "%", "power": "^"}
_ORDERED = {
    **{code: code for code in (*_INTEGERS, *_FLOATS)},
    **{code: f"{code}_" for code in ("numeric", "text", "date", "time", "timestamp", "timestamptz", "interval")},
    "anyarray": "array_",
}
"""The types with functions of their order and their extremes, each with the beginning of these names."""
_COMPARED = {"bool": "bool", "bytea": "bytea", "jsonb": "jsonb_", "uuid": "uuid_"}
"""The same for types without extremes."""
_OTHERS = """
    textcat(text,text) text $1 || $2
    byteacat(bytea,bytea) bytea $1 || $2
    textlike(text,text) bool $1 LIKE $2
    textnlike(text,text) bool $1 NOT LIKE $2
    texticlike(text,text) bool $1 ILIKE $2
    texticnlike(text,text) bool $1 NOT ILIKE $2
    textregexeq(text,text) bool $1 ~ $2
    textregexne(text,text) bool $1 !~ $2
    texticregexeq(text,text) bool $1 ~* $2
    texticregexne(text,text) bool $1 !~* $2
    jsonb_concat(jsonb,jsonb) jsonb $1 || $2
    jsonb_contains(jsonb,jsonb) bool $1 @> $2
    jsonb_contained(jsonb,jsonb) bool $1 <@ $2
    jsonb_object_field(jsonb,text) jsonb $1 -> $2
    jsonb_object_field_text(jsonb,text) text $1 ->> $2
    arraycontains(anyarray,anyarray) bool $1 @> $2
    arraycontained(anyarray,anyarray) bool $1 <@ $2
    arrayoverlap(anyarray,anyarray) bool $1 && $2
    booland_statefunc(bool,bool) bool $1 AND $2
    boolor_statefunc(bool,bool) bool $1 OR $2
    interval_pl(interval,interval) interval $1 + $2
    interval_mi(interval,interval) interval $1 - $2
    numeric_uminus(numeric) numeric - $1
    numeric_abs(numeric) numeric abs($1)
    int8inc(int8) int8 $1 + 1
    int2_sum(int8,int2) int8 coalesce($1 + $2, $1, $2)
    int4_sum(int8,int4) int8 coalesce($1 + $2, $1, $2)
    float8_avg(float8[]) float8 ($1)[2] / nullif(($1)[1], 0)
"""
"""Signature, result and expression."""
_ACCUMULATED = """ARRAY[($1)[1] + 1, ($1)[2] + $2,
    CASE WHEN ($1)[1] > 0 THEN ($1)[3] + ($2 * (($1)[1] + 1) - (($1)[2] + $2)) ^ 2 / (($1)[1] * (($1)[1] + 1)) ELSE 0 END]"""
"""The count, the sum and the sum of squared deviations with one more value (Youngs and Cramer, 1971)."""

_ESTIMATED = """
    area arraycont cont eq iclike icnlike icregexeq icregexne like matching neq network nlike position prefix regexeq regexne scalarge
    scalargt scalarle scalarlt tsmatch"""
ESTIMATORS = {
    "restrict": (*[f"{each}sel" for each in _ESTIMATED.split()], "multirangesel", "rangesel"),
    "join": tuple([f"{each}joinsel" for each in _ESTIMATED.split()]),
}
"""By the option of an operator that takes them."""


class OperatorFunction(NamedTuple):
    """A function, and the expression of its arguments that it stands for."""

    overload: Overload
    expression: str


def _definitions() -> Iterator[tuple[str, str, str]]:
    for code, start in (_ORDERED | _COMPARED).items():
        for word, symbol in _COMPARISONS.items():
            name = f"text{word}" if code == "text" and word in ("eq", "ne") else start + word
            yield f"{name}({code},{code})", "bool", f"$1 {symbol} $2"
        for word, symbol in _EXTREMES.items() if code in _ORDERED else ():
            yield f"{start}{word}({code},{code})", code, f"CASE WHEN $1 {symbol} $2 THEN $1 ELSE $2 END"
    for code in (*_INTEGERS, *_FLOATS, "numeric"):
        words = _OF_DECIMALS if code == "numeric" else _ARITHMETIC if code in _FLOATS else _ARITHMETIC | _OF_INTEGERS
        yield from ((f"{_ORDERED[code]}{word}({code},{code})", code, f"$1 {symbol} $2") for word, symbol in words.items())
    for code in (*_INTEGERS, *_FLOATS):
        yield from ((f"{code}um({code})", code, "- $1"), (f"{code}abs({code})", code, "abs($1)"))
    yield "float8_accum(float8[],float8)", "float8[]", _ACCUMULATED
    for line in _OTHERS.strip().splitlines():
        signature, result, expression = line.split(maxsplit=2)
        yield signature, result, expression


def _function(signature: str, result: str, expression: str) -> OperatorFunction:
    name, _, listed = signature.removesuffix(")").partition("(")
    overload = Overload(name=name, arguments=tuple(listed.split(",")), result=result, strict=not name.endswith("_sum"), since=4)
    return OperatorFunction(overload, expression)


OPERATOR_FUNCTIONS = {each.overload.name: each for each in [_function(*definition) for definition in _definitions()]}
"""By name."""
