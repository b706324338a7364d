"""The session as the binder sees it, and the names that it can use."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.postgres_versions import PostgresVersion
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import InvalidCatalogNameError, WrongObjectTypeError
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.text.backslash_strings import StringRules
from dsdb.sql.types.styles.formats import Formats

if TYPE_CHECKING:
    from dsdb.sql.functions.sessions.seeded_random import SeededValues


class SessionSettings(Protocol):
    """The values of a session's settings."""

    extension_schema_id: int

    def __getitem__(self, name: str, /) -> str: ...

    @property
    def formats(self) -> Formats:
        """The formats that they give to values."""

    @property
    def string_rules(self) -> StringRules:
        """How the session reads backslashes in strings."""

    @property
    def is_xmin_xid(self) -> bool:
        """Whether the system column xmin has the type xid."""

    @property
    def is_postgres_mode(self) -> bool:
        """Whether isolation levels mean what they do in PostgreSQL."""

    @property
    def postgres(self) -> PostgresVersion:
        """The version of PostgreSQL that the session sees."""


class Session(Protocol):
    """The parts of `SessionState` that decide what a statement means."""

    database: str
    user: str
    product: str
    now: int
    pid: int
    random_values: "SeededValues | None"

    @property
    def current_user(self) -> str:
        """Name of the role whose rights apply."""

    @property
    def search_path(self) -> tuple[str, ...]:
        """The schemas that resolve unqualified names."""

    @property
    def settings(self) -> SessionSettings:
        """The values of all settings."""

    @property
    def given_tables(self) -> tuple[GivenTable, ...]:
        """Tables that the client has sent with the statement."""

    def is_temporary(self, parts: Sequence[str]) -> bool:
        """Tell whether a name certainly means a temporary table, view or sequence that the session may write to."""


def current_database(catalog: Catalog, session: Session) -> DatabaseDescriptor:
    """Return the session's database.  Raises InvalidCatalogNameError if it has been dropped."""
    database = catalog.database(session.database)
    if database is None:
        raise InvalidCatalogNameError(f'database "{session.database}" does not exist')
    return database


def names_of(catalog: Catalog, session: Session) -> Names:
    """Return the names that the session can use.  Raises InvalidCatalogNameError."""
    database = current_database(catalog, session)
    names = Names(catalog, database.database_id, database.name, session.search_path)
    # A session whose role was dropped can still run RESET ROLE.
    role = catalog.role(session.current_user)
    return names if role is None or role.is_superuser else names.usable_by(Access(catalog, role.name, role))


def find_table(parts: Sequence[str], catalog: Catalog, session: Session, *, position: int | None = None) -> TableDescriptor:
    """Return the table of a dotted name, which may be a materialised view.

    Raises InvalidCatalogNameError, UndefinedTableError; FeatureNotSupportedError for another database than the session's;
    WrongObjectTypeError for a view; WrongObjectTypeError or InsufficientPrivilegeError for schema `system`, which is read-only.
    """
    table = find_table_or_view(parts, catalog, session, position=position)
    if table.is_view:
        raise WrongObjectTypeError(f'"{table.name}" is not a table', position=position)
    return table


def find_table_or_view(parts: Sequence[str], catalog: Catalog, session: Session, *, position: int | None = None) -> TableDescriptor:
    """Do the same as `find_table`, but return views too."""
    return names_of(catalog, session).changed_table(parts, position=position)
