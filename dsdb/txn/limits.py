"""Size limits of transactions, and the buffer sizes from which they are flushed (rule 27)."""

import msgspec

from dsdb.kv.requests import NODE_COMMIT_BYTES_MAX


class TxnLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits for each transaction of a node.  Raises ValueError for values below 1."""

    flush_bytes: int = 8 * 1024 * 1024
    """A buffer with more bytes is flushed as intents.  Counts keys and values, also replaced ones."""
    yielding_flush_bytes: int = 2 * 1024 * 1024
    """The same at the commit, beside the small statements of other sessions, which would wait behind one command of that size."""
    flush_keys: int = 32_768
    """A buffer with more keys is flushed.  So many can be sorted and sent without a noticeable pause."""
    transaction_bytes_max: int = 16 * 1024**3
    """Keys and values that one transaction may write.  Its intents take disk space on each replica, and twice that for a while afterwards.
    """
    node_commit_bytes_max: int = NODE_COMMIT_BYTES_MAX
    """A transaction that writes more is never committed by one request to a node (rule 51)."""

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            if getattr(self, name) <= 0:
                raise ValueError(f"{name} must be above 0, not {getattr(self, name)}")
