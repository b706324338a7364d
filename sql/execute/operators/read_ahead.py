"""Tells the transaction which lookups follow the first read of a plan, so that one message can bring all rows.

    NestedLoop ◀─ NestedLoop ◀─ Scan of an index      step 0: its entries; step 1: their rows
        │             └─ Scan by a whole key          step 2
        └─ Scan of a prefix of an index               step 3: its entries; step 4: their rows

A correlated sub-query in a condition or an output counts as the inner plan of a join.

Invariants:
- The operators run as they would without it.  A wrong or missing step costs time, and changes no result.
"""

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from itertools import chain
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.sql.execute.operators.pipeline import Pipeline
from dsdb.sql.ir.evaluate import Evaluator, leaf_of
from dsdb.sql.ir.relational import SubQueryKind
from dsdb.sql.ir.scalars import Parameter
from dsdb.sql.plan.operators import Aggregate, Arguments, Filter, HashJoin, Limit, NestedLoop, Operator, Project, Scan, Sort, subplans_in
from dsdb.sql.table.table_rows import TableRows, rows_of
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import KeyCodec
from dsdb.storage.encoding.lookups import Chain, KeyPart, Lookups, Step, given_codec
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.wanted_columns import WantedColumns

SPAN_ROWS_MAX = 24
"""An inner scan is read ahead if its span is expected to have at most this many rows."""
LIMITED_ROWS_MAX = 4
"""The same for a scan without conditions that may stop at its first rows."""
FIRST_ROWS_MAX = 200
"""A leaseholder adds no rows to so many entries, but would build and send their values."""
SHARE_MIN = 0.25
"""If a scan's conditions are expected to keep a smaller share of several rows, the joins after it are not read ahead."""


class _Column(NamedTuple):
    """A column of the rows that a step reads."""

    step: int
    position: int


_Source: TypeAlias = _Column | Evaluator
"""Gives a column of a key its value."""


class _Joined(NamedTuple):
    """The side of a join that is read second.  arguments: what it gets from the first.  may_stop: only its first rows are wanted."""

    inner: Operator
    arguments: Arguments | None
    may_stop: bool = False


def write_read_ahead(operator: Operator, pipeline: Pipeline) -> None:
    """Write the announcement of an operator's lookups, if it has any."""
    if not pipeline.reads_ahead and (lookups_for := compile_lookups(operator)) is not None:
        pipeline.reads_ahead = True
        pipeline.line(
            f"run.execution.txn.expect_lookups({pipeline.bind(partial, 'partial')}({pipeline.bind(lookups_for, 'lookups')}, run.values))"
        )


def compile_lookups(operator: Operator) -> Callable[[Sequence[Datum]], Lookups | None] | None:
    """Compile the function from the parameters to the lookups that follow an operator's first read; None if there are none."""
    first: Operator = operator
    joins: list[_Joined] = []
    while isinstance(first, NestedLoop | Filter | Project) and (inner := _inner_plans(first)) is not None:
        joins, first = [*inner, *joins], first.source
    if type(first) is HashJoin and not first.builds_late:
        joins, first = [_Joined(first.source, None), *joins], first.inner
    elif isinstance(first, Limit) and first.offset is None:
        first = first.source  # a scan below it reads about as many rows as it gives
    if not isinstance(first, Scan) or not is_plain(first) or not (joins or (first.index is not None and not first.is_covering)):
        return None
    if not joins and not first.first_rows and first.estimate.rows > FIRST_ROWS_MAX * first.share:
        return None
    return _LookupPlan(first, joins).lookups_for


def _inner_plans(operator: NestedLoop | Filter | Project) -> list[_Joined] | None:
    """Return the plans that an operator runs for each row; None if it may drop many rows before."""
    if isinstance(operator, NestedLoop):
        return [_Joined(operator.inner, operator.arguments, operator.kind.only_filters)]
    subplans = list(map(subplans_in, operator.conditions if isinstance(operator, Filter) else operator.values))
    if isinstance(operator, Filter) and not all(subplans):
        return None
    return [_Joined(each.plan, each.arguments, each.kind is SubQueryKind.EXISTS) for each in chain(*subplans) if each.arguments.columns]


def is_plain(scan: Scan) -> bool:
    """Tell whether a scan only reads keys or spans that are known before it begins."""
    return scan.lock is None and scan.search is None and scan.nearest is None and scan.access.skipped is None and not scan.intersected


class _LookupPlan:
    """The steps are found at the first read that goes to another node."""

    def __init__(self, first: Scan, joins: Sequence[_Joined]) -> None:
        self._first, self._joins = first, joins
        self._steps: list[tuple[TableRows, Sequence[_Source]]] = []
        """The index that each step reads, and the sources of its key."""
        self._wanted: dict[int, WantedColumns] = {}
        """By the number of the step."""
        self._columns: dict[str, _Column] = {}
        """By their DuckDB names."""

    def lookups_for(self, parameters: Sequence[Datum]) -> Lookups | None:
        """Return the lookups of a run; None if there are none."""
        encoded, codec, given = self._compiled
        if len(self._steps) < 2:
            return None
        try:
            return Lookups(encoded, codec.encode([value((), parameters) for value in given]) if given else b"")
        except ValueRangeError:
            return None

    @cached_property
    def _compiled(self) -> tuple[bytes, KeyCodec, list[Evaluator]]:
        """The encoded chain, the codec of the given values, and their evaluators."""
        self._find_steps()
        keys = [list(zip(sources, rows.key_codec.columns)) for rows, sources in self._steps]
        given = {source: column.kind for key in keys for source, column in key if not isinstance(source, _Column)}
        columns = sorted({source for key in keys for source, _ in key if isinstance(source, _Column)})
        places: list[_Source] = [*given, *columns]
        steps = []
        for number, ((rows, _), key) in enumerate(zip(self._steps, keys)):
            parts = tuple([KeyPart(places.index(source), column.kind, column.descending) for source, column in key])
            needed = tuple([rows.layout.columns[position] for step, position in columns if step == number])
            is_scan = len(parts) < len(rows.key_codec.columns)
            steps.append(
                Step(rows.prefix, parts, (rows.layout, *rows.table.layouts) if needed else (), needed, is_scan, self._wanted.get(number))
            )
        kinds = tuple(given.values())
        return msgspec.msgpack.encode(Chain(kinds, tuple(steps))), given_codec(kinds), list(given)

    def _find_steps(self) -> None:
        self._add_scan(self._first, ())
        share = self._first.share
        for whole, arguments, may_stop in self._joins:
            inner = whole
            while isinstance(inner, Project | Filter | Limit | Sort | Aggregate):
                may_stop, inner = isinstance(inner, Limit) or (may_stop and isinstance(inner, Project | Filter)), inner.source
            if not isinstance(inner, Scan) or (share < SHARE_MIN and not self._first.access.is_single):
                return
            rows_max = LIMITED_ROWS_MAX if may_stop and not inner.conditions else SPAN_ROWS_MAX
            if is_plain(inner) and _is_short(inner, rows_max) and _has_plain_keys(rows_of(inner.access.table)):
                sources = [source for (value,) in inner.access.equal if (source := self._source_of(value, arguments)) is not None]
                if len(sources) == len(inner.access.equal):
                    self._add_scan(inner, sources)
            share *= inner.share if inner is whole else min(whole.estimate.rows, 1.0)

    def _add_scan(self, scan: Scan, key: Sequence[_Source]) -> None:
        self._steps.append((rows_of(scan.access.table), key))
        if scan.index is not None and not scan.is_covering:
            if not _has_plain_keys(rows := rows_of(scan.table)):
                return
            self._steps.append((rows, [_Column(len(self._steps) - 1, position) for position in scan.index.row_key]))
        self._wanted[len(self._steps) - 1] = self._steps[-1][0].wanted_ids(scan.wanted - scan.carried)
        self._columns |= {name: _Column(len(self._steps) - 1, position) for position, name in enumerate(scan.columns)}

    def _source_of(self, value: Evaluator, arguments: Arguments | None) -> _Source | None:
        """Return where a value in the key of a join's inner scan comes from; None if it is computed, or no step reads it."""
        leaf = leaf_of(value)
        if arguments is None or not isinstance(leaf, Parameter) or leaf.number <= arguments.after:
            return None if leaf is None else value
        place = leaf.number - 1 - arguments.after
        return self._columns.get(arguments.columns[place]) if place < len(arguments.columns) else None


def _is_short(scan: Scan, rows_max: int) -> bool:
    """Tell whether a scan reads one key, or the few rows that begin with some values."""
    access = scan.access
    is_prefix = bool(access.equal) and all(len(values) == 1 for values in access.equal)
    is_bounded = access.is_bounded or access.branches
    return access.is_single or (is_prefix and not is_bounded and scan.estimate.rows <= rows_max * scan.share)


def _has_plain_keys(rows: TableRows) -> bool:
    """Tell whether a store can encode an index's keys from the kinds of their columns alone."""
    return rows.buckets is None and all(column.convert is None and not column.fields for column in rows.key_codec.columns)
