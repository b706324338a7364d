"""Keeps the SET statements of a session, so that the driver can run them again after a reconnect."""

from typing import Any

from dsdb.driver.outcomes import encode_execute, error_of_message
from dsdb.driver.statement_text import is_setting
from dsdb.driver.wire import Wire, WireClosedError
from dsdb.errors import OperationalError
from dsdb.protocol.messages import ErrorMessage, Execute, ServerMessage
from dsdb.sql.ports.transaction_status import TransactionStatus

SETTINGS_MAX = 100
FAIL_TRANSACTION = 'ROLLBACK TO SAVEPOINT "of a lost transaction"'
"""No savepoint has this name, so the statement fails its transaction."""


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

    def restore(self, wire: Wire, *, has_lost_transaction: bool) -> None:
        """Run the committed statements in a new session, or else close it.  Raises DatabaseError.

        has_lost_transaction: the session must then refuse what the program still sends for that transaction.
        """
        try:
            for sql, (types, values) in self.committed.items():
                if type(message := _run(wire, sql, types, values)) is ErrorMessage:
                    raise error_of_message(message)
            for sql in ("BEGIN", FAIL_TRANSACTION) if has_lost_transaction else ():
                _run(wire, sql, b"", [])
        except BaseException as error:
            # No statement may run without the settings.  The next one connects again.
            wire.close()
            wire.transaction = TransactionStatus.NONE
            if isinstance(error, WireClosedError):
                raise OperationalError(f"the new connection broke too: {error}", sqlstate="08006", hint="Try again.") from None
            raise


def _run(wire: Wire, sql: str, types: bytes, values: list[Any]) -> ServerMessage:
    wire.send(encode_execute(wire, Execute(stream=wire.side.open_stream(), sql=sql, types=types, values=values)))
    return wire.receive()
