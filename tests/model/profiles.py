"""The optional parts of the protocol that a history uses.  Narrow profiles reach rare cases of one part, and `all` lets the parts meet."""

from typing import NamedTuple


class Profile(NamedTuple):
    """Every history has the ordinary commits, flushes, recovery, lease moves, splits and faults of messages."""

    node_commits: bool = False
    """Rules 51 to 53."""
    levels: bool = False
    """Rules 36 to 38, and 47."""
    replays: bool = False
    """Rules 39 and 40."""
    latched_reads: bool = False
    """Rule 62."""
    read_leases: bool = False
    """Rules 34 and 63."""
    speculation: bool = False
    """Rules 65 and 66."""

    @property
    def has_followers(self) -> bool:
        return self.read_leases or self.speculation


PROFILES = {
    "plain": Profile(),
    "nodes": Profile(node_commits=True),
    "levels": Profile(levels=True),
    "borrowed": Profile(node_commits=True, levels=True),
    "replays": Profile(replays=True),
    "latched": Profile(node_commits=True, latched_reads=True),
    "leased": Profile(latched_reads=True, read_leases=True),
    "speculative": Profile(node_commits=True, speculation=True),
    "serializable": Profile(node_commits=True, replays=True, latched_reads=True, read_leases=True, speculation=True),
    "all": Profile(node_commits=True, levels=True, replays=True, latched_reads=True, read_leases=True, speculation=True),
}
