"""The state of a session that its statements use: database, user, settings, open transaction, and the last values of sequences.

Invariants:
- Only the session's own statements change it, one at a time.
"""

import difflib
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING

from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS
from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE, DatabaseDescriptor
from dsdb.sql.catalog.search_path import TEMPORARY_SCHEMA, parse_search_path
from dsdb.sql.catalog.temporary import NO_OBJECTS
from dsdb.sql.errors import InsufficientPrivilegeError, UnchangeableSettingError, UndefinedObjectError
from dsdb.sql.functions.sessions.catalog_functions import Caller
from dsdb.sql.locks.session_locks import SessionLocks
from dsdb.sql.ports.counters import IndexCounts, TableCounts
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.memory_budget import ACCOUNT, FREE_BYTES, Account, Holding, MemoryBudget
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.session.settings.constants import PATHS
from dsdb.sql.session.settings.kinds import CONSTANTS, DEFAULT_SETTINGS, OWN_SETTING, SETTINGS, SEVERITIES, Setting
from dsdb.sql.session.settings.values import RoleIds, Settings, check_within
from dsdb.sql.session.state.client_inputs import NO_INPUTS, StatementInputs
from dsdb.sql.session.state.cursors import OpenCursors
from dsdb.sql.session.state.epoch import NO_EPOCH
from dsdb.sql.session.state.journal import SessionMark
from dsdb.sql.session.state.listeners import Listener
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.trigger_queue import Constraint
from dsdb.sql.statistics.added_rows import AddedRows
from dsdb.sql.types.styles.formats import read_date_style
from dsdb.storage.datum import Datum
from dsdb.storage.timestamp import Timestamp

if TYPE_CHECKING:
    from dsdb.sql.functions.sessions.seeded_random import SeededValues

PREPARED_TIMES = 4
"""A prepared statement takes this many times the memory of its text."""
SETTING_BYTES = 200
"""Memory of a setting besides its name and its value."""
IDENTITY_SETTINGS = ("session_authorization", "role", "is_superuser")
"""Settings with the session's identity.  RESET ALL leaves them, and only `act_as` changes them."""


class TransactionSlots:
    """The executor's view of admission control (`dsdb.session.admission`).  This base class, for sessions without a client, has no limit.

    The executor takes and frees a slot itself, so a calm node makes no call.
    """

    is_limited = False

    def __init__(self) -> None:
        self.limit: float = sys.maxsize
        self.slots: set[SessionState] = set()
        """The sessions whose transactions count.  While any wait, they are at least `limit`."""
        self.waiting: Mapping[SessionState, object] = {}

    async def wait(self, session: "SessionState", text: str) -> None:
        """Wait until a statement that has found no free slot may run."""

    def pass_slot(self, session: "SessionState", *, is_streaming: bool) -> None:
        """Give the slot that a session has freed to a waiting transaction."""


class SessionState:
    """State that a session's statements share."""

    # The gateway sets these for a session that has a client.
    is_postgres_client = False
    """Whether the client speaks PostgreSQL's protocol.  SHOW gives other clients timeouts as numbers of milliseconds."""
    node_id = 0
    """Id of its gateway."""
    pid = 0
    """Process id, by which other sessions cancel this one."""
    host = ""
    """The client's address, without its port; empty if unknown."""
    ends: tuple[tuple[str, int], ...] = ()
    """IP address and port of the client, and those that it connected to; empty without a TCP connection of its own."""
    own_constants: Mapping[str, str] = {}
    """The values of CONSTANTS that depend on the node or the connection."""
    proved_identity: str | None = None
    """The method and the user of its log-in, as in `cert:ann`; None if the client has proved nothing."""
    is_of_owner = False
    """Whether the client is the process that embeds the node."""
    portal_rows_max = 0
    """Rows that the client takes first of the running query; 0 for all."""
    described: PreparedStatement | None = None
    """The description of the running statement, if the client relies on an earlier one."""
    tentative_counts: list[tuple[IndexCounts | TableCounts, str, int]] | None = None
    """The counters, fields and amounts that the running statement has added since its speculative attempt or latched run began."""
    ended_transactions = 0
    """Transactions that have ended, and statements outside one."""
    product = "dsdb"
    """For `version()`."""
    random_values: "SeededValues | None" = None
    """The next values of random(); None before setseed()."""
    preparations = 0
    """Statements that it has prepared so far."""
    has_python_state = False
    """Whether its Python functions have left something in SD or GD."""
    transaction_id: int | None = None
    """Value of txid_current() in the running statement outside a transaction block; None until it asks."""
    id_snapshot: tuple[int, str] | None = None
    """The last result of pg_current_snapshot(), after its timestamp."""

    epoch = NO_EPOCH
    """That of its last statement."""
    finish_log_in: Callable[[], Awaitable[None]] | None = None
    """Must succeed before each statement until it removes itself, if the session has opened without the present catalogue."""
    admission = TransactionSlots()
    needs_admission = False
    """Whether its present or next transaction has yet to be admitted."""
    connected_at = float("-inf")
    """When the node accepted its connection, in trio's time; forgotten at its first wait for admission."""
    admitted_at = 0.0
    """When it last left the queue for admission, in trio's time; infinite while it is there."""
    has_waited_in_vain = False
    """Whether it was refused then, or gave up."""
    _settings_bytes = 0
    """At least the size of the settings, without the values that have holdings of their own."""
    _settings_memory: Holding | None = None

    def __init__(self, *, database: str = DEFAULT_DATABASE, user: str = "root", budget: MemoryBudget | None = None) -> None:
        """budget: for the memory of the node's sessions."""
        self.memory = Account(budget or ACCOUNT.get().budget)
        """The session's memory.  `ACCOUNT` in the tasks that run its statements."""
        self.database = database
        """Name of the current database."""
        self.user = user
        """The session's user: the login user, unless SET SESSION AUTHORIZATION has named another."""
        self.login_user = user
        """The user who has logged in."""
        self.login_id: int | None = None
        """Id of that user's role; None if there is none, or it is not known yet."""
        self.memory_limits: Mapping[str, int] = {}
        """The most that the memory settings may be, in kB."""
        self.caller = Caller()
        """Lets DuckDB's functions read the catalogue for this session."""
        self.now = self.statement_began = 0
        """The values of now() and statement_timestamp() in the running statement, also for literals such as 'today' in what it stores."""
        self.reads_past = False
        """Whether the running statement reads AS OF SYSTEM TIME."""
        self.defaults = {**DEFAULT_SETTINGS, "session_authorization": user, "is_superuser": "on" if user == "root" else "off"}
        """The settings with which the session began, to which RESET returns."""
        self._default_ids = RoleIds()
        self.sources: dict[str, str] = {}
        """The source of each default other than dsdb's own, in the words of `pg_settings.source`."""
        self.settings = Settings(self.defaults)
        """Each change replaces the whole mapping, so a transaction can keep the earlier one without a copy."""
        self.transaction: OpenTransaction | None = None
        self.statement_txn: Transaction | None = None
        """Transaction of the running statement outside a transaction block, for system.transactions."""
        self.query_text: str | None = None
        """The text that the client has sent for the running statement, for current_query()."""
        self.inputs: StatementInputs = NO_INPUTS
        """Rows sent with the running statement."""
        self.next_runs: Sequence[tuple[Datum, ...]] = ()
        """Further values for the parameters of the running statement, of the same types.  It may also run for the first ones."""
        self.commits_runs_together = False
        """Whether those runs may share a transaction outside a transaction block.  The executor resets it if that has failed."""
        self.read_only = False
        """Whether new transactions are READ ONLY."""
        self.sequence_values: dict[int, int] = {}
        """Last value of nextval in this session, by sequence id."""
        self.last_sequence: int | None = None
        """Id of the sequence used last, for lastval."""
        self.open_ids: list[int] = []
        """Values of txid_current() of its transactions whose end is not noted yet."""
        self.at_end: dict[str, Callable[[], None]] = {}
        """Callbacks that free the resources of the session in other subsystems, by name."""
        self.prepared: dict[str, PreparedStatement] = {}
        """Statements of PREPARE, by name.  `take_prepared` adds them."""
        self._prepared_memory = Holding(self.memory)
        # Length of the texts that were prepared since `_prepared_memory` was last determined.
        self._new_chars = 0
        self.cursors = OpenCursors()
        """Its cursors, and the results that its client still reads."""
        self.listener = Listener()
        """Its channels, and the notifications that wait for its client."""
        self.locks = SessionLocks()
        """Its advisory locks and table locks."""
        self.temporary = NO_OBJECTS
        """Its temporary tables, views and sequences."""
        self.added_rows = AddedRows()
        """The rows that its next commit changes."""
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

    def begin_with(self, name: str, value: str, source: str) -> None:
        """Change a setting before the first statement, and make that its default.  Raises as `change_setting` does."""
        self.change_setting(name, value)
        self.defaults[name.lower()], self.sources[name.lower()] = self.settings[name.lower()], source

    def begin_as_version(self) -> None:
        """Take the defaults of its version of PostgreSQL for the settings that `begin_with` has not given."""
        if values := {name: value for name, value in self.settings.postgres.defaults.items() if name not in self.sources}:
            self.defaults |= values
            self._change(values, None, is_local=False)

    def begin_in(self, database: DatabaseDescriptor) -> None:
        """Take the settings that show the locale of the database, before the first statement."""
        names = {"lc_collate": database.lc_collate, "lc_ctype": database.lc_ctype}
        self.defaults |= names
        self._change(names, None, is_local=False)

    def begin_as(self, role: str, ids: RoleIds, *, is_superuser: bool) -> None:
        """Take a role, or "none", before the first statement, and make that the default."""
        self.act_as(self.user, role, ids, is_superuser=is_superuser)
        self.login_id, self._default_ids = ids.user, ids
        self.defaults |= {name: self.settings[name] for name in IDENTITY_SETTINGS}

    def note_commit(self) -> None:
        """Record that the running statement has committed something."""
        self.has_committed = True

    def take_prepared(self, name: str, statement: PreparedStatement) -> None:
        """Keep a prepared statement.  Raises OutOfMemoryError."""
        self._new_chars += len(statement.statement.client_text)
        if self._new_chars * PREPARED_TIMES > FREE_BYTES:
            self._prepared_memory.close()
            chars = self._new_chars + sum([len(other.statement.client_text) for other in self.prepared.values()])
            self._prepared_memory.cover_or_fail(chars * PREPARED_TIMES, "the prepared statements of the session need")
            self._new_chars = 0
        self.prepared[name] = statement
        self.preparations += 1

    def __copy__(self) -> "SessionState":
        """Each plan has a copy, and the general one takes ten times as long."""
        other = object.__new__(type(self))
        vars(other).update(vars(self))
        return other

    def forget_statement(self) -> None:
        """Let go of the running statement's rows and transaction, in a copy that a cached plan keeps for its user and settings."""
        self.inputs, self.next_runs, self.transaction, self.statement_txn = NO_INPUTS, (), None, None
        self.query_text, self.epoch = None, NO_EPOCH
        if self.settings.holdings or self._settings_bytes > FREE_BYTES:
            # No plan depends on a user's own settings, which may be large.
            self.settings = self.settings.without_own()

    def end(self) -> None:
        """Free the session's memory."""
        self.prepared.clear()
        self._prepared_memory.close()
        for holding in filter(None, [self._settings_memory, *self.settings.holdings.values()]):
            holding.close()
        self.cursors = OpenCursors()
        self.listener.close()
        self.locks.end_session = lambda _: None
        while self.at_end:
            self.at_end.popitem()[1]()

    def fail_transaction(self) -> None:
        """Mark the open transaction, if there is one, as failed."""
        if self.transaction is not None:
            self.transaction.fail()
            self.locks.keep_first(self.transaction.savepoints[-1].locks if self.transaction.savepoints else 0)
            self.locks.release_unneeded()

    @property
    def status(self) -> TransactionStatus:
        """Status of the session's transaction."""
        return TransactionStatus.NONE if self.transaction is None else self.transaction.status

    def defers(self, constraint: Constraint) -> bool:
        """Tell whether a constraint waits until COMMIT, and not only until the end of its statement."""
        modes = {} if self.transaction is None else self.transaction.constraint_modes
        return constraint.is_deferrable and modes.get(constraint.name, modes.get("", constraint.is_deferred))

    def shows(self, severity: str) -> bool:
        """Tell whether the client gets messages of a severity (client_min_messages)."""
        level = "debug1" if severity == "DEBUG" else severity.lower()
        return level == "info" or SEVERITIES.index(level) >= SEVERITIES.index(self.settings["client_min_messages"])

    @property
    def search_path(self) -> tuple[str, ...]:
        """Schemas in which names without one are looked for."""
        path = parse_search_path(self.settings["search_path"])
        return tuple([self.current_user if name == "$user" else name for name in path]) if "$user" in path else path

    @property
    def given_tables(self) -> tuple[GivenTable, ...]:
        """Tables that the client has sent with the running statement."""
        return self.inputs.tables

    def is_temporary(self, parts: Sequence[str]) -> bool:
        """Tell whether a name certainly means a temporary table, view or sequence that the session may write to."""
        transaction = self.transaction
        if transaction is not None and (transaction.is_historical or transaction.draft is not None):
            return False
        is_first = list(parts[:-1]) == [TEMPORARY_SCHEMA] or (len(parts) == 1 and TEMPORARY_SCHEMA not in self.search_path[1:])
        return is_first and self.temporary.is_private(parts[-1])

    def setting(self, name: str, *, has_unit: bool = True) -> str:
        """Return a setting as SHOW prints it, or else as it is stored.  Raises UndefinedObjectError."""
        key = name.lower()
        if key in CONSTANTS:
            value = self.own_constants.get(key, self.settings.postgres.constants.get(key, CONSTANTS[key].default))
            return CONSTANTS[key].shown(value) if has_unit else value
        if key not in self.settings:
            if key in PATHS:
                raise InsufficientPrivilegeError(f'permission denied to examine "{key}"', detail="Nodes show their paths to no role.")
            raise _unknown(name)
        if key == "transaction_read_only":
            return "on" if (self.transaction.read_only if self.transaction is not None else self.read_only) else "off"
        if key == "transaction_deferrable":
            return self.settings["default_transaction_deferrable"] if self.transaction is None else self.transaction.deferrable
        if key == "transaction_isolation" and self.transaction is not None:
            return self.transaction.shown_level(self.settings)
        if key in ("transaction_isolation", "default_transaction_isolation"):
            return self.settings.default_level
        kind = SETTINGS.get(key, OWN_SETTING)
        return kind.shown(self.settings[key]) if has_unit and (self.is_postgres_client or kind.unit != "ms") else self.settings[key]

    def shown_settings(self) -> list[tuple[str, str]]:
        """Return all settings as SHOW ALL prints them."""
        names = sorted({*self.settings, *CONSTANTS})
        return [(name, self.setting(name)) for name in names if SETTINGS.get(name, OWN_SETTING).is_listed(self.settings.postgres)]

    def change_setting(self, name: str, value: str | None, *, is_local: bool = False) -> None:
        """Change a setting; None resets it.  is_local: until the end of the transaction.

        Raises UndefinedObjectError, InvalidParameterError, UnchangeableSettingError, InsufficientPrivilegeError, OutOfMemoryError.
        """
        key, kind = name.lower(), changeable_setting(name)
        if key in IDENTITY_SETTINGS:
            raise UnchangeableSettingError(f'parameter "{key}" cannot be changed like this', hint="Use SET ROLE.")
        checked = self.defaults.get(key, "") if value is None else kind.checked(key, value)
        if key in CONSTANTS:
            return
        if key == "datestyle" and value is not None:
            checked = read_date_style(value, self.settings[key], self.defaults[key])
        if key in self.memory_limits:
            check_within(self.memory_limits, key, int(checked))
        holding = self._held_setting(key, checked)
        self._change({key: checked}, None, is_local=is_local)
        if holding is not None:
            for settings in [self.settings] if is_local or self.settings.lasting is None else [self.settings, self.settings.lasting]:
                settings.holdings = {**settings.holdings, key: holding}

    def _held_setting(self, key: str, value: str) -> Holding | None:
        """Take the memory for a new value.  Return its own holding, if it is large.  Raises OutOfMemoryError."""
        what, size, holding = "the settings of the session need", SETTING_BYTES + len(key) + len(value), None
        if len(value) > FREE_BYTES:
            holding, size = Holding(self.memory), size - len(value)
            holding.cover_or_fail(sys.getsizeof(value), what)
        self._settings_bytes += size
        self._settings_memory = self._settings_memory or Holding(self.memory)
        if self._settings_bytes > max(self._settings_memory.size, FREE_BYTES):
            # Most changes replace a value, so count again.
            sizes = [SETTING_BYTES + len(name) + len(old) * (name not in self.settings.holdings) for name, old in self.settings.items()]
            self._settings_bytes = sum(sizes) + size
            self._settings_memory.cover_or_fail(self._settings_bytes, what)
        return holding

    def act_as(self, user: str, role: str, ids: RoleIds, *, is_superuser: bool, is_local: bool = False) -> None:
        """Change the session's user and its role, or "none".  The caller has checked that it may.  is_superuser: of `current_user`."""
        self._change(dict(zip(IDENTITY_SETTINGS, (user, role, "on" if is_superuser else "off"))), ids, is_local=is_local)

    def _change(self, values: Mapping[str, str], ids: RoleIds | None, *, is_local: bool) -> None:
        changed, lasting = self.settings.with_values(values, ids), self.settings.lasting
        if is_local:
            changed.lasting = self.settings if lasting is None else lasting
        elif lasting is not None:
            changed.lasting = lasting.with_values(values, ids)
        self.restore_settings(changed)

    def reset_settings(self, *, with_identity: bool = False) -> None:
        """Return to the settings with which the session began, as RESET ALL does.  with_identity: also to its user and role."""
        names = [name for name in self.settings if with_identity or name not in IDENTITY_SETTINGS]
        self._change({name: self.defaults.get(name, "") for name in names}, self._default_ids if with_identity else None, is_local=False)

    def end_local_settings(self) -> None:
        """Undo SET LOCAL at the end of the transaction."""
        if self.settings.lasting is not None:
            self.undo_settings(self.settings.lasting)

    def undo_settings(self, earlier: Settings) -> None:
        """Undo changes at the end of their scope.  A retry must leave no names behind, so it calls `restore_settings`."""
        has_new_names = len(self.settings) > len(earlier) and earlier.postgres.keeps_setting_names
        self.restore_settings(earlier.with_names_of(self.settings) if has_new_names else earlier)

    def restore_settings(self, settings: Settings) -> None:
        """Replace all settings with an earlier mapping."""
        self.settings, self.user = settings, settings["session_authorization"]
        self.read_only = settings["default_transaction_read_only"] == "on"
        self.memory.limit(*settings.memory_bytes)
        self.end_epoch()

    def return_to(self, mark: SessionMark) -> None:
        """Return to earlier settings and values of sequences."""
        self.restore_settings(mark[0])
        self.sequence_values, self.last_sequence = dict(mark[1]), mark[2]

    def undo_attempt(self, before: SessionMark) -> None:
        """Undo what a failed attempt has done to the session, so that the next one finds it as the first did."""
        self.return_to(before)
        self.locks.undo_attempt()

    def use_database(self, name: str) -> None:
        """Go on in another database."""
        self.database = name
        self.end_epoch()

    def end_epoch(self) -> None:
        """Make the next statement check its plan, after a change of the session on which plans depend."""
        self.epoch = NO_EPOCH


statement_values: Callable[[SessionState], tuple[int, ...]] = attrgetter("statement_began", "now", "caller.number")
"""Returns the values that end the parameters of the running statement (`binder.STATEMENT_VALUES`)."""


def changeable_setting(name: str) -> Setting:
    """Return the setting of a name.  Raises UndefinedObjectError, UnchangeableSettingError."""
    kind = SETTINGS.get(name.lower(), OWN_SETTING if "." in name else None)
    if kind is None:
        raise _unknown(name)
    if kind.is_fixed:
        raise UnchangeableSettingError(f'parameter "{name.lower()}" cannot be changed')
    return kind


def is_plain_setting(name: str) -> bool:
    """Tell whether SHOW of a name gives a setting that the session knows without the catalogue."""
    return (name in SETTINGS or "." in name) and name not in IDENTITY_SETTINGS


def _unknown(name: str) -> UndefinedObjectError:
    # Applications ask for names of their own, which have a dot, in statements that run often.
    close = [] if "." in name else difflib.get_close_matches(name.lower(), [*SETTINGS, *CLUSTER_SETTINGS], 1, cutoff=0.8)
    hint = None
    if close:
        hint = f'Did you mean "{close[0]}"?' if close[0] in SETTINGS else f"Did you mean CLUSTER SETTING {close[0]}?"
    return UndefinedObjectError(f'unrecognized configuration parameter "{name}"', hint=hint)
