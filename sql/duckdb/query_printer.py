"""Prints bound queries as SQL for DuckDB.  `printer` prints their scalars.

An `Expansion` has three forms.  Only in the last does DuckDB hold a whole series in memory:

    one series without FROM      the table function generate_series
    series of integers           number the copies of each row, and compute the values from these numbers
    all others                   unnest lists
"""

import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple, TypeAlias, assert_never

import pyarrow as pa

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.duckdb.evaluation_order import in_written_order
from dsdb.sql.duckdb.large_values import duckdb_tables
from dsdb.sql.functions.sets import ORDINALITY, SERIES
from dsdb.sql.functions.sort_keys import duckdb_equality_key, duckdb_sort_key
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.relational import (
    Block,
    CommonTable,
    CteReference,
    Derived,
    DuckdbRows,
    Expansion,
    GroupElement,
    GroupingList,
    Item,
    Join,
    JoinSide,
    MatchedRows,
    Modify,
    NearestRows,
    ParameterTable,
    Query,
    Select,
    TableInput,
    UnmatchedRows,
    ValuesList,
)
from dsdb.sql.ir.scalars import Call, Render, Scalar, SortKey, is_constant
from dsdb.sql.types.duckdb_operands import render_constant
from dsdb.storage.datum import INT64_MAX, Kind
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError

CHUNK = 1_024
"""Number of values of a series that DuckDB generates at a time, for each row of a batch."""
_MATERIALIZED = {None: "", True: "MATERIALIZED ", False: "NOT MATERIALIZED "}
_JOIN_WORDS: Mapping[type, str] = {NearestRows: "ASOF", MatchedRows: "SEMI", UnmatchedRows: "ANTI"}

_Steps: TypeAlias = list[list[str]]
"""The outputs that each of some nested SELECTs adds, from the inside out."""


class QueryPrinter(NamedTuple):
    """Prints relational nodes.  value, condition: print a scalar that is used so."""

    value: Render
    condition: Render

    def query(self, query: Query) -> str:
        """Print a query.  Raises the errors of the values of a long VALUES."""
        if isinstance(query, Select):
            body = self._select(query)
        else:
            body = f"({self.query(query.left)}) {query.operator.name}{'' if query.is_distinct else ' ALL'} ({self.query(query.right)})"
        if not query.ctes:
            return body
        word = "WITH RECURSIVE" if any(cte.recursion for cte in query.ctes) else "WITH"
        return f"{word} {', '.join(map(self._common_table, query.ctes))} {body}"

    def order(self, keys: Sequence[SortKey]) -> str:
        """Print the elements of an ORDER BY."""
        return ", ".join([f"{duckdb_sort_key(self.value(key.value), key.value.type)} {key.direction}" for key in keys])

    def _common_table(self, cte: CommonTable) -> str:
        return f"{_alias(cte)} AS {_MATERIALIZED[cte.is_materialized]}({self.query(cte.query)})"

    def _select(self, select: Select) -> str:
        assert not select.locks, "only the row executor locks rows"
        parts = ["SELECT DISTINCT" if select.is_distinct else "SELECT"]
        if select.distinct_on:
            # DuckDB refuses a bare literal here, and all constants make the same groups.
            keys = [
                "CAST(0 AS INTEGER)" if is_constant(key) else duckdb_equality_key(self.value(key), key.type) for key in select.distinct_on
            ]
            parts.append(f"ON ({', '.join(keys)})")
        parts.append(self._block(select, [f"{self.value(value)} AS {name}" for name, value in select.outputs]))
        clauses = {
            "WHERE": select.where and self.condition(select.where if select.joins else in_written_order(select.where)),
            "GROUP BY": ", ".join(map(self._group_element, select.group)),
            "HAVING": select.having and self.condition(in_written_order(select.having)),
            "ORDER BY": self.order(select.order),
            "LIMIT": select.limit and self.value(select.limit),
            "OFFSET": select.offset and self.value(select.offset),
        }
        return " ".join([*parts, *[f"{words} {text}" for words, text in clauses.items() if text]])

    def _group_element(self, element: GroupElement) -> str:
        if not isinstance(element, GroupingList):
            return self.value(element)
        return f"{element.kind.value} ({', '.join(map(self._group_element, element.parts))})".lstrip()

    def _block(self, block: Block, outputs: Sequence[str]) -> str:
        """Print some outputs, and FROM."""
        if block.first is None:
            return ", ".join(outputs)
        return " ".join(
            [", ".join(["*", *outputs] if block.is_star else outputs), "FROM", self._item(block.first), *map(self._join, block.joins)]
        )

    def _join(self, join: Join) -> str:
        if join.on is None and join.side is JoinSide.INNER:
            return f"CROSS JOIN {self._item(join.item)}"
        kind = " ".join(filter(None, [_JOIN_WORDS.get(type(join.item)), join.side.value, "JOIN"]))
        return f"{kind} {self._item(join.item)} ON {'TRUE' if join.on is None else self.condition(join.on)}"

    def _item(self, item: Item) -> str:
        assert not isinstance(item, Modify), "only the row executor writes rows"
        match item:
            case TableInput():
                return item.name
            case CteReference():
                return f"{item.target} AS {_alias(item)}"
            case Derived():
                return f"({self.query(item.query)}) AS {item.name}"
            case Expansion():
                return f"({self._expansion(item)}) AS {item.name}"
            case ValuesList(rows=()):
                return f"(SELECT {', '.join([render_constant(None, type_) for type_ in item.types])} WHERE FALSE) AS {_alias(item)}"
            case ValuesList():
                rows = _values(map(self.value, row) for row in item.rows) if item.table is None else _evaluated(item, item.table)
                return f"({rows}) AS {_alias(item)}"
            case DuckdbRows():
                return f"({item.sql}) AS {item.name}"
            case _:
                assert_never(item)

    def _expansion(self, expansion: Expansion) -> str:
        names = (f"{expansion.name}_{number}" for number in itertools.count(1))
        given = {name: call for name, call in expansion.outputs if isinstance(call, Call)}
        numbers = [name for name, call in given.items() if call.name == ORDINALITY]
        calls = {name: call for name, call in given.items() if name not in numbers}
        # DuckDB has no series of decimals.  They come as a list.
        are_series = all(call.name == SERIES and call.type.kind is not Kind.DECIMAL for call in calls.values())
        if are_series and len(calls) == 1 and expansion.first is None:
            [(name, call)] = calls.items()
            outputs = [_typed("value", call, name), *(f"row_number() OVER () AS {number}" for number in numbers)]
            return f"SELECT {', '.join(outputs)} FROM {self.value(call)} AS {next(names)}(value)"
        write = self._counted if are_series and all(call.type.is_integer for call in calls.values()) else self._unnested
        first, *steps = write(calls, numbers, names, expansion.is_outer)
        text = f"SELECT {self._block(expansion, first)}"
        for outputs in steps:
            text = f"SELECT *, {', '.join(outputs)} FROM ({text}) AS {next(names)}"
        return text

    def _unnested(self, calls: Mapping[str, Scalar], numbers: Sequence[str], names: Iterator[str], is_outer: bool) -> _Steps:
        """Unnest the lists of some calls.  numbers: the columns for ORDINALITY."""
        lists = {name: next(names) for name in calls}
        outputs = [_typed(f"unnest({listed})", calls[name], name) for name, listed in lists.items()]
        longest = f"greatest({', '.join(f'len({listed})' for listed in lists.values())})"
        outputs += [f"unnest(range(1, {longest} + 1)) AS {number}" for number in numbers]
        outputs += [f"unnest([NULL]) AS {next(names)}"] if is_outer else []
        return [[f"{self.value(calls[name])} AS {listed}" for name, listed in lists.items()], outputs]

    def _counted(self, calls: Mapping[str, Scalar], numbers: Sequence[str], names: Iterator[str], is_outer: bool) -> _Steps:
        """Compute series of integers from their arguments."""
        chunk, number, longest, copies = itertools.islice(names, 4)
        arguments, counts, values = [], {}, []
        for name, call in calls.items():
            start, stop, step, count = itertools.islice(names, 4)
            arguments += [f"{self.value(value)} AS {own}" for value, own in zip(call.operands, (start, stop, step))]
            counts[count] = (
                f"CASE WHEN {step} = 0 THEN CAST(error('[22023] step size cannot equal zero') AS HUGEINT) "
                f"WHEN {step} > 0 AND {start} <= {stop} OR {step} < 0 AND {start} >= {stop} "
                f"THEN (CAST({stop} AS HUGEINT) - {start}) // {step} + 1 ELSE 0 END AS {count}"
            )
            value = f"CAST({start} AS HUGEINT) + CAST({number} AS HUGEINT) * {step}"
            values.append(_typed(f"CASE WHEN {number} < {count} THEN {value} END", call, name))
        return [
            arguments,
            list(counts.values()),
            [f"CAST(least(greatest({', '.join(counts)}), {INT64_MAX}) AS BIGINT) AS {longest}"],
            [f"greatest({longest}, {int(is_outer)}) AS {copies}"],
            [f"unnest(generate_series(0, ({copies} - 1) // {CHUNK})) AS {chunk}"],
            [f"unnest(generate_series({chunk} * {CHUNK}, least({copies} - 1, {chunk} * {CHUNK} + {CHUNK - 1}))) AS {number}"],
            [*values, *(f"CASE WHEN {number} < {longest} THEN {number} + 1 END AS {name}" for name in numbers)],
        ]


def _alias(node: CommonTable | CteReference | ValuesList) -> str:
    return f"{node.name}({', '.join(node.columns)})" if node.columns else node.name


def _typed(value: str, call: Scalar, name: str) -> str:
    return f"CAST({value} AS {duckdb_type(call.type)}) AS {name}"


def _values(rows: Iterable[Iterable[str]]) -> str:
    return "VALUES " + ", ".join([f"({', '.join(row)})" for row in rows])


def _evaluated(values: ValuesList, table: ParameterTable) -> str:
    """Evaluate all rows of a long VALUES, and return a query that gives them to DuckDB."""
    positions = {name: at for at, name in enumerate(table.columns)}
    functions = [compile_scalar(value, positions) for value in values.rows[0]]
    columns = [[function(row, table.parameters) for row in table.rows] for function in functions]
    tables, names, types = duckdb_tables(), values.columns, values.types
    if tables is not None and not any((type_.element or type_).is_row for type_ in types):
        # DuckDB reads a value that Arrow cannot hold from the text, or names the error.
        with suppress(ValueRangeError):
            arrays = [datums_to_arrow(layout_column(0, type_), column) for type_, column in zip(types, columns)]
            tables[f"rows_{names[0]}"] = pa.table(arrays, names=names)
            outputs = [f"CAST({name} AS {duckdb_type(type_)})" for name, type_ in zip(names, types)]
            return f"SELECT {', '.join(outputs)} FROM rows_{names[0]}"
    return _values(map(render_constant, row, types) for row in zip(*columns))
