"""Checks the guesses of an optimistic attempt in one range, at its commit timestamp (rule 65).  Each function runs without a wait.

Invariants:
- The check is an ordinary read (rules 3 and 4).  It compares values, so it does not matter where the gateway had them from.
"""

from collections.abc import Container

from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import Guessed, digest_of, guessed_scan
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.storage.wanted_columns import NO_LARGE_VALUES
from dsdb.store.evaluation.evaluate import REPLY_BYTES_MAX, LockConflict, read_keys, scan_span
from dsdb.store.evaluation.locked_reads import read_newest
from dsdb.store.replica.replica import Replica


def check_locks(replica: Replica, guessed: Guessed, written: Container[bytes], attempt: AttemptId, ts: Timestamp) -> None:
    """Check that the attempt would get its locks without a wait.  Raises Blocked, IntentConflict, KvError."""
    for key, mode in guessed.locks:
        if not replica.locks.is_free_for(attempt, (key,), mode):
            raise LockConflict(key)
        if key not in written:
            # The intents of a large transaction stand for its locks.
            replica.require_keys(key, key)
            read_newest(replica, (key,), ts, attempt, mode is LockMode.KEY_SHARE, at_ts=False)


def check_rows(replica: Replica, guessed: Guessed, attempt: AttemptId, ts: Timestamp) -> None:
    """Read the guessed keys and spans.  Raises Blocked, IntentConflict, KvError: Conflict if a guess is wrong."""
    if keys := guessed.keys:
        replica.require_keys(keys[0], keys[-1])
        if digest_of(read_keys(replica, keys, ts, attempt, None)) != guessed.digest:
            raise KvError(Conflict(keys[0], ts))
    for scan in guessed.scans:
        replica.require_span(scan.span)
        view = View(ts, attempt, replica.passable, replica.committed)
        reply, _ = scan_span(replica, scan.span, attempt, view, scan.rows + 1, REPLY_BYTES_MAX, False, scan.only_keys, NO_LARGE_VALUES)
        if reply.resume is not None or guessed_scan(scan.span, list(zip(reply.keys, reply.values)), scan.only_keys) != scan:
            raise KvError(Conflict(scan.span.start, ts))
