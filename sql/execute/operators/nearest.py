"""Reads the rows of a table by a vector index: about in the order of their distance, and all of them in the end.

    the nodes of the ranges find their nearest `count` rows ─▶ the nearest `count` of these ─▶ not given yet ─▶ conditions
           ▲                                                                                                        │
           └─────────────────────────────── several times as many ◀──────────────────────────── more are wanted ◀───┘

Invariants:
- It gives no row twice, and ends only when its consumer has enough or the spans have no further row.
- The transaction records a read of the whole spans, because a write to any row could change the result.

Not here: the search (`dsdb.storage.columnar.nearest`); the exact order, which a sort above restores (`plan.tree.blocks`).
"""

import math
from collections.abc import Mapping
from contextlib import aclosing

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.sql.catalog.options.storage_parameters import number_of
from dsdb.sql.execute.operators.expressions import compile_awaited
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import BATCH_ROWS_MAX, Consumer, Producer, Run
from dsdb.sql.execute.operators.steps import filtering
from dsdb.sql.plan.access.nearest_paths import NearestOrder
from dsdb.sql.plan.operators import Scan
from dsdb.sql.ports.stages import LeafStage, TableScan
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, rows_of_batch
from dsdb.sql.session.context.counts import ScanCounter
from dsdb.sql.table.table_rows import Row, picker, rows_of
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.storage.columnar.nearest.distances import Distances, Positions, Query, slices
from dsdb.storage.columnar.nearest.request import DEFAULT_MARGIN, Nearest
from dsdb.storage.datum import Datum

FILTERED_TIMES = 4
"""A scan looks at first for this many times more rows than are wanted, if it has conditions that are no bounds."""
GROWTH_MIN, GROWTH_MAX = 2, 16
"""Each further search looks for twice as many rows as seem necessary, within these factors."""
COUNT_MAX = 1 << 60
"""More rows than any table has."""
DOUBLING_MARGIN = 0.4
"""The margin grows by this whenever a setting doubles."""
EF_SEARCH_DEFAULT = 40
LISTS_DEFAULT = 100


def compile_nearest(scan: Scan, order: NearestOrder, compile_: Compiler) -> Producer:
    """Compile a scan by a vector index."""
    return _NearestScan(scan, order, compile_).produce


def _margin(order: NearestOrder, settings: Mapping[str, str]) -> float | None:
    """Translate pgvector's settings to `Nearest.margin`."""
    if order.index.method == "hnsw":
        effort = int(settings["hnsw.ef_search"]) / EF_SEARCH_DEFAULT
    else:
        effort = int(settings["ivfflat.probes"])
        if effort >= number_of(order.index.parameters, "lists", LISTS_DEFAULT):
            return None
    return max(DEFAULT_MARGIN + DOUBLING_MARGIN * math.log2(effort), 0.0)


class _NearestScan:
    def __init__(self, scan: Scan, order: NearestOrder, compile_: Compiler) -> None:
        self._scan = scan
        self._order = order
        self._rows, self._counter = rows_of(scan.table), ScanCounter(scan.table, [order.index])
        positions = sorted(scan.wanted | {order.position})
        self._columns = [ResultColumn(f"c{position}", scan.table.columns[position].type) for position in positions]
        self._schema = arrow_schema(self._columns)
        self._read = self._rows.scan(positions, self._schema.names)
        self._position = positions.index(order.position)
        self._whole_row = picker([positions.index(at) if at in positions else len(positions) for at in range(len(scan.columns))])
        """Takes the columns that are read, and a NULL for the others."""
        self._query = compile_awaited(order.query, (), compile_)
        self._passing = filtering(scan.conditions, scan.columns, compile_) if scan.conditions else None

    async def produce(self, run: Run, consume: Consumer, wanted: int) -> int:
        spans, bounds = self._scan.access.spans(run.values), self._scan.access.bounds(run.values)
        if not spans or wanted <= 0:
            return wanted
        count, asked = min(wanted * (FILTERED_TIMES if len(self._scan.conditions) > len(bounds) else 1), COUNT_MAX), wanted
        nearest = self._nearest(await self._query((), run), count, run)
        given: set[bytes] = set()
        while True:
            run.meter.expect(nearest.count // 2)
            batches, distances = await self._search(msgspec.structs.replace(self._read, spans=spans, bounds=bounds, nearest=nearest), run)
            self._counter.note(run.execution, 0 if given else 1, min(len(distances), nearest.count))
            if given:
                run.meter.spend(min(len(distances), nearest.count))
            best = np.argsort(distances, kind="stable")[: nearest.count]
            for at in range(0, len(best), BATCH_ROWS_MAX):
                if at:
                    await run.pause()
                rows = self._new_rows(batches, best[at : at + BATCH_ROWS_MAX], given)
                passed = rows if self._passing is None else await self._passing(rows, run)
                if passed and (wanted := await consume(passed)) <= 0:
                    return wanted
            if len(distances) < nearest.count:
                return wanted
            growth = min(max(2 * asked // max(asked - wanted, 1), GROWTH_MIN), GROWTH_MAX) if wanted < asked else GROWTH_MAX
            nearest = msgspec.structs.replace(nearest, count=growth * nearest.count)

    def _nearest(self, query: Datum, count: int, run: Run) -> Nearest:
        order, compared = self._order, vector_type(self._order.query.type)
        if compared is None:
            items = np.frombuffer(query.encode() if isinstance(query, str) else b"", "u1") - ord("0")
        else:
            items = np.frombuffer(query if isinstance(query, bytes) else b"", f"<{compared.letter}")
        return Nearest(
            position=self._position,
            item_type=self._item_type(),
            metric=order.metric,
            # The sort raises the error about other dimensions, if there is a row.
            query=items.astype("<f4").tobytes() if len(items) == order.dimensions else b"",
            count=count,
            margin=_margin(order, run.execution.session.settings),
        )

    def _item_type(self) -> str:
        """Return `Nearest.item_type`."""
        type_ = self._columns[self._position].type
        if stored := vector_type(type_):
            return f"<{stored.letter}"
        return "u1" if type_.element is None else f"<f{self._schema.field(self._position).type.value_type.byte_width}"

    async def _search(self, scan: TableScan, run: Run) -> tuple[list[pa.RecordBatch], Distances]:
        """Return rows among which the nearest are, and their distances.  Many rows wait in a file."""
        assert scan.nearest is not None
        query, services, distances = Query(scan.nearest), run.execution.services, [np.zeros(0)]
        with services.duckdb.spool().part(self._schema) as part:
            async with aclosing(services.runner.run(LeafStage(scan=scan), run.execution.txn)) as batches:  # type: ignore[type-var]
                async for batch in batches:
                    if batch.num_rows:
                        vectors, rows = query.vectors(batch.column(self._position)), np.arange(batch.num_rows)
                        distances += [query.distances([(vectors, rows[some])]) for some in slices(len(rows), vectors.dimensions)]
                        await part.add(batch)
            return (await part.finish()).to_batches(), np.concatenate(distances)

    def _new_rows(self, batches: list[pa.RecordBatch], chosen: Positions, given: set[bytes]) -> list[Row]:
        """Return those of the rows at some positions that were not given yet, and note their keys."""
        found: dict[int, Row] = {}
        begin = 0
        for batch in batches:
            own = chosen[(chosen >= begin) & (chosen < begin + batch.num_rows)]
            if len(own):
                found.update(zip(own.tolist(), rows_of_batch(batch.take(own - begin), self._columns)))
            begin += batch.num_rows
        rows = [self._whole_row((*found[position], None)) for position in chosen.tolist()]
        new = {key: row for row in rows if (key := self._rows.key(row)) not in given}
        given.update(new)
        return list(new.values())
