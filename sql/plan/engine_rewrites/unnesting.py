"""Writes the expansions of a query (`dsdb.sql.bind.queries.expansion`) in the engine's SQL.

    one series without FROM      the table function generate_series
    series of integers           number the copies of each row, and compute the values from these numbers
    all others                   unnest lists

Invariants:
- The engine holds no whole series in memory, unless the third way applies.
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence

from sqlglot import exp, parse_one

from dsdb.sql.bind.bound import as_output, type_of
from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.bind.queries.expansion import calls_of, is_outer
from dsdb.sql.functions.sets import ORDINALITY, SERIES
from dsdb.storage.datum import INT64_MAX, Kind

CHUNK = 1_024
"""Number of values of a series that the engine generates at a time, for each row of a batch."""


def write_expansions(tree: exp.Expr) -> None:
    """Replace the expansions in a bound query."""
    names = (f"s{number}" for number in itertools.count(1))
    for select in reversed(list(tree.find_all(exp.Select))):
        if calls := calls_of(select):
            select.replace(_written(select, calls, names))


def _written(select: exp.Select, calls: Mapping[str, exp.Expr], names: Iterator[str]) -> exp.Expr:
    numbers = [name for name, call in calls.items() if call.name == ORDINALITY]
    calls = {name: call for name, call in calls.items() if name not in numbers}
    rows = exp.Select(expressions=[exp.Star()] * select.is_star, from_=select.args.get("from_"), joins=select.args.get("joins"))
    # The engine has no series of decimals.  They come as a list.
    are_series = all(call.name == SERIES and type_of(call).kind is not Kind.DECIMAL for call in calls.values())
    if are_series and len(calls) == 1 and not select.is_star:
        [(name, call)] = calls.items()
        alias = exp.TableAlias(this=exp.to_identifier(next(names)), columns=[exp.to_identifier("value")])
        outputs = [_typed("value", call, name), *(f"row_number() OVER () AS {number}" for number in numbers)]
        return exp.Select(expressions=_parsed(outputs), from_=exp.From(this=exp.Table(this=call, alias=alias)))
    write = _counted if are_series and all(type_of(call).is_integer for call in calls.values()) else _unnested
    for outputs in write(rows, calls, numbers, names):
        rows = exp.Select(expressions=[exp.Star(), *_parsed(outputs)], from_=exp.From(this=rows.subquery(next(names), copy=False)))
    return rows


def _parsed(outputs: Sequence[str]) -> list[exp.Expr]:
    return [parse_one(text, dialect="duckdb") for text in outputs]


def _typed(value: str, call: exp.Expr, name: str) -> str:
    return f"CAST({value} AS {engine_type(type_of(call))}) AS {name}"


def _unnested(rows: exp.Select, calls: Mapping[str, exp.Expr], numbers: Sequence[str], names: Iterator[str]) -> list[list[str]]:
    """Add the lists of the calls to `rows`.  Return the outputs of the SELECTs that follow.  numbers: the columns for ORDINALITY."""
    lists = {name: next(names) for name in calls}
    rows.select(*[as_output(calls[name], listed) for name, listed in lists.items()], copy=False)
    outputs = [_typed(f"unnest({listed})", calls[name], name) for name, listed in lists.items()]
    longest = f"greatest({', '.join(f'len({listed})' for listed in lists.values())})"
    outputs += [f"unnest(range(1, {longest} + 1)) AS {number}" for number in numbers]
    return [[*outputs, f"unnest([NULL]) AS {next(names)}"] if is_outer(calls.values()) else outputs]


def _counted(rows: exp.Select, calls: Mapping[str, exp.Expr], numbers: Sequence[str], names: Iterator[str]) -> list[list[str]]:
    """Do the same for series of integers, with their arguments."""
    chunk, number, longest, copies = itertools.islice(names, 4)
    counts, values = {}, []
    for name, call in calls.items():
        start, stop, step, count = itertools.islice(names, 4)
        rows.select(*map(as_output, call.expressions, (start, stop, step)), copy=False)
        counts[count] = (
            f"CASE WHEN {step} = 0 THEN CAST(error('[22023] step size cannot equal zero') AS HUGEINT) "
            f"WHEN {step} > 0 AND {start} <= {stop} OR {step} < 0 AND {start} >= {stop} "
            f"THEN (CAST({stop} AS HUGEINT) - {start}) // {step} + 1 ELSE 0 END AS {count}"
        )
        value = f"CAST({start} AS HUGEINT) + CAST({number} AS HUGEINT) * {step}"
        values.append(_typed(f"CASE WHEN {number} < {count} THEN {value} END", call, name))
    return [
        list(counts.values()),
        [f"CAST(least(greatest({', '.join(counts)}), {INT64_MAX}) AS BIGINT) AS {longest}"],
        [f"greatest({longest}, {int(is_outer(calls.values()))}) AS {copies}"],
        [f"unnest(generate_series(0, ({copies} - 1) // {CHUNK})) AS {chunk}"],
        [f"unnest(generate_series({chunk} * {CHUNK}, least({copies} - 1, {chunk} * {CHUNK} + {CHUNK - 1}))) AS {number}"],
        [*values, *(f"CASE WHEN {number} < {longest} THEN {number} + 1 END AS {name}" for name in numbers)],
    ]
