"""The values of a session's settings, with and without those of SET LOCAL, and the limits that its role puts on them.

The memory settings that are stored for a role are limits: the role may lower them, and only an administrator raises them.
"""

import contextlib
import math
from collections.abc import Mapping
from functools import cached_property
from typing import NamedTuple, TypeAlias

from dsdb.sql.catalog.postgres_versions import POSTGRES_VERSIONS, PostgresVersion
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.errors import InsufficientPrivilegeError, InvalidParameterError
from dsdb.sql.functions.formats import formats_of
from dsdb.sql.ports.transactions import Isolation
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.session.settings.kinds import SETTINGS
from dsdb.sql.text.backslash_strings import STANDARD_STRINGS, StringRules
from dsdb.sql.types.encodings import ClientEncoding, converting_encoding
from dsdb.sql.types.styles.formats import FORMAT_SETTINGS, Formats

REPLICATION_ROLE = "session_replication_role"
DATABASE_SETTINGS = frozenset({"cron.launch_active_jobs", "cron.timezone"})
"""Sessions only show these.  A superuser sets and resets them for a database."""
SUPERUSER_SETTINGS = DATABASE_SETTINGS | {REPLICATION_ROLE, "log_min_duration_statement", "log_statement"}
_NAMES = ("session_memory", "statement_memory")

RowSettings: TypeAlias = tuple[Formats, ClientEncoding | None]


class RoleIds(NamedTuple):
    """Ids of the roles that the settings `session_authorization` and `role` name; None if there is no such role, or it is not known yet."""

    user: int | None = None
    role: int | None = None


def level_of_mode(is_postgres_mode: bool) -> str:
    """Return the isolation level of a transaction for which nobody has asked for one."""
    return "read committed" if is_postgres_mode else "serializable"


class Settings(dict[str, str]):
    """Values of a session's settings, as text, by lower-case name.  They never change in place.

    lasting: the values after the transaction, without its SET LOCAL; None if they are the same; roles_version: of the catalogue in which
    its roles were last found to have these names.
    """

    lasting: "Settings | None" = None
    role_ids = RoleIds()
    roles_version: int | None = None
    extension_schema_id = 0
    """While a function of an extension runs: its schema, on whose objects the user then has all privileges.  A SET ends that."""
    holdings: Mapping[str, Holding] = {}
    """The memory of the large values, by name.  It returns when no version of the settings has the value any more."""

    def __missing__(self, name: str) -> str:
        """Return a constant that follows postgres_version.  Raises KeyError for other names."""
        return self.postgres.constants[name]

    def with_values(self, values: Mapping[str, str], role_ids: RoleIds | None) -> "Settings":
        """Return changed settings without SET LOCAL.  role_ids: None if the roles stay."""
        changed = Settings({**self, **values})
        if self.holdings:
            changed.holdings = {name: holding for name, holding in self.holdings.items() if changed[name] is self[name]}
        changed.role_ids, changed.roles_version = (self.role_ids, self.roles_version) if role_ids is None else (role_ids, None)
        return changed

    def with_roles(self, user: str, role: str, role_ids: RoleIds, version: int) -> "Settings":
        """Return the settings with the names that the same roles have in a version of the catalogue."""
        changed = self.with_values({"session_authorization": user, "role": role}, role_ids)
        changed.lasting, changed.roles_version, changed.extension_schema_id = self.lasting, version, self.extension_schema_id
        return changed

    def within_extension(self, schema_id: int) -> "Settings":
        """Return the same settings for a function of an extension."""
        changed = self.with_values({}, None)
        changed.lasting, changed.extension_schema_id = self.lasting or self, schema_id
        return changed

    def with_names_of(self, later: "Settings") -> "Settings":
        """Return the settings with '' for each one that only a later version has, also for the time after the transaction."""
        changed = self.with_values({name: "" for name in later if name not in self}, None)
        changed.lasting = self.lasting and self.lasting.with_names_of(later)
        return changed

    def without_own(self) -> "Settings":
        """Return the settings that dsdb defines, without their memory."""
        kept = Settings({name: value for name, value in self.items() if "." not in name or name in SETTINGS})
        kept.role_ids, kept.roles_version = self.role_ids, self.roles_version
        return kept

    @cached_property
    def of_plans(self) -> tuple[object, ...]:
        """The settings on which the plan of a statement depends."""
        names = ("search_path", *FORMAT_SETTINGS, "row_security", "role", REPLICATION_ROLE, STANDARD_STRINGS, "xmin_type", "allow_nan")
        return (*[self[name] for name in (*names, "wide_numerics", "postgres_version")], self.extension_schema_id)

    @cached_property
    def postgres(self) -> PostgresVersion:
        """The version of PostgreSQL that the session sees."""
        return POSTGRES_VERSIONS[self["postgres_version"]]

    @cached_property
    def string_rules(self) -> StringRules:
        """How the session reads backslashes in strings."""
        return StringRules(self[STANDARD_STRINGS] == "on", self.postgres.has_vertical_tab)

    @cached_property
    def has_plain_texts(self) -> bool:
        """Whether the parser takes the client's texts as they are, unless they contain VERTICAL_TAB."""
        return self[STANDARD_STRINGS] == "on" and self["dialect"] == "postgresql"

    @cached_property
    def is_xmin_xid(self) -> bool:
        """Whether the system column xmin has the type xid."""
        return self["xmin_type"] == "xid"

    @cached_property
    def of_trees(self) -> tuple[str, bool]:
        """Those on which the operators of a query depend: the executor, and whether indexes of vectors may approximate."""
        return self["executor"], self["enable_indexscan"] == "on"

    @cached_property
    def formats(self) -> Formats:
        """What `formats_of` returns for them."""
        return formats_of(self)

    @cached_property
    def is_postgres_mode(self) -> bool:
        """Whether isolation levels mean what they do in PostgreSQL.  Otherwise all are serializable."""
        return self["isolation_mode"] == "postgres"

    @cached_property
    def default_level(self) -> str:
        """The isolation level of new transactions."""
        return self["default_transaction_isolation"] or level_of_mode(self.is_postgres_mode)

    @cached_property
    def isolation(self) -> Isolation:
        """The isolation of a statement outside a transaction block."""
        return self.isolation_of(self.default_level)

    def isolation_of(self, level: str) -> Isolation:
        """Return what a level means in the session's mode."""
        if not self.is_postgres_mode:
            return Isolation.SERIALIZABLE
        return Isolation.READ_COMMITTED if level == "read uncommitted" else Isolation(level)

    @cached_property
    def statement_timeout_ms(self) -> int:
        """Time limit of a statement, 0 for none.  The session enforces it."""
        return int(self["statement_timeout"])

    @cached_property
    def lock_timeout_s(self) -> float | None:
        """Time limit of a wait for a lock."""
        return int(self["lock_timeout"]) / 1000 or None

    @cached_property
    def idle_timeouts_ms(self) -> tuple[int, int]:
        """Time limits between two transactions, and between two statements of one; 0 for none.  The session enforces them."""
        return int(self["idle_session_timeout"]), int(self["idle_in_transaction_session_timeout"])

    @cached_property
    def transaction_timeout_ms(self) -> int:
        """Time limit of a transaction, 0 for none.  The session enforces it."""
        return int(self["transaction_timeout"])

    @cached_property
    def limits_pauses(self) -> bool:
        """Whether some time limit may end the session between two statements."""
        return any((*self.idle_timeouts_ms, self.transaction_timeout_ms))

    @cached_property
    def logged_from_s(self) -> float:
        """The time from which a statement is written to the node's log."""
        least_ms = 0 if self["log_statement"] == "all" else int(self["log_min_duration_statement"])
        return math.inf if least_ms < 0 else least_ms / 1000

    @cached_property
    def encoding(self) -> ClientEncoding | None:
        """The encoding of the client's texts; None if they need no conversion."""
        return converting_encoding(self["client_encoding"])

    @cached_property
    def of_rows(self) -> RowSettings:
        """The settings on which the bytes of a result depend."""
        return self.formats, self.encoding

    @cached_property
    def memory_bytes(self) -> tuple[int, int]:
        """The most memory of the session, and of a statement; 0 for no limit."""
        return int(self["session_memory"]) << 10, int(self["statement_memory"]) << 10


def memory_limits(role: RoleDescriptor, database_id: int | None) -> dict[str, int]:
    """Return the limits of a role's sessions in a database, in kB by name.  database_id: None for one without settings of its own."""
    stored = dict(role.settings) | dict(() if database_id is None else role.settings_in(database_id))
    values: dict[str, int] = {}
    for name in _NAMES:
        # A stored value that is no longer valid has no effect on sessions either.
        with contextlib.suppress(InvalidParameterError):
            values[name] = int(SETTINGS[name].checked(name, stored.get(name, "0")))
    return {} if role.is_superuser else {name: value for name, value in values.items() if value}


def check_within(limits: Mapping[str, int], name: str, value: int) -> None:
    """Check a value in kB, 0 for no limit.  Raises InsufficientPrivilegeError."""
    if name in limits and not 0 < value <= limits[name]:
        raise InsufficientPrivilegeError(
            f'permission denied to raise "{name}" above {SETTINGS[name].shown(str(limits[name]))}, the limit of the role',
            hint="An administrator can change it with ALTER ROLE ... SET.",
        )


def check_not_raised(old: RoleDescriptor, new: RoleDescriptor) -> None:
    """Check that a change of a role raises none of its limits, in any database.  Raises InsufficientPrivilegeError."""
    for database_id in (None, *[each[0] for each in (*old.database_settings, *new.database_settings)]):
        limits, values = memory_limits(old, database_id), memory_limits(new, database_id)
        for name in limits:
            check_within(limits, name, values.get(name, 0))
