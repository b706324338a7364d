"""Lists the leases of a simulated node, and the ranges of its cluster."""

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId
from dsdb.storage.keys import META_PREFIX, SYSTEM_END, Span, meta_key, prefix_end
from tests.node.hosts import Host


def leases(host: Host) -> list[RangeId]:
    return [desc.range_id for desc in host.parts.store.descriptors() if host.parts.store.holds_lease(desc.range_id)]


async def index(host: Host) -> list[RangeDescriptor]:
    """Return the addressing entries of all table ranges."""
    rows = await host.parts.transactions.begin().scan(Span(meta_key(SYSTEM_END + b"\x00"), prefix_end(META_PREFIX)))
    return [msgspec.msgpack.decode(value, type=RangeDescriptor) for _, value in rows]
