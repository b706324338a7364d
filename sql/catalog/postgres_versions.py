"""The versions of PostgreSQL that a session can see, by its setting postgres_version, and all differences between them.

Invariants:
- Other code reads a field of a version.  It never compares the number.
- A version changes what a session sees, never what is stored.  Syntax and functions of 18 also work as 15.
"""

from collections.abc import Mapping
from typing import NamedTuple

from dsdb.sql.text.keywords import KEYWORDS_OF_15, KEYWORDS_OF_18, Keywords

OWN_PREFIX = "dsdb."
"""With it, PostgreSQL accepts a setting of dsdb in a dump."""


class PostgresVersion(NamedTuple):
    """A major version."""

    number: int
    shares_identity: bool
    """Whether a partition has the identity columns of its root, also for statements that name it."""
    has_restrict_violation: bool
    """Whether the action RESTRICT of a foreign key fails with 23001, and not with 23503."""
    names_not_null: bool
    """Whether NOT NULL is a constraint in the catalogue, which keeps its name and is inherited as a CHECK is (`not_nulls`)."""
    qualifies_all_columns: bool
    """Whether the definition of a view names the table of each column, even if it reads only one."""
    keeps_setting_names: bool
    """Whether a user's own setting is '' once it is undone, as in any PostgreSQL.  Released programs may rely on its absence."""
    constants: Mapping[str, str]
    """Values of settings that no session changes."""
    defaults: Mapping[str, str]
    """Defaults of a session that begins as this version.  The cluster, the database, the role and the client override them."""
    has_newer_catalog: bool
    """Whether the catalogue has the tables, columns, roles, collations and settings of 18."""
    default_statistics_target: int | None
    """How attstattarget and stxstattarget show the default."""
    has_maintain: bool
    """Whether GRANT ALL gives MAINTAIN, and access control lists show it for owners."""
    extension_versions: Mapping[str, str]
    """Those that differ from `Extension.version`."""
    reported_settings: tuple[str, ...]
    """The settings that clients are told, besides those of all versions."""
    prefixed_settings: tuple[str, ...]
    """The stored settings that the catalogue shows with OWN_PREFIX."""
    has_role_administrators: bool
    """Whether CREATEROLE manages only roles on which it has ADMIN OPTION, and gives that on new ones."""
    keeps_inheritance: bool
    """Whether ALTER ROLE … [NO]INHERIT leaves existing memberships as they are."""
    defers_with_role: bool
    """Whether a deferred trigger runs as the role that has queued it."""
    casts_json_null: bool
    """Whether the cast of JSON's null to a number or a boolean gives NULL, and no error."""
    names_bound_cursors: bool
    """Whether a bound cursor of PL/pgSQL has the name of its variable, and not a new one at each OPEN."""
    returning_commands: str
    """Those that have RETURNING, as an error lists them."""
    keywords: Keywords
    """Those that the catalogue, quote_ident() and format() put in quotes, and that pg_get_keywords() lists."""
    has_vertical_tab: bool
    """Whether a backslash and a v in an escape string are a vertical tab, and not the letter."""


POSTGRES_15 = PostgresVersion(
    number=15,
    shares_identity=False,
    has_restrict_violation=False,
    names_not_null=False,
    qualifies_all_columns=True,
    keeps_setting_names=False,
    constants={"server_version": "15.0", "server_version_num": "150000"},
    defaults={},
    has_newer_catalog=False,
    default_statistics_target=-1,
    has_maintain=False,
    extension_versions={},
    reported_settings=(),
    prefixed_settings=("postgres_version",),
    has_role_administrators=False,
    keeps_inheritance=False,
    defers_with_role=False,
    casts_json_null=False,
    names_bound_cursors=True,
    returning_commands="INSERT/UPDATE/DELETE",
    keywords=KEYWORDS_OF_15,
    has_vertical_tab=False,
)
POSTGRES_18 = PostgresVersion(
    number=18,
    shares_identity=True,
    has_restrict_violation=True,
    names_not_null=True,
    qualifies_all_columns=False,
    keeps_setting_names=True,
    constants={"server_version": "18.0", "server_version_num": "180000", "scram_iterations": "4096"},
    defaults={"isolation_mode": "postgres", "search_path": '"$user", public', "xmin_type": "xid"},
    has_newer_catalog=True,
    default_statistics_target=None,
    has_maintain=True,
    extension_versions={"btree_gist": "1.8", "citext": "1.8", "ltree": "1.3", "pg_stat_statements": "1.12"},
    reported_settings=("search_path", "scram_iterations"),
    prefixed_settings=("postgres_version", "isolation_mode", "xmin_type"),
    has_role_administrators=True,
    keeps_inheritance=True,
    defers_with_role=True,
    casts_json_null=True,
    names_bound_cursors=False,
    returning_commands="INSERT/UPDATE/DELETE/MERGE",
    keywords=KEYWORDS_OF_18,
    has_vertical_tab=True,
)
POSTGRES_VERSIONS = {"15": POSTGRES_15, "18": POSTGRES_18}
"""By the value of the setting.  The cluster setting stores the position."""


def without_prefix(name: str) -> str:
    """Return the name of a stored setting, for the one that the catalogue of any version shows."""
    short = name.removeprefix(OWN_PREFIX)
    return short if short in POSTGRES_18.prefixed_settings else name
