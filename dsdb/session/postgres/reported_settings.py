"""The settings whose values clients are told: all when they connect, and later those that change."""

from dsdb.protocol.postgres.messages import parameter_status
from dsdb.sql.session.settings.values import Settings

_REPORTED = (
    *("server_version", "server_encoding", "client_encoding", "application_name", "DateStyle", "IntervalStyle", "TimeZone"),
    *("standard_conforming_strings", "default_transaction_read_only", "integer_datetimes", "is_superuser", "in_hot_standby"),
    "session_authorization",
)


def reported_settings(settings: Settings, told: Settings | None = None) -> bytes:
    """Encode them, except for those that the client was told already."""
    changed = [name for name in _REPORTED if told is None or told[name.lower()] != settings[name.lower()]]
    return b"".join([parameter_status(name, settings[name.lower()]) for name in changed])
