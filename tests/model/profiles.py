"""The optional parts of the protocol that a history uses.  Narrow profiles reach rare cases of one part, and `all` lets the parts meet."""

from typing import NamedTuple

from tests.model.sql_rules.actors import Actors
from tests.model.sql_rules.catalog_leases import CatalogLeases
from tests.model.sql_rules.notifications import Notifications
from tests.model.sql_rules.replicated_locks import Leases, Watches
from tests.model.sql_rules.schema_changes import Migrations
from tests.model.sql_rules.sequences import Sequences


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
    blocks: bool = False
    """Rules 33, 48 and 61."""
    storage: bool = False
    """Rules 46, 60 and 67."""
    positions: bool = False
    """Rule 58."""
    waits: bool = False
    """Rules 30, 41 and 59.  This and the next one bring their own clients."""
    exclusion: bool = False
    """Rule 56."""

    @property
    def has_followers(self) -> bool:
        return self.read_leases or self.speculation or self.storage


_SERIALIZABLE = Profile(node_commits=True, replays=True, latched_reads=True, read_leases=True, speculation=True, blocks=True)
PROFILES: dict[str, Profile | type[Actors]] = {
    "plain": Profile(),
    "nodes": Profile(node_commits=True),
    "levels": Profile(levels=True),
    "borrowed": Profile(node_commits=True, levels=True),
    "replays": Profile(replays=True),
    "latched": Profile(node_commits=True, latched_reads=True),
    "leased": Profile(latched_reads=True, read_leases=True),
    "speculative": Profile(node_commits=True, speculation=True),
    "blocks": Profile(blocks=True),
    "weak_blocks": Profile(levels=True, blocks=True),
    "storage": Profile(node_commits=True, blocks=True, storage=True),
    "positions": Profile(node_commits=True, levels=True, positions=True),
    "waits": Profile(node_commits=True, waits=True),
    "exclusion": Profile(node_commits=True, levels=True, exclusion=True),
    "serializable": _SERIALIZABLE,
    "all": _SERIALIZABLE._replace(levels=True, storage=True),
    "sequences": Sequences,
    "lock_leases": Leases,
    "watches": Watches,
    "notifications": Notifications,
    "migrations": Migrations,
    "catalogue": CatalogLeases,
}
