"""The interface to the node's audit log."""

from typing import Protocol


class AuditSink(Protocol):
    """The node's audit log (implemented by `dsdb.audit`)."""

    is_on: bool

    def note(self, *, user: str, database: str, host: str, kind: str, what: str, outcome: str) -> None:
        """Record an event, as `AuditEvent` describes it."""
