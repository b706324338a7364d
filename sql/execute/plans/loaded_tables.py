"""Finds the tables of a query that have just been loaded, so that its planner can wait for their statistics."""

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.plan.access.spans import key_access
from dsdb.sql.statistics.source import GrowthWatch


def awaited_tables(query: WholeQuery, growth: GrowthWatch) -> list[int]:
    """Return the ids of the tables whose statistics would mislead the planner.  A table that is read by whole keys needs none."""
    loaded = [source for source in query.sources if source.is_stored and source.table.table_id in growth.awaited]
    return [source.table.table_id for source in loaded if not key_access(source.table, source.filters, source.positions).is_point]
