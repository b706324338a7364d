"""A migration: its two databases, and its state.

The state is a setting of the target database, so it commits together with the schema, and any machine can resume the migration.
Everything else is read from the servers: which roles, publications, slots and subscriptions exist, and how far they are.

    no state ─ load ─▶ PostgreSQL leads ─ switch ─▶ dsdb leads ─ finish ─▶ no state
                          │       ◀──── switch back ───┘
                          └─ give up ─▶ no state
"""

import contextlib
import hashlib
import re
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from dsdb.cli.migrate.relations import Relation, relations_of
from dsdb.cli.migrate.servers import DSDB_VERSION, OWN_NAME, MigrationError, Server, ServerError
from dsdb.sql.catalog.jobs.migrations import ANSWER_SETTING, STATE_SETTING, MigrationState
from dsdb.sql.catalog.postgres_versions import without_prefix
from dsdb.sql.text.names import quoted_name, quoted_text

COMPARISON_SETTING = f"{OWN_NAME}.comparison"
_LOCK_WAIT_MS = 3_000
"""Time for the session of a killed command to end."""
_LOCK_NOT_AVAILABLE = "55P03"


class State(MigrationState, frozen=True, kw_only=True):
    """What a migration remembers."""

    is_decided: bool = False
    """That switch has stored the new leader.  It still counts as undone if the old leader was opened again."""
    is_read_only: bool = False
    """Whether the source was read-only by default before the migration.  The leader keeps that."""
    skipped: tuple[str, ...] = ()
    """Regular expressions for the statements that were left out."""
    loaded_schema: str = ""
    """Digest of the statements that were loaded."""
    known_differences: tuple[str, ...] | None = None
    """Digests of the statements that only one server's dump has, although the schemas agree.  None until they are compared."""
    known_roles: tuple[str, ...] | None = None
    """Digests by which `roles` tells intended differences from changes.  None if an earlier version has begun the migration."""


def digest(text: str) -> str:
    """Return a short hash of a text."""
    return hashlib.sha256(text.encode()).hexdigest()[:12]


def database_settings(server: Server, database: str) -> dict[str, str]:
    """Return what ALTER DATABASE has set."""
    query = "SELECT unnest(setconfig) FROM pg_db_role_setting s JOIN pg_database d ON d.oid = setdatabase WHERE setrole = 0 AND datname = "
    pairs = [setting.split("=", 1) for setting in server.column(query + quoted_text(database))]
    return {without_prefix(name): value for name, value in pairs}


class Migration:
    """The move of one database."""

    def __init__(self, source: Server, target: Server, skipped: Sequence[str] = (), postgres_version: str | None = None) -> None:
        """Connect to the source.  The target database gets the source's name unless it has one.  Raises MigrationError."""
        self.source, self.target = source, target
        self.postgres_version = postgres_version
        """The version that the target database is to behave as; None: that of its cluster."""
        if "dsdb" in source.value("SELECT version()"):
            raise MigrationError("SOURCE is a database of dsdb", hint="Name PostgreSQL first, also for --switch-back.")
        self.database = target.parameters.setdefault("dbname", source.parameters["dbname"])
        """The name of the target database."""
        self.cluster = target.another("defaultdb")
        """A session at dsdb for the time in which the target database does not exist."""
        identity = source.value(
            "SELECT system_identifier || '/' || d.oid FROM pg_control_system(), pg_database d WHERE datname = current_database()"
        )
        self.state = State(name=f"{OWN_NAME}_{digest(f'{identity}/{self.database}')}", skipped=tuple(skipped))
        self.has_begun = False
        """Whether the target has the schema and the state."""

    def read_state(self) -> None:
        """Read the state from the target.  Raises MigrationError."""
        try:
            version = self.cluster.value("SELECT version()")
        except ServerError as error:
            if '"defaultdb"' in error.reason:
                error.hint = "TARGET must name a node of dsdb, not PostgreSQL, and its database defaultdb must exist."
            raise
        if "dsdb" not in version:
            raise MigrationError("TARGET is not a cluster of dsdb")
        if "password" in self.cluster.parameters:
            self.target.parameters["password"] = self.cluster.parameters["password"]
        state = self.stored(STATE_SETTING, State)
        self.has_begun = state is not None
        if state is None:
            return
        if state.name != self.state.name:
            hint = "Name the same SOURCE as before, or another TARGET."
            raise MigrationError(f"{self.target} belongs to the migration of another database", hint=hint)
        if self.postgres_version is not None and self.postgres_version != self.version_of_target():
            hint = f"Run at dsdb: ALTER DATABASE {quoted_name(self.database)} SET postgres_version = {self.postgres_version}"
            raise MigrationError(f"the migration has begun without --postgres {self.postgres_version}", hint=hint)
        self.state = msgspec.structs.replace(state, skipped=tuple(dict.fromkeys((*state.skipped, *self.state.skipped))))

    def version_of_target(self) -> str:
        """Return the version of PostgreSQL that applications see in the target database."""
        of_cluster = {row[0]: row[1] for row in self.cluster.rows("SHOW CLUSTER SETTINGS")}
        return str((of_cluster | database_settings(self.cluster, self.database)).get("postgres_version", DSDB_VERSION))

    def save(self, **changes: Any) -> None:
        """Change fields of the state, and store it."""
        state = msgspec.structs.replace(self.state, **changes)
        self.store(STATE_SETTING, state)
        self.state = state

    def store(self, setting: str, value: msgspec.Struct | None) -> None:
        """Store a value as a setting of the target database, which every role can read."""
        self.target.rows(f"ALTER DATABASE {quoted_name(self.database)} SET {setting} = {quoted_text(msgspec.json.encode(value).decode())}")

    def stored[T](self, setting: str, type_: type[T]) -> T | None:
        """Return what `store` has stored, if anything."""
        text = database_settings(self.cluster, self.database).get(setting, "null")
        return None if text == "null" else msgspec.json.decode(text, type=type_)

    def forget(self) -> None:
        """Remove the state."""
        settings = (STATE_SETTING, ANSWER_SETTING, COMPARISON_SETTING)
        self.target.rows("; ".join(f"ALTER DATABASE {quoted_name(self.database)} RESET {setting}" for setting in settings))
        self.has_begun = False

    @property
    def leader(self) -> Server:
        """The server that applications write to."""
        return self.target if self.state.dsdb_leads else self.source

    @property
    def follower(self) -> Server:
        """The other server."""
        return self.source if self.state.dsdb_leads else self.target

    def has_target_database(self) -> bool:
        """Tell whether the target database exists."""
        return bool(self.cluster.rows(f"SELECT 1 FROM pg_database WHERE datname = {quoted_text(self.database)}"))

    def is_skipped(self, text: str) -> bool:
        """Tell whether the user wants a statement to be left out."""
        return any(re.search(pattern, text) for pattern in self.state.skipped)

    def shared_relations(self) -> list[Relation]:
        """Return the leader's relations that the follower has too."""
        names = {relation.name for relation in relations_of(self.follower)}
        return [relation for relation in relations_of(self.leader) if relation.name in names]

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Keep other commands away from this migration.  The lock ends with its session.  Raises MigrationError."""
        with contextlib.closing(self.source.another()) as holder:
            try:
                holder.rows(f"SET lock_timeout = {_LOCK_WAIT_MS}; SELECT pg_advisory_lock({int(digest(self.state.name), 16)})")
            except ServerError as error:
                if error.sqlstate != _LOCK_NOT_AVAILABLE:
                    raise
                raise MigrationError("another dsdb migrate works on these databases", hint="Wait until it ends, or stop it.") from None
            yield

    def close(self) -> None:
        """End all sessions."""
        for server in (self.source, self.target, self.cluster):
            server.close()
