"""Finds the node that holds the leases of some keys, for clients that want to connect there.

Invariants:
- The cache of ranges only chooses whom to ask.  The node in the answer has confirmed a lease during the call.
- The cost is bounded: of many ranges, only a sample is asked.  The requests do not count as their load.
"""

from collections import Counter
from collections.abc import Sequence

from dsdb.kv.ids import StoreId
from dsdb.kv.requests import DescribeReply, DescribeRequest
from dsdb.ranges import Router
from dsdb.storage.keys import Span

ASKED_MAX = 9
"""Ranges in a sample."""
SAMPLES_MAX = 3
"""Samples of one call.  Another is taken if the answers show that ranges were split or merged."""


async def main_leaseholder(router: Router, spans: Sequence[Span]) -> StoreId:
    """Return the store with most leases of the ranges in some spans; among equals, that of the first range.  Raises KvError."""
    replies: dict[bytes, DescribeReply] = {}
    for _ in range(SAMPLES_MAX):
        keys = _sample([pieces[0].start for _, pieces in await router.group_spans_by_range(_sample(spans))])
        if not (missing := [key for key in keys if key not in replies]):
            break
        for key in missing:
            replies[key] = await _describe(router, key)
    return Counter(store for key in keys if (store := replies[key].leaseholder) is not None).most_common(1)[0][0]


def _sample[T](items: Sequence[T]) -> Sequence[T]:
    return items if len(items) <= ASKED_MAX else [items[at * len(items) // ASKED_MAX] for at in range(ASKED_MAX)]


async def _describe(router: Router, key: bytes) -> DescribeReply:
    while True:
        reply = await router.send(key, lambda desc: DescribeRequest(desc.range_id, needs_lease=True))
        assert isinstance(reply, DescribeReply)
        # The request names no key, so a range answers it also after a split.  Its new descriptor then replaces the cached one.
        router.cache.update(reply.descriptor, reply.leaseholder)
        if reply.descriptor.span.contains(key):
            return reply
