"""What a query asks of its virtual tables: values of their columns, so that they need not list everything.

    pg_class c JOIN pg_attribute a ON a.attrelid = c.oid WHERE c.relname = 't'
        pg_class        relname: {t}
        pg_attribute    attrelid: the oids of the rows of pg_class

Invariants:
- All conditions stay in the gateway's query, so a table may give more rows than asked for.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import TypeAlias

import msgspec
import pyarrow as pa
from sqlglot import exp

from dsdb.sql.bind.bound import arguments_of, call_of, type_of
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.scalars.evaluate import compile_scalar, is_evaluable
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.parse.trees import find
from dsdb.sql.plan.engine.join_keys import KeyEdge
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import Datum

KEYS_MAX = 10_000
"""With more keys than this, listing everything is as fast."""
Wanted: TypeAlias = dict[str, Collection[Datum]]
"""The only values of some columns, by column name, that a query needs."""
_ONE_NAME = re.compile(r"\^\(([^\\.*+?()\[\]{}|^$]+)\)\$")
"""Matches the pattern that psql makes of a plain name."""


class VirtualInput(msgspec.Struct, frozen=True, kw_only=True):
    """One use of a virtual table.

    columns: engine name and table position of each column that the gateway's query uses; positions: of all columns; filters: conditions of
    the query that concern this table alone.
    """

    input_name: str
    table: TableDescriptor
    columns: tuple[tuple[str, int], ...]
    positions: Mapping[str, int] = {}
    filters: tuple[exp.Expr, ...] = ()


def virtual_input(source: BaseSource, columns: tuple[tuple[str, int], ...]) -> VirtualInput:
    """Plan one use of a virtual table.  columns: as of `VirtualInput`."""
    return VirtualInput(
        input_name=source.input_name, table=source.table, columns=columns, positions=source.positions, filters=tuple(source.filters)
    )


def filtered_values(virtual: VirtualInput, parameters: Sequence[Datum]) -> Wanted:
    """Return the only values of some columns, by column name, that pass the table's own conditions."""
    found: Wanted = {}
    for condition in virtual.filters:
        restricted = _restricted(condition, parameters)
        if restricted is not None:
            _add(found, virtual, *restricted)
    return found


def add_joined_values(wanted: Wanted, virtual: VirtualInput, edges: Sequence[KeyEdge], name: str, gathered: pa.Table) -> None:
    """Restrict what a query wants of a table to rows that join the input with a name, which is there."""
    for edge in edges:
        if edge.target == virtual.input_name and edge.source == name and len(gathered) <= KEYS_MAX:
            _add(wanted, virtual, edge.target_column, set(gathered.column(edge.source_column).to_pylist()) - {None})


def _add(wanted: Wanted, virtual: VirtualInput, engine_name: str, values: Collection[Datum]) -> None:
    name = virtual.table.columns[virtual.positions[engine_name]].name
    if name not in wanted or len(values) < len(wanted[name]):
        wanted[name] = values


def _restricted(condition: exp.Expr, parameters: Sequence[Datum]) -> tuple[str, Collection[Datum]] | None:
    """Return the column that a condition restricts to some values, and these; None for other conditions."""
    match condition:
        case exp.EQ():
            sides = (condition.this, condition.expression)
            for one, other in (sides, sides[::-1]):
                if (name := _column(one)) is not None and _is_value(other) and type_of(one).kind is type_of(other).kind:
                    return name, {_value(other, parameters)}
        case exp.In() if all(map(_is_value, condition.expressions)):
            name = _column(condition.this)
            if name is not None and all(type_of(item).kind is type_of(condition.this).kind for item in condition.expressions):
                return name, {_value(item, parameters) for item in condition.expressions}
        case _ if call_of(condition) in ("~(text,text)", "~~(text,text)"):
            text, pattern = arguments_of(condition)
            name = _column(text)
            value = _value(pattern, parameters) if name is not None and _is_value(pattern) else None
            if name is not None and isinstance(value, str):
                only = _only_match(value, is_like=call_of(condition) == "~~(text,text)")
                return None if only is None else (name, {only})
    return None


def _only_match(pattern: str, *, is_like: bool) -> str | None:
    """Return the only text that a pattern matches; None if there may be others."""
    if is_like:
        plain = re.sub(r"\\(.)", "", pattern)
        return None if "%" in plain or "_" in plain else re.sub(r"\\(.)", r"\1", pattern)
    found = _ONE_NAME.fullmatch(pattern)
    return None if found is None else found[1]


def _column(node: exp.Expr) -> str | None:
    """Return the engine name of a column, also if it is cast to another type of the same values."""
    if type_of(node).has_key_bytes:
        return None
    while isinstance(node, exp.Cast) and _keeps_values(type_of(node.this), type_of(node)):
        node = node.this
    return node.name if isinstance(node, exp.Column) else None


def _keeps_values(source: SqlType, target: SqlType) -> bool:
    return source.kind is target.kind and target.length is None and target.name not in (TypeName.CHAR, TypeName.INTERNAL_CHAR)


def _is_value(node: exp.Expr) -> bool:
    return find(node, exp.Column) is None and is_evaluable(node)


def _value(node: exp.Expr, parameters: Sequence[Datum]) -> Datum:
    return compile_scalar(node, {})((), parameters)
