"""LISTEN, UNLISTEN, NOTIFY and their functions.  They only leave a command in the transaction, which takes effect at its `commit`."""

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.parse.session.notifications import ChannelStatement
from dsdb.sql.ports.notifications import CHANNEL_BYTES_MAX, PAYLOAD_BYTES_MAX, Channel, ListenChange, Notification
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.listeners import QUEUE_BYTES_MAX
from dsdb.sql.session.state.result import Notice, Result

_NAME_TOO_LONG = "42622"


class ChannelPlan:
    """LISTEN, UNLISTEN or NOTIFY."""

    is_writing = is_reading = False

    def __init__(self, statement: ChannelStatement) -> None:
        self._verb, self._payload, name = statement.verb, statement.payload, statement.channel
        self._name = name and name.encode()[:CHANNEL_BYTES_MAX].decode(errors="ignore")
        truncated = Notice(f'identifier "{name}" will be truncated to "{self._name}"', _NAME_TOO_LONG, "NOTICE")
        self._notices = () if self._name == name else (truncated,)

    async def run(self, execution: Execution) -> Result:
        """Leave the command in the transaction."""
        if self._verb == "NOTIFY":
            await notify(execution, self._name, self._payload)
        else:
            if self._verb == "LISTEN":
                _check_may_listen(execution)
            channel = None if self._name is None else _channel(execution, self._name)
            execution.txn.defer(ListenChange(channel, is_listening=self._verb == "LISTEN"))
        return Result(self._verb, notices=self._notices)


async def notify(execution: Execution, name: str | None, payload: str | None) -> str:
    """Run pg_notify."""
    execution.txn.defer(notification_of(execution, name, payload))
    return ""


def notification_of(execution: Execution, name: str | None, payload: str | None) -> Notification:
    """Check the arguments of pg_notify.  Raises InvalidParameterError."""
    if not name:
        raise InvalidParameterError("channel name cannot be empty")
    if len(name.encode()) > CHANNEL_BYTES_MAX:
        raise InvalidParameterError("channel name too long", detail=f"A name has at most {CHANNEL_BYTES_MAX} bytes.")
    if payload and len(payload.encode()) > PAYLOAD_BYTES_MAX:
        raise InvalidParameterError(
            "payload string too long",
            detail=f"A payload has at most {PAYLOAD_BYTES_MAX} bytes.",
            hint="Put the data into a table, and send the key of its row.",
        )
    return Notification(_channel(execution, name), payload or "", execution.session.pid)


def queue_usage(execution: Execution) -> float:
    """Run pg_notification_queue_usage: of this node's limits for sending and for receiving, the one that is nearer counts."""
    services = execution.services
    return max(services.sent_notifications_share(), services.listeners.queued_bytes / QUEUE_BYTES_MAX)


def _check_may_listen(execution: Execution) -> None:
    if execution.session.listener.disconnect is None:
        raise FeatureNotSupportedError(
            "LISTEN is not supported for this client, which cannot receive notifications",
            hint="Use the newest version of dsdb's driver, or a client for PostgreSQL.",
        )


def _channel(execution: Execution, name: str) -> Channel:
    return Channel(current_database(execution.catalog, execution.session).database_id, name)
