"""Counts events of this node's transactions, for metrics and for tests of rare events."""

from collections.abc import Iterator
from typing import ClassVar

from dsdb.sql.ports.transactions import AmbiguousCommitError, TransactionRetryError, WriteBlockedError


class TxnCounters:
    """One for each node.  Counters only rise."""

    DESCRIPTIONS: ClassVar[dict[str, str]] = {
        "one_range_commits": "Commits of one range, in one round",
        "parallel_commits": "Commits over several ranges, in one round",
        "node_commits": "Commits that one node ran in all their ranges, for one request",
        "node_commits_declined": "Such requests that had no effect, so that the gateway ran the commit",
        "node_commits_unanswered": "Such requests whose outcome the gateway had to look up",
        "two_round_commits": "Commits over several ranges that were too large for one round",
        "became_many": "Commits of one range that a split turned into commits over several",
        "bumps": "Commits that were bumped to a later timestamp",
        "refreshes": "Times that reads were refreshed up to a later timestamp",
        "restarts": "Attempts that conflicts ended, and that must run again",
        "blocked_commits": "Commits that met the lock of another transaction, and had to wait for it",
        "recovered_commits": "Own commits that another node finished first",
        "unknown_outcomes": "Commits with unknown outcomes",
        "pushes": "Pushes of transactions whose intents were in the way",
        "recoveries_committed": "Abandoned commits found to be complete",
        "recoveries_aborted": "Abandoned commits found to be incomplete",
        "finishes_failed": "Transactions whose intents or records other nodes must clean up",
        "finishes_waited": "Commits that waited for their own clean-up, because too many others were running",
        "finishes_batched": "Commits whose clean-up waited for those of others",
        "finishes_hurried": "Batches of clean-ups that ran early, because a transaction met one of their intents",
        "stale_records": "Records of dead gateways that were cleaned up here",
        "flushes": "Times that the buffer of a large transaction was flushed as intents",
        "flushed_commits": "Commits of transactions that had flushed",
        "flushes_rolled_back": "Rollbacks to savepoints that overwrote flushed writes",
        "blocks": "Columnar blocks that transactions have laid before their commits",
        "unpackings": "Always 0: transactions read and change their own blocks in place",
        "abandoned": "Large transactions aborted here because their gateways were silent",
        "fenced_queries": "Queries that needed no timestamp from the oracle",
        "fenced_queries_failed": "Queries that tried that, and then took one",
        "optimistic_commits": "Statements that read speculatively at this node, and committed with one request",
        "optimistic_attempts_failed": "Statements that read speculatively, and had to run again",
    }
    """Descriptions of the metrics, by attribute."""

    def __init__(self) -> None:
        self.one_range_commits = 0
        self.parallel_commits = 0
        self.node_commits = 0
        self.node_commits_declined = 0
        self.node_commits_unanswered = 0
        self.two_round_commits = 0
        self.became_many = 0
        self.bumps = 0
        self.refreshes = 0
        self.restarts = 0
        self.blocked_commits = 0
        self.recovered_commits = 0
        self.unknown_outcomes = 0
        self.pushes = 0
        self.recoveries_committed = 0
        self.recoveries_aborted = 0
        self.finishes_failed = 0
        self.finishes_waited = 0
        self.finishes_batched = 0
        self.finishes_hurried = 0
        self.stale_records = 0
        self.flushes = 0
        self.flushed_commits = 0
        self.flushes_rolled_back = 0
        self.blocks = 0
        self.unpackings = 0
        self.abandoned = 0
        self.fenced_queries = 0
        self.fenced_queries_failed = 0
        self.optimistic_commits = self.optimistic_attempts_failed = 0

    def note_node_commit(self, written_ranges: int) -> None:
        """Count a commit that one node has run."""
        self.node_commits += 1
        if written_ranges == 1:
            self.one_range_commits += 1
        else:
            self.parallel_commits += 1

    def note_end(self, error: Exception) -> None:
        """Count a failed commit by its error."""
        self.restarts += isinstance(error, TransactionRetryError) and not isinstance(error, WriteBlockedError)
        self.unknown_outcomes += isinstance(error, AmbiguousCommitError)

    def entries(self) -> Iterator[tuple[str, str, int]]:
        """Yield the name, description and value of each counter."""
        for name, description in self.DESCRIPTIONS.items():
            yield name, description, getattr(self, name)
