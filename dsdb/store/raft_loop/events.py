"""What the Raft loop reports to its store."""

from collections.abc import Callable

from dsdb.raft.messages import InstallSnapshot
from dsdb.raft.ready import Ready, RoleChange
from dsdb.storage.engine.port import WriteBatch
from dsdb.store.replica.commands import ChecksumCommand, MergeCommand, SplitCommand
from dsdb.store.replica.replica import Replica


class LoopEvents:
    """Events that the loop reports to the store.  They are called between writes, when the store's state is consistent."""

    def on_split(self, replica: Replica, batch: WriteBatch, command: SplitCommand) -> Callable[[], None]:
        """Put the right side of a split into the batch.  Return what to do after it is written."""
        raise NotImplementedError

    def on_merge(self, replica: Replica, batch: WriteBatch, command: MergeCommand) -> list[Callable[[], None]] | None:
        """Put the deletion of merged replicas into the batch.  Return what to do after it is written; None if this replica must go too."""
        raise NotImplementedError

    def on_merge_step(self, replica: Replica, term: int) -> None:
        """Handle that a range was merged, frozen or unfrozen by an entry of a term."""
        raise NotImplementedError

    def on_removed(self, replica: Replica, batch: WriteBatch) -> Callable[[], None]:
        """Put the deletion of a removed replica into the batch.  Return what to do after it is written."""
        raise NotImplementedError

    def on_snapshot_switched(self, replica: Replica, batch: WriteBatch, ready: Ready) -> Callable[[], None]:
        """Put the switch to a received Raft snapshot into the batch.  Return what to do after it is written."""
        raise NotImplementedError

    def on_snapshot_wanted(self, replica: Replica, message: InstallSnapshot) -> None:
        """Start to send a Raft snapshot."""
        raise NotImplementedError

    def on_role(self, replica: Replica, change: RoleChange) -> None:
        """Handle a new role, term or leader."""
        raise NotImplementedError

    def on_lease_started(self, replica: Replica, term: int) -> None:
        """Handle that the first entry of our own term is applied."""
        raise NotImplementedError

    def on_descriptor(self, replica: Replica) -> None:
        """Handle a new applied descriptor."""
        raise NotImplementedError

    def on_checksum(self, replica: Replica, command: ChecksumCommand) -> None:
        """Compute a replica's checksum from the engine's current state."""
        raise NotImplementedError
