"""Range addressing: find the range that holds a key, and get an answer from its leaseholder.

Start with `router`, which sends requests and retries them.  `cache` keeps the range descriptors that this node has seen.
"""

from dsdb.ranges.cache import CachedRange, RangeCache
from dsdb.ranges.router import CHANGES_CALL, KV_CALL, FirstTry, LocalStore, Router, SentCopies

__all__ = ["CHANGES_CALL", "KV_CALL", "CachedRange", "FirstTry", "LocalStore", "RangeCache", "Router", "SentCopies"]
