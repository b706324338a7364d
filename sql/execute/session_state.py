"""The state of a session that its statements use: database, user, settings, open transaction, and the last values of sequences.

Invariants:
- Only the session's own statements change it, one at a time.
"""

from collections.abc import Mapping, Sequence

import msgspec

from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE
from dsdb.sql.catalog.search_path import parse_search_path
from dsdb.sql.catalog.temporary import NO_OBJECTS
from dsdb.sql.errors import InvalidParameterError, UnchangeableSettingError, UndefinedObjectError
from dsdb.sql.execute.client_inputs import NO_INPUTS, StatementInputs
from dsdb.sql.execute.cursors.open_cursors import OpenCursors
from dsdb.sql.execute.setting_values import WITHOUT_EFFECT, Settings, checked_memory
from dsdb.sql.execute.transactions.open_transaction import OpenTransaction
from dsdb.sql.functions.catalog_functions import Caller
from dsdb.sql.memory_budget import ACCOUNT, FREE_BYTES, Account, Holding, MemoryBudget
from dsdb.sql.names import quoted_name
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports import SingleRequest, Transaction
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.transaction_status import TransactionStatus
from dsdb.sql.types.calendar import SECOND_MICROSECONDS
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.time_zone import fixed_zone, named_zone
from dsdb.storage.datum import Datum
from dsdb.storage.timestamp import Timestamp

TIMEOUT_MAX_MS = 2**31 - 1
PREPARED_TIMES = 4
"""A prepared statement takes so many times the memory of its text."""
ZONE_HOURS_END = 168
"""Time zones are less than this from UTC."""

DEFAULT_SETTINGS = {
    "application_name": "",
    "bytea_output": "hex",
    "check_function_bodies": "on",
    "check_immutability": "on",
    "client_encoding": "UTF8",
    "client_min_messages": "notice",
    "datestyle": "ISO, MDY",
    "default_table_access_method": "heap",
    "default_tablespace": "",
    "default_transaction_deferrable": "off",
    "default_transaction_isolation": "serializable",
    "default_transaction_read_only": "off",
    "escape_string_warning": "on",
    "extra_float_digits": "1",
    "idle_in_transaction_session_timeout": "0",
    "integer_datetimes": "on",
    "intervalstyle": "postgres",
    "is_superuser": "on",
    "jit": "off",
    "lc_collate": "C",
    "lc_ctype": "C.UTF-8",
    "lock_timeout": "0",
    "max_identifier_length": "63",
    "max_index_keys": "32",
    "password_encryption": "scram-sha-256",
    "role": "none",
    "row_security": "on",
    "search_path": "public",
    "server_encoding": "UTF8",
    "server_version": "15.0",
    "server_version_num": "150000",
    "session_memory": "0",
    "standard_conforming_strings": "on",
    "statement_memory": "0",
    "statement_timeout": "0",
    "synchronous_commit": "on",
    "timezone": "UTC",
    "transaction_deferrable": "off",
    "transaction_isolation": "serializable",
    "transaction_read_only": "off",
    "transaction_timeout": "0",
    "xmloption": "content",
    **WITHOUT_EFFECT,
}
SETTING_DESCRIPTIONS = {
    "application_name": "Free text: what the client calls itself.",
    "bytea_output": "How BYTEA is written as text: hex or escape.",
    "check_function_bodies": "Without effect, because there are no functions to create.",
    "check_immutability": "off: new indexes and generated columns may depend on the time zone, and are computed in UTC. For dumps.",
    "client_encoding": "Encoding of text between client and node.",
    "client_min_messages": "Least severity of messages to the client: notice, warning or error.",
    "datestyle": "How dates are written and read.",
    "default_table_access_method": "How tables are stored.",
    "default_tablespace": "Always the one of the nodes.",
    "default_transaction_deferrable": "Without effect, because reads never wait for writes.",
    "default_transaction_isolation": "Isolation of new transactions: each level is taken, all are serializable.",
    "default_transaction_read_only": "Whether new transactions are READ ONLY.",
    "escape_string_warning": "Without effect: a backslash in '…' is a backslash.",
    "extra_float_digits": "Floats are written with as many digits as reading them back needs.",
    "idle_in_transaction_session_timeout": "Milliseconds that an open transaction may wait for its next statement; 0: for ever.",
    "integer_datetimes": "Times are whole microseconds.",
    "intervalstyle": "How intervals are written.",
    "is_superuser": "Whether the user may do everything.",
    "jit": "Without effect, because queries are not compiled.",
    "lc_collate": "Order of text.",
    "lc_ctype": "Letters of text.",
    "lock_timeout": "Milliseconds that a statement may wait for a row's lock; 0: as long as the node allows.",
    "max_identifier_length": "Length of the names that tools should use.",
    "max_index_keys": "Columns of an index that tools should use.",
    "password_encryption": "How passwords of roles are stored.",
    "role": "The role whose rights the session has, by SET ROLE; none: those of its user.",
    "row_security": "off: raise an error instead of leaving out rows that a policy hides.",
    "search_path": "Schemas in which names without one are looked for.",
    "server_encoding": "Encoding of stored text.",
    "server_version": "The version of PostgreSQL whose dialect this is.",
    "server_version_num": "The same as a number.",
    "session_memory": "Memory that the session may take at its node, such as 64MB; 0: as much as is left for it.",
    "standard_conforming_strings": "A backslash in '…' is a backslash.",
    "statement_memory": "Memory that a statement may take at its node, such as 64MB; 0: as much as is left for its session.",
    "statement_timeout": "Milliseconds that a statement may take; 0: no limit.",
    "synchronous_commit": "COMMIT always waits until most replicas have stored the writes.",
    "timezone": "Time zone of TIMESTAMPTZ as text.",
    "transaction_deferrable": "Without effect, because reads never wait for writes.",
    "transaction_isolation": "Isolation of the open transaction.",
    "transaction_read_only": "Whether the open transaction is READ ONLY.",
    "transaction_timeout": "Always 0: transactions have no limit of their own.",
    "xmloption": "Without effect, because there is no type xml.",
    **dict.fromkeys(WITHOUT_EFFECT, "Without effect: dsdb has no such parameter."),
}
"""Descriptions of the settings, shown in system.settings."""

_TIMEOUTS = frozenset({"idle_in_transaction_session_timeout", "lock_timeout", "statement_timeout"})
_MEMORIES = frozenset({"session_memory", "statement_memory"})
_BOOLEAN_SETTINGS = frozenset(
    {
        *("check_function_bodies", "default_transaction_deferrable", "default_transaction_read_only", "escape_string_warning", "jit"),
        *("check_immutability", "row_security", "transaction_deferrable"),
    }
)
_FIXED = frozenset(
    {
        *("integer_datetimes", "is_superuser", "lc_collate", "lc_ctype", "max_identifier_length", "max_index_keys"),
        *("server_encoding", "server_version", "server_version_num"),
    }
)
_ANY_VALUE = frozenset({"application_name", "role", *WITHOUT_EFFECT})
"""Settings that accept any value.  Timeouts and booleans accept theirs; the others accept only spellings of their present value."""

_BOOLEANS = {**dict.fromkeys(("on", "true", "t", "yes", "y", "1"), "on"), **dict.fromkeys(("off", "false", "f", "no", "n", "0"), "off")}
_SEVERITIES = ("debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error")
_LEVELS = frozenset({"serializable", "repeatable read", "read committed", "read uncommitted"})
"""All of them run as serializable."""

_SPELLINGS = {
    "default_transaction_isolation": _LEVELS,
    "transaction_isolation": _LEVELS,
    "client_encoding": frozenset({"utf8", "utf-8", "unicode"}),
    "datestyle": frozenset({"iso", "iso, mdy"}),
    "extra_float_digits": frozenset({"2", "3"}),
    "standard_conforming_strings": frozenset({"on", "true", "1"}),
}
"""Accepted spellings of the only value of a setting."""

_UNITS_MS = {"": 1, "ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000}


class PreparedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """A statement of PREPARE.  types: of its parameters; columns: of its result, None if it is no query."""

    statement: ParsedStatement
    types: tuple[SqlType, ...]
    columns: tuple[ResultColumn, ...] | None


class SessionState:
    """State that a session's statements share."""

    def __init__(self, *, database: str = DEFAULT_DATABASE, user: str = "root", budget: MemoryBudget | None = None) -> None:
        """budget: for the memory of the node's sessions."""
        self.memory = Account(budget or ACCOUNT.get().budget)
        """The session's memory.  `ACCOUNT` in the tasks that run its statements."""
        self.database = database
        """Name of the current database."""
        self.user = user
        """Who has logged in."""
        self.host = ""
        """The client's address, without its port; empty if unknown."""
        self.product = "dsdb"
        """For `version()`."""
        self.caller = Caller()
        """Lets the engine's functions read the catalogue for this session."""
        self.now = 0
        """The value of now() in the running statement, for literals such as 'today' in what it stores."""
        self.reads_past = False
        """Whether the running statement reads AS OF SYSTEM TIME."""
        self.pid = 0
        """Process id, by which other sessions cancel this one."""
        self._defaults: Mapping[str, str] = DEFAULT_SETTINGS
        self.settings = Settings(DEFAULT_SETTINGS)
        """Each change replaces the whole mapping, so a transaction can keep the earlier one without a copy."""
        self.transaction: OpenTransaction | None = None
        self.statement_txn: Transaction | SingleRequest[object] | None = None
        """Transaction of the running statement outside a block, for system.transactions."""
        self.inputs: StatementInputs = NO_INPUTS
        """Rows sent with the running statement."""
        self.next_runs: Sequence[tuple[Datum, ...]] = ()
        """Further values for the parameters of the running statement, of the same types.  It may also run for the first ones."""
        self.commits_runs_together = False
        """Whether those runs may share a transaction outside a block.  The executor resets it if that has failed."""
        self.read_only = False
        """Whether new transactions are READ ONLY."""
        self.sequence_values: dict[int, int] = {}
        """Last value of nextval in this session, by sequence id."""
        self.last_sequence: int | None = None
        """Id of the sequence used last, for lastval."""
        self.prepared: dict[str, PreparedStatement] = {}
        """Statements of PREPARE, by name.  `take_prepared` adds them."""
        self._prepared_memory = Holding(self.memory)
        # Length of the texts that were prepared since `_prepared_memory` was last determined.
        self._new_chars = 0
        self.cursors = OpenCursors()
        """Its cursors, and the results that its client still reads."""
        self.temporary = NO_OBJECTS
        """Its temporary tables, views and sequences."""
        self.has_committed = False
        """Whether the running statement has committed something, so that cancelling it does not undo everything.

        The statement sets it, and its caller resets it.  Sequence values do not count, because they are never rolled back.
        """
        self.retry_start_ts: Timestamp | None = None
        """Start timestamp of a transaction that failed with 40001.  The next one takes it over, as it is probably its retry."""

    @property
    def current_user(self) -> str:
        """Name of the role whose rights count: that of SET ROLE, else of the user."""
        role = self.settings["role"]
        return self.user if role == "none" else role

    def use_defaults(self, defaults: Mapping[str, str]) -> None:
        """Replace PostgreSQL's defaults for some settings, and reset all settings."""
        self._defaults = {**DEFAULT_SETTINGS, **defaults}
        self.restore_settings(Settings(self._defaults))

    def note_commit(self) -> None:
        """Record that the running statement has committed something."""
        self.has_committed = True

    def take_prepared(self, name: str, statement: PreparedStatement) -> None:
        """Keep a prepared statement.  Raises OutOfMemoryError."""
        self._new_chars += len(statement.statement.text)
        if self._new_chars * PREPARED_TIMES > FREE_BYTES:
            self._prepared_memory.close()
            chars = self._new_chars + sum([len(other.statement.text) for other in self.prepared.values()])
            self._prepared_memory.cover_or_fail(chars * PREPARED_TIMES, "the prepared statements of the session need")
            self._new_chars = 0
        self.prepared[name] = statement

    def end(self) -> None:
        """Free what the session has in memory."""
        self.prepared.clear()
        self._prepared_memory.close()
        self.cursors = OpenCursors()

    def fail_transaction(self) -> None:
        """Mark the open transaction, if there is one, as failed."""
        if self.transaction is not None:
            self.transaction.fail()

    @property
    def status(self) -> TransactionStatus:
        """Status of the session's transaction."""
        return TransactionStatus.NONE if self.transaction is None else self.transaction.status

    @property
    def statement_timeout_ms(self) -> int:
        """Time limit of a statement, 0 for none.  The session enforces it."""
        return int(self.settings["statement_timeout"])

    @property
    def lock_timeout_ms(self) -> int:
        """Time limit of a wait for a lock, 0 for none."""
        return int(self.settings["lock_timeout"])

    def shows(self, severity: str) -> bool:
        """Tell whether the client gets messages of a severity (client_min_messages)."""
        return _SEVERITIES.index(severity.lower()) >= _SEVERITIES.index(self.settings["client_min_messages"])

    @property
    def search_path(self) -> tuple[str, ...]:
        """Schemas in which names without one are looked for."""
        path = parse_search_path(self.settings["search_path"])
        return tuple([self.current_user if name == "$user" else name for name in path]) if "$user" in path else path

    @property
    def idle_in_transaction_timeout_ms(self) -> int:
        """Time limit between two statements of a transaction, 0 for none.  The session enforces it."""
        return int(self.settings["idle_in_transaction_session_timeout"])

    def setting(self, name: str) -> str:
        """Return a setting as SHOW prints it.  Raises UndefinedObjectError."""
        key = name.lower()
        if key not in self.settings:
            raise _unknown(name)
        if key == "transaction_read_only" and (self.transaction.read_only if self.transaction is not None else self.read_only):
            return "on"
        return self.settings[key]

    def has_setting(self, name: str) -> bool:
        """Tell whether there is a setting of this name."""
        return name.lower() in self.settings

    def shown_settings(self) -> list[tuple[str, str]]:
        """Return all settings as SHOW ALL prints them."""
        return [(name, self.setting(name)) for name in sorted(self.settings)]

    def change_setting(self, name: str, value: str | None, *, is_local: bool = False, is_allowed: bool = False) -> None:
        """Change a setting; None resets it.

        is_local: until the end of the transaction; is_allowed: whether the user may take over this role, if it is the setting `role`.

        Raises UndefinedObjectError, InvalidParameterError, UnchangeableSettingError.
        """
        key = name.lower()
        if key not in DEFAULT_SETTINGS and "." not in key:
            raise _unknown(name)
        if key in _FIXED:
            raise UnchangeableSettingError(f'parameter "{key}" cannot be changed')
        if key == "role" and value not in (None, "none") and not is_allowed:
            raise UnchangeableSettingError('parameter "role" cannot be changed like this', hint="Use SET ROLE.")
        checked = self._defaults.get(key, "") if value is None else _checked(key, value, self.settings.get(key, ""))
        changed, lasting = Settings({**self.settings, key: checked}), self.settings.lasting
        if is_local:
            changed.lasting = self.settings if lasting is None else lasting
        elif lasting is not None:
            changed.lasting = Settings({**lasting, key: checked})
        self.restore_settings(changed)

    def reset_settings(self) -> None:
        """Reset all settings that can be changed, as RESET ALL does."""
        for name in self.settings:
            if name not in _FIXED:
                self.change_setting(name, None)

    def end_local_settings(self) -> None:
        """Undo SET LOCAL at the end of the transaction."""
        if self.settings.lasting is not None:
            self.restore_settings(self.settings.lasting)

    def restore_settings(self, settings: Settings) -> None:
        """Replace all settings with an earlier mapping."""
        self.settings = settings
        self.read_only = settings["default_transaction_read_only"] == "on"
        self.memory.limit(*settings.memory_bytes)


def _checked(key: str, value: str, current: str) -> str:
    """Return the value in its stored spelling.  Raises InvalidParameterError."""
    if key in _TIMEOUTS:
        return str(_milliseconds(key, value))
    if key in _MEMORIES:
        return checked_memory(key, value)
    if key in _ANY_VALUE or "." in key:
        return value
    if key == "search_path":
        return ", ".join(map(quoted_name, parse_search_path(value))) or '""'
    if key == "bytea_output":
        if value.lower() not in ("hex", "escape"):
            raise InvalidParameterError(f'invalid value for parameter "{key}": "{value}"', hint="Available values: hex, escape.")
        return value.lower()
    if key == "timezone":
        return _zone_name(value)
    lowered = value.lower()
    if key in _BOOLEAN_SETTINGS:
        if lowered not in _BOOLEANS:
            raise InvalidParameterError(f'parameter "{key}" requires a Boolean value')
        return _BOOLEANS[lowered]
    if key == "client_min_messages":
        if lowered not in _SEVERITIES:
            hint = f"Available values: {', '.join(_SEVERITIES)}."
            raise InvalidParameterError(f'invalid value for parameter "{key}": "{value}"', hint=hint)
        return lowered
    if lowered != DEFAULT_SETTINGS[key].lower() and lowered not in _SPELLINGS.get(key, ()):
        raise InvalidParameterError(
            f'invalid value for parameter "{key}": "{value}"', hint=f'The only value of "{key}" is "{DEFAULT_SETTINGS[key]}".'
        )
    return current


def _zone_name(value: str) -> str:
    """Return the name of the time zone that SET TIME ZONE takes: hours east of Greenwich, or a name."""
    try:
        hours = float(value)
    except ValueError:
        found = named_zone(value)
    else:
        if not abs(hours) < ZONE_HOURS_END:
            detail = "UTC timezone offset is out of range."
            raise InvalidParameterError(f'invalid value for parameter "timezone": "{value}"', detail=detail)
        found = fixed_zone(round(hours * 3600) * SECOND_MICROSECONDS)
    if found is None:
        raise InvalidParameterError(f'invalid value for parameter "timezone": "{value}"')
    return found.name


def _unknown(name: str) -> UndefinedObjectError:
    return UndefinedObjectError(f'unrecognized configuration parameter "{name}"')


def _milliseconds(name: str, text: str) -> int:
    digits = text.strip().rstrip("abcdefghijklmnopqrstuvwxyz ").strip()
    unit = text.strip()[len(digits) :].strip()
    if not digits.isascii() or not digits.isdigit() or unit not in _UNITS_MS:
        raise InvalidParameterError(
            f'invalid value for parameter "{name}": "{text}"', hint="Give milliseconds, or a number with ms, s, min or h."
        )
    milliseconds = int(digits) * _UNITS_MS[unit]
    if milliseconds > TIMEOUT_MAX_MS:
        raise InvalidParameterError(f'{milliseconds} ms is outside the valid range for parameter "{name}" (0 .. {TIMEOUT_MAX_MS} ms)')
    return milliseconds
