"""A frame of Dask whose tasks each read one partition, with only the columns and rows that the computation needs.

Dask's public `dask.dataframe.from_map()` pushes down no filters, so this is an expression of its optimiser, as `read_parquet` is.

Invariants:
- A filter is pushed down only if nothing else uses the unfiltered rows, and it tests each row by itself, unlike `x > x.mean()`.
- Dask may read columns separately and align them by position.  So columns are pushed down only if the rows come in the order of a key.
"""

import datetime as dt
import math
import uuid
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, ClassVar

import numpy as np
import pandas as pd
import pyarrow as pa
from dask._task_spec import Task
from dask.array.dispatch import percentile_lookup
from dask.dataframe.backends import percentile
from dask.dataframe.dask_expr import _expr as nodes
from dask.dataframe.dask_expr import new_collection
from dask.dataframe.dask_expr._accessor import FunctionMap, PropertyMap
from dask.dataframe.dask_expr._indexing import Loc
from dask.dataframe.dask_expr._reductions import Len
from dask.dataframe.dask_expr.io import BlockwiseIO
from dask.dataframe.utils import clear_known_categories

from dsdb.driver.frames.natural_frames import to_pandas
from dsdb.driver.frames.natural_types import natural_batch, natural_schema
from dsdb.driver.partitions.filters import MIRRORED, FilteredColumn, joined
from dsdb.driver.partitions.reading import Descriptor, Reader, columns_by_name
from dsdb.protocol.messages import Column
from dsdb.sql.parse.session.result_partitions import parse_token

JOINED_BYTES = 64 << 20
"""Batches are joined up to this size, because each conversion has a fixed cost."""
_OPERATORS = {nodes.EQ: "=", nodes.NE: "<>", nodes.LT: "<", nodes.LE: "<=", nodes.GT: ">", nodes.GE: ">="}
_BY_ROW = (nodes.Binop, nodes.Projection, nodes.Invert, nodes.IsNa, nodes.NotNull, nodes.Between, FunctionMap, PropertyMap)


class _Source:
    """The partitions of a frame.  Its name is random, so that Dask never gives one user the rows that it has read for another."""

    def __init__(self, reader: Reader, partitions: Sequence[Descriptor]) -> None:
        self.reader, self.partitions = reader, partitions
        self.columns = columns_by_name(partitions[0])
        self.schema = natural_schema(partitions[0].columns, for_pandas=True)
        empty = _frame([], partitions[0].columns)
        unknown = [name for name, each in self.columns.items() if each.type.labels is None and empty[name].dtype == "category"]
        self.empty = clear_known_categories(empty, cols=unknown) if unknown else empty
        self._name = uuid.uuid4().hex

    def __dask_tokenize__(self) -> str:
        return self._name


class ReadDsdb(nodes.PartitionsFiltered, BlockwiseIO):  # type: ignore[misc]
    """Reads some columns of the rows that satisfy some conditions in SQL."""

    _parameters: ClassVar[list[str]] = ["source", "columns", "conditions", "limit", "_partitions"]

    def __getitem__(self, key: Any) -> Any:
        # Dask would take a function for the name of a column.
        return new_collection(self)[key(new_collection(self))].expr if callable(key) else super().__getitem__(key)

    @cached_property
    def _absorb_projections(self) -> bool:
        return parse_token(self.source.partitions[0].token).is_by_key

    @cached_property
    def _meta(self) -> pd.DataFrame:
        return self.source.empty[self.operand("columns")]

    def _divisions(self) -> tuple[None, ...]:
        return (None,) * (len(self.source.partitions) + 1)

    def _filtered_task(self, name: Any, index: int) -> Any:
        source, clauses = self.source, f"WHERE {' AND '.join(self.conditions)}" if self.conditions else ""
        clauses += "" if self.limit is None else f" LIMIT {self.limit}"
        return Task(name, _read, source.reader, source.partitions[index], self.operand("columns"), clauses, _data_producer=True)

    def _simplify_up(self, parent: Any, dependents: Any) -> Any:
        if type(parent) is Loc and isinstance(parent.iindexer, nodes.Expr) and parent.cindexer is None:
            return nodes.Filter(parent.frame, parent.iindexer)
        if type(parent) is nodes.Head and self._absorb_projections and self.limit is None and parent.n >= 0:
            return parent.substitute(self, self.substitute_parameters({"limit": int(parent.n)}))
        if isinstance(parent, nodes.Index | Len) and self._absorb_projections:
            needed = [] if isinstance(parent, Len) else nodes.determine_column_projection(self, parent, dependents)
            names = [name for name in self.columns if name in ([needed] if isinstance(needed, str) else needed)]
            return None if names == self.columns else parent.substitute(self, self.substitute_parameters({"columns": names}))
        if (condition := self._new_condition(parent, dependents)) is not None:
            return parent.substitute(self, self.substitute_parameters({"conditions": (*self.conditions, condition)}))
        return super()._simplify_up(parent, dependents)

    def _filter_passthrough_available(self, parent: Any, dependents: Any) -> bool:
        """Keep Dask from moving a projection between this and a filter that it has yet to take."""
        return self._new_condition(parent, dependents) is not None

    def _new_condition(self, parent: Any, dependents: Any) -> str | None:
        if type(parent) is not nodes.Filter or parent.frame._name != self._name or not self._is_by_row(parent.predicate):
            return None
        condition = self._condition(parent.predicate, False)
        return condition if condition not in self.conditions and nodes.is_filter_pushdown_available(self, parent, dependents) else None

    def _is_by_row(self, node: Any) -> bool:
        if isinstance(node, nodes.Isin):
            return isinstance(node.operand("values"), nodes._DelayedExpr) and self._is_by_row(node.frame)
        return bool(node._name == self._name) or (isinstance(node, _BY_ROW) and all(map(self._is_by_row, node.dependencies())))

    def _condition(self, node: Any, is_negated: bool) -> str | None:
        kind = type(node)
        if kind is nodes.Invert:
            return self._condition(node.frame, not is_negated)
        if kind in (nodes.And, nodes.Or):
            return joined([self._condition(each, is_negated) for each in (node.left, node.right)], is_and=(kind is nodes.And) != is_negated)
        if kind in _OPERATORS:
            for own, value, operator in ((node.left, node.right, _OPERATORS[kind]), (node.right, node.left, MIRRORED[_OPERATORS[kind]])):
                if (column := self._column(own)) is not None:
                    return column.compared(operator, _compared_value(value, column), is_negated)
        if (column := self._column(node)) is not None:
            return column.among([True], is_negated)
        if kind not in (nodes.IsNa, nodes.NotNull, nodes.Between, nodes.Isin) or (column := self._column(node.frame)) is None:
            return None
        if kind is nodes.Between:
            return column.between(_compared_value(node.left, column), _compared_value(node.right, column), node.inclusive, is_negated)
        if kind is nodes.Isin:
            values = getattr(node.operand("values").obj, "_obj", None)
            is_listed = isinstance(values, np.ndarray | tuple | set)
            return column.among([_value(each) for each in values], is_negated) if values is not None and is_listed else None
        return column.missing(is_negated != (kind is nodes.NotNull))

    def _column(self, node: Any) -> FilteredColumn | None:
        if type(node) is not nodes.Projection or node.frame._name != self._name or not isinstance(name := node.operand("columns"), str):
            return None
        return FilteredColumn(self.source.columns[name], self.source.schema.field(name).type)


def dask_frame(reader: Reader, partitions: Sequence[Descriptor]) -> Any:
    """Make the frame.  Raises ProgrammingError."""
    source = _Source(reader, partitions)
    return new_collection(ReadDsdb(source, list(source.columns), (), None, None))


def _percentile(values: pd.Series, *arguments: Any, **options: Any) -> Any:
    """Extend Dask's function to nullable integers, on which `describe()` and `quantile()` would fail."""
    is_nullable = isinstance(values.array, pd.arrays.IntegerArray | pd.arrays.FloatingArray)
    return percentile(values.dropna().astype(values.dtype.numpy_dtype) if is_nullable else values, *arguments, **options)


percentile_lookup.register(pd.Series, _percentile)


def _compared_value(value: Any, column: FilteredColumn) -> Any:
    """Do the same as `_value`, and read an ISO date as pandas does in a comparison with times."""
    if isinstance(value, str) and pa.types.is_timestamp(column.kind):
        with suppress(ValueError):
            if (moment := pd.Timestamp(value)) == dt.datetime.fromisoformat(value):
                value = moment.tz_localize("UTC") if moment.tz is None and column.kind.tz == "UTC" else moment
    return _value(value)


def _value(value: Any) -> Any:
    """Return Python's own form of a value of pandas or NumPy, if it has an exact one."""
    if isinstance(value, pd.Timestamp):
        return value.to_pydatetime() if not value.nanosecond and dt.MINYEAR <= value.year <= dt.MAXYEAR else None
    return value.item() if isinstance(value, np.generic) and value.dtype.kind in "bifU" else value


def _read(reader: Reader, partition: Descriptor, names: Sequence[str], clauses: str) -> pd.DataFrame:
    by_name = columns_by_name(partition)
    columns = [by_name[name] for name in names] or [partition.columns[0]]
    batches = [natural_batch(columns, batch, for_pandas=True) for batch in _joined(reader.batches(partition, columns, clauses, math.inf))]
    frame = _frame(batches, columns)
    return frame if names else frame[[]]


def _joined(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    group, size = [], 0
    for batch in batches:
        group.append(batch)
        if (size := size + batch.get_total_buffer_size()) >= JOINED_BYTES:
            yield pa.concat_batches(group)
            group, size = [], 0
    if group:
        yield pa.concat_batches(group)


def _frame(batches: Sequence[pa.RecordBatch], columns: Sequence[Column]) -> pd.DataFrame:
    schema = batches[0].schema if batches else natural_schema(columns, for_pandas=True)
    return to_pandas(pa.Table.from_batches(batches, schema), columns, always_nullable=True)
