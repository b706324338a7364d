"""ON CONFLICT for a partitioned table: each proposed row goes to its leaf, whose own indexes decide."""

from collections.abc import Sequence
from itertools import chain, groupby
from operator import itemgetter
from weakref import WeakKeyDictionary

from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.writes.leaves import Leaf, Leaves
from dsdb.sql.execute.writes.on_conflict import OnConflict
from dsdb.sql.execute.writes.routing import check_stays, stays, within_bounds
from dsdb.sql.execute.writes.step_forms import Phase, WriteSteps
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.table.table_rows import Row


class RoutedConflict:
    """Has the methods of `OnConflict` that its row form needs."""

    has_columns = False

    def __init__(self, leaves: Leaves[CompiledWrite], insert: WriteSteps) -> None:
        self._leaves = leaves
        self.propose, rest = insert.cut(Phase.COMPLETE)
        self.is_row_by_row = rest.is_row_by_row
        self._known: WeakKeyDictionary[Leaf[CompiledWrite], OnConflict] = WeakKeyDictionary()

    async def write(self, rows: Sequence[Row], writing: Writing) -> list[Row]:
        """Insert rows, or update those that they conflict with.  Return all written rows, for RETURNING in the given order."""
        leaves, write = self._leaves, self._leaves.write
        routed: list[tuple[int, Row]] = []
        for part in slices(rows, len(write.names)):
            routed += [(leaves.keys.leaf_of(within_bounds(write, row)).table_id, row) for row in part]
            await pause(part)
        written: list[Row] = []
        for table_id, pairs in groupby(routed if write.is_returning else sorted(routed, key=itemgetter(0)), itemgetter(0)):
            leaf = leaves.of(leaves.keys.tree.by_id[table_id], writing.run.execution)
            written += await self._in_leaf(leaf, [leaf.row_of(row) for _, row in pairs], writing)
        writing.count += len(written)
        return written

    async def _in_leaf(self, leaf: Leaf[CompiledWrite], rows: Sequence[Row], writing: Writing) -> list[Row]:
        if leaf not in self._known:
            self._known[leaf] = OnConflict(None, leaf.compiled, leaf.compiled.later_steps(leaf.action(0, INSERT)))
        conflict, part, width = self._known[leaf], leaf.part_of(writing), len(leaf.places)
        proposed = await conflict.propose.all_rows((), rows, part)
        for row in proposed if self.is_row_by_row else ():
            check_stays(self._leaves, leaf, row)
        made: list[Row] = []
        for row in await conflict.write(proposed, part) if proposed else ():
            if conflict.update is not None and not stays(self._leaves, leaf, row[:width]):
                detail = "The result tuple would appear in a different partition than the original tuple."
                raise FeatureNotSupportedError("invalid ON UPDATE specification", detail=detail)
            # RETURNING may want the old row, the new one and the action after it.
            versions = [row[at : at + width] for at in range(0, len(row) - width + 1, width)]
            made.append((*chain.from_iterable(self._whole(leaf, each) for each in versions[:3]), *row[3 * width :]))
        return made

    def _whole(self, leaf: Leaf[CompiledWrite], row: Row) -> Row:
        """Return the row of the partitioned table, or only NULLs for a version that does not exist."""
        return leaf.whole_row(row) if any(value is not None for value in row) else (None,) * len(self._leaves.write.names)
