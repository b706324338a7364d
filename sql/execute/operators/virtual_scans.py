"""Reads the rows of a virtual table: all, or those with some keys."""

from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Consumer, Producer, Run, give
from dsdb.sql.plan.operators import VirtualScan
from dsdb.sql.plan.tree.duckdb_parts import DUCKDB_VIRTUAL_ROW_COST
from dsdb.sql.session.context.pg_catalog_port import PgCatalog

SCAN_WORK = 20
"""What a scan takes of its statement's time until a pause, besides its rows.  The budget leaves it out, as the planner does."""


def compile_virtual_scan(scan: VirtualScan, compile_: Compiler) -> Producer:
    """Compile a scan of a virtual table."""
    pairs_of = None if scan.lookup is None else scan.lookup.compiled()

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        tables: PgCatalog = run.shared.get(PgCatalog) or run.shared.setdefault(PgCatalog, run.execution.services.pg_catalog(run.execution))
        table, pairs = tables.table(scan.table), None if pairs_of is None else pairs_of(run.values)
        seen = table.rows_seen
        rows = await (table.all(scan.wanted) if pairs is None else table.find(pairs, scan.wanted, is_repeated=scan.is_correlated))
        # The budget rests on assumed sizes, so it grows with the real ones.  Only a plan that reads rows again and again uses it up.
        run.meter.left += (table.rows_seen - seen) * DUCKDB_VIRTUAL_ROW_COST
        run.meter.pace.work += SCAN_WORK
        if run.meter.spend(len(rows) // 4):
            await run.pause()
        return await give(rows, run, consume, wanted)

    return produce
