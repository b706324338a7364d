"""A lazy frame of Polars that reads partitions one after the other, with only the columns and rows that its query needs."""

import io
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import polars as pl
import pyarrow as pa
from polars.io.plugins import register_io_source

from dsdb.driver.frames.natural_frames import to_polars
from dsdb.driver.frames.natural_types import natural_batch, natural_schema
from dsdb.driver.partitions.filters import MIRRORED, FilteredColumn, joined
from dsdb.driver.partitions.reading import HELD_BYTES, Descriptor, Reader, columns_by_name

_OPERATORS = {"Eq": "=", "NotEq": "<>", "Lt": "<", "LtEq": "<=", "Gt": ">", "GtEq": ">="}


def lazy_frame(reader: Reader, partitions: Sequence[Descriptor]) -> pl.LazyFrame:
    """Make the frame.  Raises ProgrammingError, DataError."""
    by_name, schema = columns_by_name(partitions[0]), natural_schema(partitions[0].columns)
    filtered = {name: FilteredColumn(column, kind) for (name, column), kind in zip(by_name.items(), schema.types)}
    empty = to_polars(pa.table([pa.nulls(0, kind) for kind in schema.types], schema=schema), partitions[0].columns)

    def frames(names: list[str] | None, predicate: pl.Expr | None, rows: int | None, _: int | None) -> Iterator[pl.DataFrame]:
        columns = [by_name[name] for name in names or by_name]
        # Polars counts the rows before it filters them.
        condition = None if predicate is None or rows is not None else _pushed(predicate, filtered)
        yield empty[[each.name for each in columns]]
        for partition in partitions:
            if rows == 0:
                return
            clauses = f"LIMIT {rows}" if rows is not None else f"WHERE {condition}" if condition else ""
            for batch in reader.batches(partition, columns, clauses, HELD_BYTES):
                rows = None if rows is None else rows - batch.num_rows
                frame = to_polars(pa.Table.from_batches([natural_batch(columns, batch)]), columns)
                yield frame if predicate is None else frame.filter(predicate)

    return register_io_source(frames, schema=empty.schema)


def _pushed(predicate: pl.Expr, columns: Mapping[str, FilteredColumn]) -> str | None:
    try:
        return _condition(json.loads(predicate.meta.serialize(format="json")), columns, False)
    except pl.exceptions.PolarsError, RecursionError:
        return None


def _condition(node: Any, columns: Mapping[str, FilteredColumn], is_negated: bool) -> str | None:
    """Translate the JSON of an expression.  That format may change with Polars; unknown nodes keep all rows."""
    match node:
        case {"Column": name}:
            return columns[name].among([True], is_negated)
        case {"BinaryExpr": {"left": left, "op": "And" | "LogicalAnd" | "Or" | "LogicalOr" as operator, "right": right}}:
            return joined([_condition(each, columns, is_negated) for each in (left, right)], is_and=operator.endswith("And") != is_negated)
        case {"BinaryExpr": {"left": {"Column": name}, "op": str(operator), "right": value}} if operator in _OPERATORS:
            return columns[name].compared(_OPERATORS[operator], _value(value), is_negated)
        case {"BinaryExpr": {"left": value, "op": str(operator), "right": {"Column": name}}} if operator in _OPERATORS:
            return columns[name].compared(MIRRORED[_OPERATORS[operator]], _value(value), is_negated)
        case {"Function": {"input": [operand], "function": {"Boolean": "Not"}}}:
            return _condition(operand, columns, not is_negated)
        case {"Function": {"input": [{"Column": name}], "function": {"Boolean": "IsNull" | "IsNotNull" as test}}}:
            return columns[name].missing(is_negated != (test == "IsNotNull"))
        case {"Function": {"input": [{"Column": name}, low, high], "function": {"Boolean": {"IsBetween": {"closed": closed}}}}}:
            return columns[name].between(_value(low), _value(high), closed.lower(), is_negated)
        case {"Function": {"input": [{"Column": name}, listed], "function": {"Boolean": {"IsIn": _}}}}:
            return columns[name].among(values, is_negated) if isinstance(values := _value(listed), list) else None
    return None


def _value(node: Any) -> Any:
    """Return the value of a literal; None for other expressions, and for values that Python would round."""
    if not (isinstance(node, dict) and "Scalar" in node.get("Literal", ())):
        return None
    try:
        values = pl.select(pl.Expr.deserialize(io.StringIO(json.dumps(node)), format="json")).to_series()
        is_exact = getattr(getattr(values.dtype, "inner", values.dtype), "time_unit", "us") == "us"
        return values.to_arrow()[0].as_py() if is_exact else None
    except pl.exceptions.PolarsError, OverflowError, ValueError:
        return None  # JSON has no NaN, and Python no year 10000
