"""A frame of Dask whose tasks each read one partition, with only the columns and rows that the computation needs.

Dask's public `dask.dataframe.from_map()` pushes down no filters, so this is an expression of its optimiser, as `read_parquet` is.

Invariants:
- Filters are pushed down only if each use of the rows leads to one, by steps that treat each row by itself, unlike `x > x.mean()`.
- All uses get the condition in the same pass of the optimiser, because it changes the positions of the rows.
- No filter is pushed down if another frame or a later computation may depend on those positions (`dask_positions`).
- Dask may read columns separately and align them by position.  So columns are pushed down only if the rows come in the order of a key.
"""

import datetime as dt
import itertools
import math
import uuid
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, ClassVar

import numpy as np
import pandas as pd
import pyarrow as pa
from dask._expr import collect_dependents
from dask._task_spec import Task, TaskRef
from dask.array.dispatch import percentile_lookup
from dask.dataframe.backends import percentile
from dask.dataframe.dask_expr import _expr as nodes
from dask.dataframe.dask_expr import new_collection
from dask.dataframe.dask_expr._accessor import FunctionMap, PropertyMap
from dask.dataframe.dask_expr._indexing import Loc
from dask.dataframe.dask_expr._reductions import Len
from dask.dataframe.dask_expr._repartition import Repartition
from dask.dataframe.dask_expr.io import BlockwiseIO
from dask.dataframe.utils import clear_known_categories

from dsdb.driver.frames.natural_frames import to_pandas
from dsdb.driver.frames.natural_types import natural_batch, natural_schema
from dsdb.driver.partitions.dask_positions import PositionUses
from dsdb.driver.partitions.filters import MIRRORED, FilteredColumn, joined
from dsdb.driver.partitions.reading import Descriptor, Reader, columns_by_name
from dsdb.errors import error_of
from dsdb.protocol.messages import Column
from dsdb.sql.parse.session.result_partitions import parse_token

JOINED_BYTES = 256 << 20
"""Batches are joined up to this size, because each conversion has a fixed cost."""
_OPERATORS = {nodes.EQ: "=", nodes.NE: "<>", nodes.LT: "<", nodes.LE: "<=", nodes.GT: ">", nodes.GE: ">="}
_FILTERS = (nodes.Filter, Loc)
_SELECTING = (nodes.Projection, nodes.Drop, nodes.DropnaFrame)
_BY_ROW = (
    *_SELECTING,
    *(nodes.Assign, nodes.RenameFrame, nodes.Fillna, FunctionMap, PropertyMap),
    *(nodes.Binop, nodes.Invert, nodes.IsNa, nodes.NotNull, nodes.Between, nodes.Isin),
)


class _Source:
    """The partitions of a frame.  Its name is random, so that Dask never gives one user the rows that it has read for another."""

    def __init__(self, reader: Reader, partitions: Sequence[Descriptor]) -> None:
        self.reader, self.partitions = reader, partitions
        self.columns = columns_by_name(partitions[0])
        self.schema = natural_schema(partitions[0].columns, for_pandas=True)
        empty = _frame([], partitions[0].columns)
        unknown = [name for name, each in self.columns.items() if each.type.labels is None and empty[name].dtype == "category"]
        self.empty = clear_known_categories(empty, cols=unknown) if unknown else empty
        self.name = uuid.uuid4().hex

    def __dask_tokenize__(self) -> str:
        return self.name


class ReadDsdb(nodes.PartitionsFiltered, BlockwiseIO):  # type: ignore[misc]
    """Reads some columns of the rows that satisfy some conditions in SQL.

    may_renumber: filters may be pushed down.  The read remembers this, because only the first pass sees that `compute()` was called.
    """

    _parameters: ClassVar[list[str]] = ["source", "columns", "conditions", "limit", "may_renumber", "_partitions"]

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
        return self.converting_task(name, [self.reading_task(None, index)])

    def converting_task(self, name: Any, reads: Sequence[Any]) -> Any:
        """Return the task that makes one frame from the results of reading tasks."""
        return Task(name, _converted, self.source.partitions[0], self.operand("columns"), *reads, _data_producer=True)

    def reading_task(self, name: Any, index: int) -> Any:
        """Return the task that receives the batches of a partition."""
        source, clauses = self.source, f"WHERE {' AND '.join(self.conditions)}" if self.conditions else ""
        clauses += "" if self.limit is None else f" LIMIT {self.limit}"
        return Task(name, _read, source.reader, source.partitions[index], self.operand("columns"), clauses, _data_producer=True)

    def simplify_once(self, dependents: Any, simplified: Any) -> Any:
        """Take the condition of the filters above.  Dask's own hooks see only a direct parent."""
        return self.substitute_parameters(self._new_parameters(dependents))

    def _simplify_up(self, parent: Any, dependents: Any) -> Any:
        if self._new_parameters(dependents):
            return None
        if type(parent) is Loc and isinstance(parent.iindexer, nodes.Expr) and parent.cindexer is None:
            return nodes.Filter(parent.frame, parent.iindexer)  # Dask pushes no columns through `loc`
        if type(parent) is nodes.Head and self._absorb_projections and self.limit is None and parent.n >= 0:
            return parent.substitute(self, self.substitute_parameters({"limit": int(parent.n)}))
        if isinstance(parent, nodes.Index | Len) and self._absorb_projections:
            needed = [] if isinstance(parent, Len) else nodes.determine_column_projection(self, parent, dependents)
            names = [name for name in self.columns if name in ([needed] if isinstance(needed, str) else needed)]
            return None if names == self.columns else parent.substitute(self, self.substitute_parameters({"columns": names}))
        return super()._simplify_up(parent, dependents)

    def _tune_up(self, parent: Any) -> Any:
        return _Gathered(*self.operands) if type(parent) is Repartition and parent.operand("new_partitions") == 1 else None

    def _new_parameters(self, dependents: Any) -> dict[str, Any]:
        """Return the changes for the whole expression as it was when this pass began.  That is the first of all dependents."""
        if not dependents:
            return {}
        root = next(iter(dependents.values()))[0]()
        # The expression keeps the answers, because each of its steps asks.
        known: dict[str, dict[str, Any]] = vars(root).setdefault("_dsdb_parameters", {})
        if self._name not in known:
            changes: dict[str, Any] = {"may_renumber": True} if not self.may_renumber and self._allows_renumbering(root) else {}
            conditions = [self._condition(each.operands[1], False) for each in self._filters(root) if changes or self.may_renumber]
            if (condition := joined(sorted(set(conditions), key=str), is_and=False)) not in (None, *self.conditions):
                changes["conditions"] = (*self.conditions, condition)
            known[self._name] = changes
        return known[self._name]

    def _allows_renumbering(self, root: Any) -> bool:
        """Tell whether an expression has filters that may change the positions of the rows.  Raises NotSupportedError."""
        uses = PositionUses(root, self._reads(root))
        if uses.meet_persisted and not self._absorb_projections:
            message = "cannot align a persisted frame with a query whose rows may come in another order at each read"
            raise error_of("0A000", message, hint="Derive both from the persisted frame, or call set_index() with a key first.")
        return not uses.are_needed and bool(list(root.find_operations(_FILTERS)))

    def _reads(self, root: Any) -> set[str]:
        """Return the names of all reads of the source."""
        return {each._name for each in root.find_operations(ReadDsdb) if each.source.name == self.source.name}

    def _filters(self, root: Any) -> list[Any]:
        """Return the filters through which all rows pass, if there are such."""
        # In this pass, Dask could turn some uses into another read, or another read into this one.
        if self._reads(root) != {self._name} or self.limit is not None or list(root.find_operations((nodes.Partitions, _Gathered))):
            return []
        dependents, steps, filters, todo = collect_dependents(root), {self._name: self}, {}, [self]
        while todo:
            for parent in [each() for each in dependents[todo.pop()._name]]:
                if type(parent) in _FILTERS:
                    filters[parent._name] = parent
                elif not _is_by_row(parent):
                    return []
                elif parent._name not in steps:
                    steps[parent._name] = parent
                    todo.append(parent)
        inputs = [each for step in (steps | filters).values() for each in _inputs(step)]
        is_closed = root._name not in steps and all(each._name in steps for each in inputs)
        return list(filters.values()) if is_closed else []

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
        """Return the column of the read that an expression passes on unchanged."""
        if type(node) is not nodes.Projection or not isinstance(name := node.operand("columns"), str):
            return None
        while (node := node.operands[0])._name != self._name:
            if type(node) is nodes.RenameFrame and node.columns.count(name) == 1:
                name = node.frame.columns[node.columns.index(name)]
            elif type(node) not in _SELECTING and (type(node) is not nodes.Assign or name in node.keys):
                return None
        return FilteredColumn(self.source.columns[name], self.source.schema.field(name).type)


class _Gathered(nodes.Expr):  # type: ignore[misc]
    """A read as one partition, as for `compute()`.  Joining Arrow's batches instead of frames saves a copy of all rows."""

    _parameters = ReadDsdb._parameters

    @cached_property
    def _meta(self) -> pd.DataFrame:
        return ReadDsdb(*self.operands)._meta

    def _divisions(self) -> tuple[None, None]:
        return None, None

    def _layer(self) -> dict[Any, Any]:
        read = ReadDsdb(*self.operands)
        tasks = [read.reading_task((f"read-{self._name}", at), index) for at, index in enumerate(read._partitions)]
        tasks.append(read.converting_task((self._name, 0), [TaskRef(each.key) for each in tasks]))
        return {each.key: each for each in tasks}


def dask_frame(reader: Reader, partitions: Sequence[Descriptor]) -> Any:
    """Make the frame.  Raises ProgrammingError."""
    source = _Source(reader, partitions)
    return new_collection(ReadDsdb(source, list(source.columns), (), None, False, None))


def _is_by_row(step: Any) -> bool:
    if isinstance(step, nodes.Projection):
        return step.frame.ndim == 2 and isinstance(step.operand("columns"), str | list)
    if isinstance(step, nodes.Isin):
        return isinstance(step.operand("values"), nodes._DelayedExpr)
    if isinstance(step, nodes.Fillna) and step.ndim == 1 and isinstance(step.value, dict):
        return False  # its keys are positions
    return isinstance(step, _BY_ROW) and not any(isinstance(each, pd.Series | pd.DataFrame | np.ndarray) for each in step.operands)


def _inputs(step: Any) -> list[Any]:
    return [step.frame] if isinstance(step, nodes.Isin) else list(step.dependencies())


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


def _columns(partition: Descriptor, names: Sequence[str]) -> list[Column]:
    """Return the columns to read.  Counting the rows needs one."""
    by_name = columns_by_name(partition)
    return [by_name[name] for name in names] or [partition.columns[0]]


def _read(reader: Reader, partition: Descriptor, names: Sequence[str], clauses: str) -> list[pa.RecordBatch]:
    return list(reader.batches(partition, _columns(partition, names), clauses, math.inf))


def _converted(partition: Descriptor, names: Sequence[str], *reads: Sequence[pa.RecordBatch]) -> pd.DataFrame:
    columns = _columns(partition, names)
    frame = _frame([natural_batch(columns, batch, for_pandas=True) for batch in _joined(itertools.chain(*reads))], columns)
    first, *others = [pd.RangeIndex(sum(map(len, batches))) for batches in reads]
    frame.index = first.append(others)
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
