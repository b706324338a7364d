"""The filters of a large write's scans, with which its commit passes the changes of rows that it has ignored (rule 61).

    UPDATE t SET … WHERE id % 10 = 1        scans all of t, but a change of row 12 is no conflict

Invariants:
- A row is ignored only if each use of its table in the statement has a condition that rejects it.
- A condition counts only if it has the same value at the commit: it depends on the row, the parameters and the statement's formats.
- A row that cannot be decoded, or for which a condition fails, is not ignored.  Nor is an entry of a secondary index.
- Scans are plain reads if the statement calls a function that reads, if too many rows have changed, if the transaction has flushed no
  intents, and beyond its first 16 filtered reads.
"""

from collections.abc import Sequence
from functools import partial

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.operators.steps import Step, filtering
from dsdb.sql.functions.formats import current_formats, enter_formats, leave_formats
from dsdb.sql.functions.registry import Volatility
from dsdb.sql.ir.properties import is_awaited, reads_session
from dsdb.sql.ir.rewriting import column_names, nodes_in
from dsdb.sql.ir.scalars import Call, Scalar
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.ports.transactions import RowFilter
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.errors import UnknownLayoutError
from dsdb.storage.keys import decode_index_prefix

ROW_COST = 50
"""Work of decoding and testing one row, in values."""


class ScanFilters:
    """The compiled filters of one statement."""

    def __init__(self, sources: Sequence[BaseSource], compile_: Compiler) -> None:
        self._compile = compile_
        # A function in a condition may read any row, and so may a virtual table.
        is_closed = not any(is_awaited(node) for source in sources for each in source.conditions() for node in nodes_in(each))
        self._sources = sources if is_closed and not any(is_virtual(source.table) for source in sources) else ()
        self._steps: dict[BaseSource, Step] = {}

    def of_run(self, run: Run) -> RowFilter:
        """Return the filter for the parameters and formats of a run.  It outlasts the statement."""
        return partial(self._first_wanted, run, current_formats())

    async def _first_wanted(self, run: Run, formats: Formats, rows: Sequence[tuple[bytes, bytes]]) -> bytes | None:
        entered = enter_formats(formats)
        try:
            for part in slices(rows, ROW_COST):
                for key, value in part:
                    if await self._is_wanted(key, value, run):
                        return key
                await pause(part)
        finally:
            leave_formats(entered)
        return None

    async def _is_wanted(self, key: bytes, value: bytes, run: Run) -> bool:
        table_id, is_known = decode_index_prefix(key)[1] if self._sources else 0, False
        for source in self._sources:
            table = source.tree.by_id.get(table_id) if source.tree is not None else source.table
            if table is None or table.table_id != table_id:
                continue
            try:
                if not rows_of(table).span.contains(key) or await self._step(source)([_row(source, table, value)], run):
                    return True
            except SqlError, UnknownLayoutError:
                return True
            is_known = True
        return not is_known

    def _step(self, source: BaseSource) -> Step:
        if source not in self._steps:
            names = {position: name for name, position in source.positions.items()}
            conditions = [each for each in source.conditions() if _is_lasting(each) and column_names([each]) <= source.positions.keys()]
            self._steps[source] = filtering(conditions, [names.get(at, "") for at in range(len(source.table.columns))], self._compile)
        return self._steps[source]


def _row(source: BaseSource, table: TableDescriptor, value: bytes) -> Row:
    """Decode a row of a table, or of one of its partitions, with the columns in the order of the table."""
    row = rows_of(table).decode(value)
    if source.tree is None:
        return row
    values = dict(zip(source.tree.places(table), row)) | source.tree.absent(table)
    return tuple([values.get(at) for at in range(len(source.table.columns))])


def _is_lasting(condition: Scalar) -> bool:
    calls = [node for node in nodes_in(condition) if isinstance(node, Call)]
    return is_immediate(condition) and all(call.overload.volatility is Volatility.IMMUTABLE and not reads_session(call) for call in calls)
