"""The store: all replicas on one disk, the Raft loop that drives them, and the leaseholders that evaluate requests.

    serve(request) ─▶ lease ─▶ latches ─▶ evaluate ─▶ propose ─▶ Raft loop: write ▸ sync ▸ apply ─▶ reply
    receive(frame) ─────────────────────────────────▶ step ────▶     "

A folder imports only folders that are listed below it:

    store.py        the public class; start here.  `peer_inbox` dispatches the frames of other stores
    maintenance/    folding, consistency checks, repair, recovery of a lost quorum
    reports/        what the coordinator and garbage collection learn: load, candidates for splits and merges, old versions
    range_changes/  splits, merges and changes of replicas
    snapshots/      sends and receives Raft snapshots
    leases/         the ticker, and the tasks that begin, use and give up leases
    raft_loop/      writes, syncs, sends and applies for all Raft groups
    requests/       the operation for each kind of request
    transactions/   the request loop (`driver`), its waits for intents and locks, and the clean-up after commits
    evaluation/     turns a request into a reply, a command or an obstacle, without a wait
    replica/        one copy of a range: Raft core, log, lease and proposals
    load/           the size and load of one range, and their limits
    shared/         what all replicas of a store share: ports, messages, liveness, disk health
    state/          the replicated state of a range, its commands, and the state machine
    concurrency/    latches, row locks and the timestamp cache

Invariants:
- Every decision of a replica rests on state in the engine, or on state that may be lost without harm (latches, timestamp cache, promises).
- One loop, one disk thread and one frame per peer and turn serve all ranges.  No range has a task, a timer or a socket of its own.
- Time comes only from the `Clock` port and randomness only from the `Random` passed in.  No result depends on the order of a set.
"""

from dsdb.store.identity import StoreIdentity, read_identity
from dsdb.store.shared.messages import SnapshotHeader, StoreFrame, TimestampSource, Transport, TransportError
from dsdb.store.shared.snapshot_scan import SnapshotScan
from dsdb.store.store import Store
from dsdb.store.store_config import StoreConfig

__all__ = [
    "SnapshotHeader",
    "SnapshotScan",
    "Store",
    "StoreConfig",
    "StoreFrame",
    "StoreIdentity",
    "TimestampSource",
    "Transport",
    "TransportError",
    "read_identity",
]
