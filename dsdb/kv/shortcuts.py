"""The switches of the shortcuts that save transactions a message or a round trip.  Each has a cluster setting.

Invariants:
- A switch is read in one place, where its own node decides to begin the shortcut.  Nothing that completes, checks or serves one reads it.
  So a switch may change at any moment, and nodes may disagree.
- With a switch off, a node takes the path that it also takes when the shortcut does not apply.
"""

import msgspec


class Shortcuts(msgspec.Struct, kw_only=True):
    """The shortcuts that a node may begin.  Its store and its transactions share one."""

    latched_reads: bool = True
    """A query leaves read latches instead of taking a timestamp (rule 62)."""
    read_leases: bool = True
    """A follower reads a rarely written index by itself (rule 63)."""
    index_copies: bool = True
    """So does a store without a replica, from a copy.  Needs `read_leases`."""
    lookup_prefetch: bool = True
    """A leaseholder adds to its reply the rows that a join will look up next."""
    borrowed_timestamps: bool = True
    """A locked read under READ COMMITTED uses a recent timestamp instead of a fresh one (rule 53)."""
    speculative_reads: bool = True
    """A write reads at its gateway's followers, and its commit validates the values (rule 65)."""
    follower_commits: bool = True
    """A gateway learns of such a commit from its own log (rule 66).  Needs `speculative_reads`."""
