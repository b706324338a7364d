"""What other parts of a node may ask a store about its replicas.  Nothing here waits, or changes a replica."""

from bisect import bisect_right
from collections.abc import Iterator

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.lock_table import LockEntry
from dsdb.store.context import StoreContext
from dsdb.store.load.replica_reports import ReplicaStatus, status_of
from dsdb.store.replica.leaseholder import list_locks
from dsdb.store.replica.replica import Replica


class ReplicaViews:
    """A base of `Store`."""

    _context: StoreContext
    _replicas: dict[RangeId, Replica]
    _by_start: list[tuple[bytes, RangeId]] | None

    def holds_lease(self, range_id: RangeId) -> bool:
        """Return whether this store may serve a range at this moment."""
        replica = self._replicas.get(range_id)
        return replica is not None and replica.holds_lease(self._context.clock.now())

    def lease_term(self, range_id: RangeId) -> int | None:
        """Return the term of the lease that this store holds now, or None."""
        replica = self._replicas.get(range_id)
        return replica.lease_term if replica is not None and replica.holds_lease(self._context.clock.now()) else None

    def resolved_ts(self, range_id: RangeId) -> Timestamp:
        """Return the timestamp up to which the replica here is final (rule 23): it never falls.  MIN_TIMESTAMP without a replica."""
        replica = self._replicas.get(range_id)
        return MIN_TIMESTAMP if replica is None else replica.resolved_ts()

    def reads_past(self, range_id: RangeId, ts: Timestamp) -> bool:
        """Return whether the replica here can answer reads of the past at `ts`, with or without the lease."""
        replica = self._replicas.get(range_id)
        return replica is not None and replica.reads_past(ts)

    def leaseholder_hint(self, range_id: RangeId) -> StoreId | None:
        """Return the store that probably serves a range, if a replica here knows it."""
        replica = self._replicas.get(range_id)
        return None if replica is None else replica.leader_store

    def descriptor(self, range_id: RangeId) -> RangeDescriptor | None:
        """Return the applied descriptor of a replica here."""
        replica = self._replicas.get(range_id)
        return None if replica is None else replica.descriptor

    def descriptors(self) -> list[RangeDescriptor]:
        """Return the applied descriptors of all replicas here, by range id.  May be called from another thread."""
        return [replica.descriptor for _, replica in sorted(self._replicas.items())]

    def descriptors_from(self, key: bytes) -> Iterator[RangeDescriptor]:
        """Yield the applied descriptors of the replicas here that end after a key, by start key."""
        if self._by_start is None:
            self._by_start = sorted((replica.descriptor.start_key, range_id) for range_id, replica in self._replicas.items())
        first = bisect_right(self._by_start, key, key=lambda entry: entry[0]) - 1
        for _, range_id in map(self._by_start.__getitem__, range(max(first, 0), len(self._by_start))):
            if (descriptor := self.descriptor(range_id)) is not None and descriptor.end_key > key:
                yield descriptor

    def live_leaseholder_hint(self, range_id: RangeId) -> StoreId | None:
        """Return the store that probably serves a range; None also if it has been silent for as long as a promise lasts."""
        store_id = self.leaseholder_hint(range_id)
        is_live = store_id == self._context.store_id or (store_id is not None and self._context.liveness.promises(store_id))
        return store_id if is_live else None

    def locks(self) -> list[tuple[RangeId, LockEntry]]:
        """Return the row locks held at this store's leaseholders, by range and key.  Times are those of the store's clock."""
        return list_locks(list(self._replicas.values()))

    def range_status(self, range_id: RangeId) -> ReplicaStatus | None:
        """Return the state of a replica here."""
        return None if (replica := self._replicas.get(range_id)) is None else status_of(replica, self._context.clock.now())
