"""Reads the rows of a virtual table: all, or those with some keys."""

from collections.abc import Callable

from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Consumer, Producer, Run, give
from dsdb.sql.plan.operators import VirtualScan
from dsdb.sql.plan.tree.duckdb_parts import DUCKDB_VIRTUAL_ROW_COST
from dsdb.sql.session.context.pg_catalog_port import PgCatalog, VirtualTableRows
from dsdb.sql.table.table_rows import Row

SCAN_WORK = 20
"""What a scan takes of its statement's time until a pause, besides its rows.  The budget leaves it out, as the planner does."""


def compile_virtual_scan(scan: VirtualScan, compile_: Compiler) -> Producer:
    """Compile a scan of a virtual table."""
    pairs_of = None if scan.lookup is None else scan.lookup.compiled()

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        table, pairs = run.shared.get(scan) or _open(scan, run), None if pairs_of is None else pairs_of(run.values)
        seen = table.rows_seen
        rows = await (table.all(scan.wanted) if pairs is None else table.find(pairs, scan.wanted, is_repeated=scan.is_correlated))
        # The budget rests on assumed sizes, so it grows with the real ones.  Only a plan that reads rows again and again uses it up.
        run.meter.left += (table.rows_seen - seen) * DUCKDB_VIRTUAL_ROW_COST
        run.meter.pace.work += SCAN_WORK
        if run.meter.spend(len(rows) // 4):
            await run.pause()
        return await give(rows, run, consume, wanted)

    return produce


def _open(scan: VirtualScan, run: Run) -> VirtualTableRows:
    tables: PgCatalog = run.shared.get(PgCatalog) or run.shared.setdefault(PgCatalog, run.execution.services.pg_catalog(run.execution))
    table = run.shared[scan] = tables.table(scan.table)
    return table


def compile_probe(scan: VirtualScan, after: int) -> Callable[[Row, Run], bool]:
    """Compile a test whether the scan of an inner plan is known to find nothing for some arguments.  That costs far less than a run.

    after: the number of parameters before the arguments.
    """
    assert scan.lookup is not None, "it is correlated"
    pairs_of = scan.lookup.compiled()

    def finds_nothing(arguments: Row, run: Run) -> bool:
        table: VirtualTableRows | None = run.shared.get(scan)
        if table is None:
            return False
        pairs = pairs_of((*run.values[:after], *arguments, *run.values[after:]))
        return pairs is not None and table.lacks(pairs)

    return finds_nothing
