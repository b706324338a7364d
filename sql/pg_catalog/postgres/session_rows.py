"""Rows of the tables about the session: pg_settings, pg_db_role_setting, pg_cursors and pg_prepared_statements."""

from collections.abc import Iterable

from dsdb.sql.catalog.object_ids import object_oid, role_oid
from dsdb.sql.catalog.postgres_versions import OWN_PREFIX
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Rows
from dsdb.sql.session.settings.kinds import CONSTANTS, SETTINGS, SPELLINGS
from dsdb.sql.session.settings.values import SUPERUSER_SETTINGS, Settings
from dsdb.sql.session.state.session_state import IDENTITY_SETTINGS


def setting_rows(view: CatalogView) -> Rows:
    """Yield pg_settings.  As in PostgreSQL, it lacks the session's role and the users' own settings."""
    session = view.execution.session
    of_version = {**session.settings.postgres.defaults, **session.settings.postgres.constants}
    for name, kind in sorted(SETTINGS.items()):
        if name in IDENTITY_SETTINGS or not kind.is_listed(view.postgres):
            continue
        least, most = kind.bounds if kind.type in ("integer", "real") else (None, None)
        value = session.setting(name, has_unit=False)
        first = value if name in CONSTANTS else session.defaults[name]
        if name in CONSTANTS and least is not None:
            least = most = value
        yield {
            "name": SPELLINGS.get(name, name),
            "setting": value,
            "unit": kind.unit,
            "short_desc": kind.description,
            "context": "internal" if kind.is_fixed else "superuser" if name in SUPERUSER_SETTINGS else "user",
            "vartype": kind.type,
            "source": session.sources.get(name, "default") if session.settings.get(name, first) == first else "session",
            "min_val": least,
            "max_val": most,
            "enumvals": kind.words or None,
            "boot_val": of_version.get(name, kind.default),
            "reset_val": Settings(session.defaults).default_level if name == "default_transaction_isolation" else first,
            "sourcefile": None,
            "sourceline": None,
            "pending_restart": False,
        }


def stored_setting_rows(view: CatalogView) -> Rows:
    """Yield pg_db_role_setting.  The oid 0 stands for all databases, or all roles."""
    databases, roles = view.catalog.databases(), view.catalog.roles()
    found = [(object_oid(database.database_id), 0, database.settings) for database in databases]
    for role in roles:
        found.append((0, role_oid(role.role_id), role.settings))
        found += [(object_oid(each.database_id), role_oid(role.role_id), role.settings_in(each.database_id)) for each in databases]
    for database, role_number, settings in found:
        if settings:
            row: Fields = {"setdatabase": database, "setrole": role_number, "setconfig": setting_texts(settings, view)}
            yield row


def setting_texts(settings: Iterable[tuple[str, str]], view: CatalogView) -> tuple[str, ...] | None:
    """Return stored settings as `name=value`; None if there are none."""
    shown = SPELLINGS | {name: OWN_PREFIX + name for name in view.postgres.prefixed_settings}
    return tuple([f"{shown.get(name, name)}={value}" for name, value in settings]) or None


def cursor_rows(view: CatalogView) -> Rows:
    """Yield pg_cursors."""
    for name, cursor in list(view.execution.session.cursors.by_name.items()):
        kind = {"is_holdable": cursor.is_held, "is_binary": cursor.is_binary, "is_scrollable": cursor.is_scrollable is not False}
        yield {"name": name, "statement": cursor.statement, **kind}


def prepared_statement_rows(view: CatalogView) -> Rows:
    """Yield pg_prepared_statements: those of PREPARE, and the named ones of the protocol."""
    for name, prepared in view.execution.session.prepared.items():
        origin = {"prepare_time": prepared.prepare_time, "from_sql": prepared.is_from_sql}
        yield {"name": name, "statement": prepared.statement.client_text, "parameter_types": prepared.type_oids, **origin}
