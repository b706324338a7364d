"""Keeps the SET statements of a session, so that the driver can run them again after a reconnect."""

from typing import Any

from dsdb.driver.outcomes import encode_execute, error_of_message
from dsdb.driver.statement_text import is_setting
from dsdb.driver.wire import Wire
from dsdb.protocol.messages import ErrorMessage, Execute

SETTINGS_MAX = 100


class KeptSettings:
    """SET statements by their text, with the types and values of their parameters."""

    def __init__(self) -> None:
        self.committed: dict[str, tuple[bytes, list[Any]]] = {}
        self.uncommitted: dict[str, tuple[bytes, list[Any]]] = {}
        """Those of the open transaction, which a rollback undoes."""

    def keep(self, sql: str, types: bytes, values: list[Any], *, in_transaction: bool) -> None:
        """Keep a statement that has run, if it is a single SET, RESET or DISCARD."""
        kept = self.uncommitted if in_transaction else self.committed
        if is_setting(sql) and len(kept) < SETTINGS_MAX:
            kept.pop(sql, None)
            kept[sql] = (types, values)

    def note_end(self, tag: str, *, in_transaction: bool) -> None:
        """Keep or drop the settings of a transaction, depending on the tag of its last statement."""
        if tag == "COMMIT":
            self.committed.update(self.uncommitted)
        if not in_transaction:
            self.uncommitted.clear()

    def restore(self, wire: Wire) -> None:
        """Run the committed statements in a new session.  Raises DatabaseError, WireClosedError."""
        for sql, (types, values) in self.committed.items():
            wire.send(encode_execute(wire, Execute(stream=wire.side.open_stream(), sql=sql, types=types, values=values)))
            message = wire.receive()
            if type(message) is ErrorMessage:
                raise error_of_message(message)
