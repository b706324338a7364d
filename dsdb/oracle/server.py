"""Serves the requests of other nodes for timestamps."""

from dsdb.oracle.client import ISSUE, IssueReply, IssueRequest
from dsdb.oracle.issuer import Issuer
from dsdb.rpc import Registry

WAIT_S = 1.0
"""How long a request waits for the mark to be raised."""


def serve_timestamps(registry: Registry, issuer: Issuer) -> None:
    """Answer ISSUE with the timestamps of this node's issuer."""

    def issue_nowait(request: IssueRequest) -> IssueReply | None:
        first = issuer.issue_nowait(request.count)
        if first is None:
            return None
        return IssueReply(first, issuer.line(), () if request.known_start_ms in (None, issuer.start.oracle_ms) else issuer.starts)

    async def issue(request: IssueRequest) -> IssueReply:
        return IssueReply(await issuer.issue(request.count, timeout_s=WAIT_S), issuer.line(), issuer.starts)

    registry.serve_calls(ISSUE, issue, issue_nowait)
