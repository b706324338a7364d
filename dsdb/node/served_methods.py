"""The methods that a node serves to other nodes, and the part that serves each."""

from functools import partial
from typing import Any

from dsdb.coordinator.store_reports import REPORT
from dsdb.flow import FETCH, FRAGMENT, LEADERS, RELEASE, RUN_TASK, RUNNING_QUERIES, SURVEY
from dsdb.jobs.table_growth import TABLE_LOADED
from dsdb.kv.ids import NodeId
from dsdb.node.activity import ACTIVITY, CANCEL
from dsdb.node.cluster.administration import NODES, SET_NODE_STATE
from dsdb.node.cluster.founding import INIT, serve_init_as_member
from dsdb.node.cluster.joining import CATALOG_RENEW, JOIN, MEET, serve_catalog_renew
from dsdb.node.cluster.machine_reports import HEALTH, METRICS, serve_health, serve_metrics
from dsdb.node.cluster.range_checks import CHECK_RANGE, COPIES
from dsdb.node.cluster.range_descriptions import LED_RANGES
from dsdb.node.cluster.read_settings import READ_SETTINGS
from dsdb.node.cluster.recovery import RECOVER, RECOVERY_STATE
from dsdb.node.cluster.steering import RANGE_NOTES, SCATTER, UNDERWAY
from dsdb.node.foreground import FOREGROUND
from dsdb.node.node_locks import BUSY_TABLES, LOCKS_GRANTED, SESSION_LOCKS, serve_busy_tables, serve_session_locks
from dsdb.node.parts import NodeParts
from dsdb.node.sequences import SEQUENCE
from dsdb.node.store_ports import FRAME, SNAPSHOT, SnapshotInstalled
from dsdb.oracle import ISSUE, Issuer, IssueReply, IssueRequest
from dsdb.ranges import CHANGES_CALL, KV_CALL
from dsdb.rpc import Declined, Registry
from dsdb.store.requests.read_ahead import ReadAheadServer
from dsdb.store.shared.messages import SnapshotHeader, StoreFrame, TransportError
from dsdb.store.store import Store
from dsdb.txn.cleanup.after_commit import HURRY
from dsdb.txn.locking.deadlocks import WAITS
from dsdb.txn.notifications.sending import ANNOUNCE

ISSUE_WAIT_S = 1.0
"""How long a request for timestamps waits for the oracle to raise its high-water mark."""


def serve_methods(parts: NodeParts) -> None:
    """Register the handlers of all methods with the node's RPC server."""
    registry = parts.rpc.registry
    parts.peers.offer_relay(registry)
    parts.peers.share_sends(parts.rpc)
    reading_ahead = ReadAheadServer(parts.store, parts.store.local_reads)
    registry.serve_calls(KV_CALL, reading_ahead.serve, reading_ahead.try_start)
    registry.serve_calls(CHANGES_CALL, parts.store.serve)
    registry.serve_calls(WAITS, parts.deadlocks.serve, parts.deadlocks.try_serve)
    registry.serve_oneway(FOREGROUND, parts.tasks.traffic.hear)
    registry.serve_oneway(HURRY, parts.cleaner.serve_hurry)
    registry.serve_oneway(ANNOUNCE, lambda _, commit: parts.hear_announcement(commit))
    registry.serve_oneway(LOCKS_GRANTED, lambda _, targets: parts.services.locks.look_at(targets))
    registry.serve_calls(SESSION_LOCKS, partial(serve_session_locks, parts.services))
    registry.serve_calls(BUSY_TABLES, partial(serve_busy_tables, parts.services))
    _serve_timestamps(registry, parts.issuer)
    registry.serve_calls(SEQUENCE, parts.sequences.serve, parts.sequences.serve_nowait)
    registry.serve_downloads(FRAGMENT, parts.fragments.serve)
    registry.serve_downloads(RUN_TASK, parts.stage_tasks.serve)
    registry.serve_downloads(FETCH, parts.kept_rows.serve)
    registry.serve_oneway(RELEASE, lambda _, request: parts.kept_rows.release(request))
    registry.serve_calls(RUNNING_QUERIES, parts.graphs.running)
    registry.serve_downloads(SURVEY, parts.statistics.surveys.serve)
    registry.serve_oneway(TABLE_LOADED, lambda _, size: parts.statistics.growth.hear(size))
    registry.serve_calls(LEADERS, parts.leaders.serve)
    registry.serve_calls(INIT, serve_init_as_member)
    registry.serve_calls(JOIN, parts.membership.serve_join)
    registry.serve_calls(MEET, parts.membership.serve_meet)
    registry.serve_calls(CATALOG_RENEW, partial(serve_catalog_renew, parts.leases))
    registry.serve_calls(ACTIVITY, parts.activity.serve)
    registry.serve_calls(CANCEL, parts.activity.serve_cancel)
    registry.serve_calls(COPIES, parts.range_checks.serve_copies)
    registry.serve_calls(CHECK_RANGE, parts.range_checks.serve_check)
    registry.serve_calls(LED_RANGES, parts.descriptions.serve)
    registry.serve_calls(METRICS, partial(serve_metrics, parts))
    registry.serve_calls(HEALTH, partial(serve_health, parts))
    registry.serve_calls(REPORT, parts.reporting.serve)
    registry.serve_calls(UNDERWAY, parts.steering.serve_underway)
    registry.serve_calls(RANGE_NOTES, parts.steering.serve_range_notes)
    registry.serve_calls(SCATTER, parts.steering.serve_scatter)
    registry.serve_calls(READ_SETTINGS, parts.cluster_settings.serve_changed)
    registry.serve_calls(NODES, parts.administration.serve_nodes)
    registry.serve_calls(SET_NODE_STATE, parts.administration.serve_set_node_state)
    registry.serve_calls(RECOVERY_STATE, parts.recovery.serve_state)
    registry.serve_calls(RECOVER, parts.recovery.serve_recover)
    registry.serve_oneway(FRAME, partial(_receive_frame, parts))
    registry.serve_uploads(SNAPSHOT, partial(_receive_snapshot, parts.store))


def _receive_frame(parts: NodeParts, sender: NodeId, frame: StoreFrame) -> None:
    # Only at rest.  Beside statements, a connection that alone is broken must be found soon.
    if frame.grant is not None and frame.grant.grace_s:
        parts.peers.spare_ping(sender)
    parts.store.receive(frame)


async def _receive_snapshot(store: Store, header: SnapshotHeader, chunks: Any) -> SnapshotInstalled:
    try:
        await store.receive_snapshot(header, chunks)
    except TransportError as error:
        raise Declined(str(error)) from error
    return SnapshotInstalled()


def _serve_timestamps(registry: Registry, issuer: Issuer) -> None:
    """Answer ISSUE with the timestamps of this node's issuer."""

    def issue_nowait(request: IssueRequest) -> IssueReply | None:
        first = issuer.issue_nowait(request.count)
        if first is None:
            return None
        return IssueReply(first, issuer.line(), () if request.known_start_ms in (None, issuer.start.oracle_ms) else issuer.starts)

    async def issue(request: IssueRequest) -> IssueReply:
        return IssueReply(await issuer.issue(request.count, timeout_s=ISSUE_WAIT_S), issuer.line(), issuer.starts)

    registry.serve_calls(ISSUE, issue, issue_nowait)
