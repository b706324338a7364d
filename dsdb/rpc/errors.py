"""Errors of a call: before the request was sent, after it was sent, or returned by the other node."""

import re

STOPPING = "this node is stopping"
"""Why nothing is sent once the node's tasks were cancelled."""
_OTHER_NODE = re.compile(r"node (\d+) is at this address, not node \d+")
"""How a node of the same cluster refuses a connection that wants another node, in all versions."""


class RpcError(Exception):
    """Base class of all errors of a call."""


class NotSent(RpcError):
    """The request was not sent and had no effect, because there is no connection or the peer is unknown."""


class NotTrusted(NotSent):
    """The two nodes do not trust each other's certificates, or only one of them uses TLS."""


class ReplyLost(RpcError):
    """The connection broke or the deadline passed before the reply arrived.  The effect of the request is unknown."""


class CallFailed(RpcError):
    """The other node returned an error of the method's own type, in `detail`."""

    def __init__(self, detail: object) -> None:
        super().__init__(str(getattr(detail, "reason", detail)))
        self.detail = detail


class UnknownMethod(CallFailed):
    """The other node has no such method, because it runs an older version."""


class Refused(NotSent):
    """The node at this address refuses this node, or is not the node that was called.  `detail` is its reason."""

    def __init__(self, message: str, detail: str) -> None:
        super().__init__(message)
        self.detail = detail


class Declined(RpcError):
    """Raised by a handler that cannot take a request now, which is no fault.  The caller gets the message as an untyped error."""


class FrameError(RpcError):
    """Received bytes are not a valid frame, or a frame is too large.  The connection is closed."""


def node_instead(refusal: str) -> int | None:
    """Return the node that now has the address of the wanted one, if a refusal says no more than that."""
    found = _OTHER_NODE.fullmatch(refusal)
    return None if found is None else int(found[1])
