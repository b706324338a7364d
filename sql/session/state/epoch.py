"""A session's epoch: the time in which nothing changes that its statements were prepared for.

    change                                                            how it ends the epoch
    schema, rights, roles, policies, barriers, temporary objects        the statement gets another catalogue than the epoch has
    settings, SET ROLE, setseed(), and rollbacks of them              `SessionState.end_epoch`
    table locks at any node, statistics                               `NodeEpochs.end_all`

An ended epoch has no catalogue.  So one comparison, `epoch.catalog is catalog`, tells a run that all these are as before.

Not here: beginning the next epoch (`dsdb.sql.session.context.epochs`).
"""

from weakref import WeakSet

import msgspec

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.ports.counters import DatabaseCounts


class Epoch(msgspec.Struct, eq=False, weakref=True):
    """The facts that hold for all statements of a session until the next change."""

    catalog: Catalog | None = None
    """None once it has ended."""
    stamp: str | None = None
    """Equal for all epochs of the node in which the same plans and trees of operators are valid.  None once it has ended."""
    context: str = ""
    """The session's part of the keys in the plan cache."""
    is_guarded: bool = False
    """Whether some tables have barriers or watches, so that statements may have to wait for them."""
    counts: DatabaseCounts | None = None
    """Those of the session's database at this node.  None once it has ended."""


NO_EPOCH = Epoch()


class NodeEpochs:
    """The epochs of a node's sessions."""

    def __init__(self) -> None:
        self.current: WeakSet[Epoch] = WeakSet()
        self.number = 0
        """How often all of them have ended."""

    def end_all(self) -> None:
        """End all epochs, after a change that concerns the whole node."""
        self.number += 1
        for epoch in self.current:
            epoch.catalog = epoch.stamp = epoch.counts = None
        self.current.clear()
