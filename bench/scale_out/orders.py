"""What an instrument does inside a node before it measures."""

from bench.scale_out import by_hand
from bench.scale_out.load import Bound
from dsdb.node.parts import NodeParts
from dsdb.scheduler import turn
from dsdb.storage.keys import SYSTEM_END, Span
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.storage.versions import View

ORDER_S = 600.0
"""The limit for an order."""
CHUNK_ROWS = 500


async def lay_out(parts: NodeParts, nodes: int, tenants: int, *bounds: Bound) -> None:
    """At the coordinator's node: place all ranges, and move none afterwards."""
    by_hand.without_moves().start()
    # The `by_hand` of version 0.5 takes no bounds.
    await (by_hand.lay_out(parts, nodes, tenants, bounds) if bounds else by_hand.lay_out(parts, nodes, tenants))


async def fill_row_cache(parts: NodeParts) -> None:
    """Read each row that the node serves by its key, as a long run would have."""
    for replica in list(parts.store._replicas.values()):
        if replica.is_leader and (desc := replica.descriptor).end_key > SYSTEM_END:
            span = Span(max(desc.start_key, SYSTEM_END), desc.end_key)
            for keys, _ in list(replica.rows.scan(span, View(MAX_TIMESTAMP - 1), reverse=False, chunk_rows=CHUNK_ROWS)):
                replica.rows.newest(keys)
            await turn()


ORDERS = {order.__name__: order for order in (lay_out, fill_row_cache)}
