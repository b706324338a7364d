"""Writes the statements for what pg_dump's schema lacks: roles, tablespaces, and the database with its locale, rights and settings."""

from collections.abc import Collection, Iterator
from typing import Any

from dsdb.cli.migrate.servers import Server
from dsdb.sql.text.names import name_parts, quoted_name, quoted_text
from dsdb.sql.text.scanner import find_unquoted

READ_ONLY = "default_transaction_read_only"
_SERVER_SETTINGS = (
    *("TimeZone", "DateStyle", "IntervalStyle", "bytea_output", "default_text_search_config", "search_path"),
    *("default_transaction_isolation", "statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"),
    *("idle_session_timeout", "transaction_timeout"),
)
"""Settings of the source's configuration files that change what applications see.  They become settings of the database."""
_LISTS_OF_NAMES = ("search_path", "temp_tablespaces", "session_preload_libraries", "local_preload_libraries")
ATTRIBUTES = {
    "rolsuper": "SUPERUSER",
    "rolcreaterole": "CREATEROLE",
    "rolcreatedb": "CREATEDB",
    "rolcanlogin": "LOGIN",
    "rolreplication": "REPLICATION",
    "rolbypassrls": "BYPASSRLS",
}
_THIS_DATABASE = "(SELECT oid FROM pg_database WHERE datname = current_database())"


def role_names(server: Server) -> list[str]:
    """Return the roles of a server, without the predefined ones."""
    return sorted(server.column("SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_'"))


def password_hashes(source: Server) -> dict[str, str] | None:
    """Return the hashes of the roles that have a password; None if the user may not read them."""
    if not source.value("SELECT has_table_privilege('pg_authid', 'SELECT')"):
        return None
    return dict(source.rows("SELECT rolname, rolpassword FROM pg_authid WHERE rolpassword IS NOT NULL"))


def is_scram(password_hash: str) -> bool:
    """Tell whether dsdb can check passwords by a hash."""
    return password_hash.startswith("SCRAM-SHA-256$")


def role_statements(source: Server, existing: Collection[str]) -> Iterator[str]:
    """Yield the statements that create the source's roles.  The existing ones stay as they are, but may join the new ones."""
    hashes = password_hashes(source) or {}
    query = "SELECT to_jsonb(r), shobj_description(oid, 'pg_authid') FROM pg_roles r WHERE rolname !~ '^pg_' ORDER BY rolname"
    new = {role["rolname"]: (role, comment) for role, comment in source.rows(query) if role["rolname"] not in existing}
    for name, (role, comment) in new.items():
        yield f"CREATE ROLE {quoted_name(name)} {' '.join(_role_options(role, hashes.get(name, '')))}"
        if comment is not None:
            yield f"COMMENT ON ROLE {quoted_name(name)} IS {quoted_text(comment)}"
        for setting in role["rolconfig"] or ():
            yield f"ALTER ROLE {quoted_name(name)} {set_clause(setting)}"
    for (group, member), (options, gives_rights) in memberships(source).items():
        if gives_rights and (group in new or member in new):
            yield f"GRANT {quoted_name(group)} TO {quoted_name(member)}{' WITH ' if options else ''}{', '.join(options)}"


def memberships(server: Server) -> dict[tuple[str, str], tuple[tuple[str, ...], bool]]:
    """Return the options of GRANT for each group and member, whoever has granted them, and whether the member gets any rights.

    PostgreSQL 16 and later make the creator of a role its member without any of its rights, only to administer it.
    """
    grants: dict[tuple[str, str, bool], list[dict[str, Any]]] = {}
    for group, member, inherits, grant in server.rows("""
        SELECT pg_get_userbyid(m.roleid), r.rolname, r.rolinherit, to_jsonb(m)
        FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.member ORDER BY 1, 2"""):
        grants.setdefault((group, member, inherits), []).append({"inherit_option": inherits, "set_option": True} | grant)
    found = {}
    for (group, member, inherits), granted in grants.items():
        is_admin, is_inherited, may_set = (any(grant[f"{name}_option"] for grant in granted) for name in ("admin", "inherit", "set"))
        if is_admin or is_inherited or may_set:
            options = {"ADMIN OPTION": is_admin, f"INHERIT {is_inherited}".upper(): is_inherited != inherits, "SET FALSE": not may_set}
            found[group, member] = tuple([option for option, is_given in options.items() if is_given]), is_inherited or may_set
    return found


def _role_options(role: dict[str, Any], password_hash: str) -> Iterator[str]:
    yield "INHERIT" if role["rolinherit"] else "NOINHERIT"
    yield from (word for column, word in ATTRIBUTES.items() if role[column] and not (word == "REPLICATION" and role["rolsuper"]))
    if role["rolconnlimit"] >= 0:
        yield f"CONNECTION LIMIT {role['rolconnlimit']}"
    if role["rolvaliduntil"] is not None:
        yield f"VALID UNTIL {quoted_text(role['rolvaliduntil'])}"
    if is_scram(password_hash):
        yield f"PASSWORD {quoted_text(password_hash)}"


def tablespace_statements(source: Server, cluster: Server) -> Iterator[str]:
    """Yield the statements that create the source's tablespaces, except for those that the cluster has."""
    existing = cluster.column("SELECT spcname FROM pg_tablespace")
    for oid, name, owner, location, options, comment in source.rows("""
        SELECT oid, spcname, pg_get_userbyid(spcowner), pg_tablespace_location(oid), spcoptions, shobj_description(oid, 'pg_tablespace')
        FROM pg_tablespace WHERE spcname !~ '^pg_' ORDER BY spcname"""):
        if name in existing:
            continue
        named, folder = f"TABLESPACE {quoted_name(name)}", quoted_text("" if location.startswith("pg_tblspc") else location)
        yield f"CREATE {named} OWNER {quoted_name(owner)} LOCATION {folder}" + (f" WITH ({', '.join(options)})" if options else "")
        if comment is not None:
            yield f"COMMENT ON {named} IS {quoted_text(comment)}"
        for role, is_grantable in source.rows(f"""
            SELECT r.rolname, is_grantable FROM pg_tablespace t, aclexplode(spcacl) LEFT JOIN pg_roles r ON r.oid = grantee
            WHERE t.oid = {oid} AND grantee <> spcowner"""):
            yield grant_statement("CREATE", named, role, is_grantable=is_grantable)


def set_clause(setting: str) -> str:
    """Return SET for a stored `name=value`."""
    name, _, value = setting.partition("=")
    items = [value]
    if name in _LISTS_OF_NAMES:
        items, start = [], 0
        while start <= len(value):
            end = find_unquoted(value, ",", start)
            items.append(".".join(name_parts(value[start:end])))
            start = end + 1
    return f"SET {'.'.join(map(quoted_name, name.lower().split('.')))} = {', '.join(map(quoted_text, items))}"


def database_row(server: Server) -> dict[str, Any]:
    """Return the row of `pg_database`, whose columns differ between versions, with the name of the owner and the encoding."""
    row, owner, encoding = server.rows(
        "SELECT to_jsonb(d), pg_get_userbyid(datdba), pg_encoding_to_char(encoding) FROM pg_database d WHERE datname = current_database()"
    )[0]
    return {**row, "owner": owner, "encoding": encoding}


def locale_options(database: dict[str, Any]) -> dict[str, str]:
    """Return the options of CREATE DATABASE for the locale of a `database_row`."""
    provider, locale = database.get("datlocprovider"), database.get("datlocale") or database.get("daticulocale") or ""
    if provider == "b":  # PostgreSQL's own provider orders by code point
        return {"LC_COLLATE": "C", "LC_CTYPE": "C" if locale == "C" else "C.UTF-8"}
    options = {"LC_COLLATE": database["datcollate"], "LC_CTYPE": database["datctype"]}
    return options | ({"LOCALE_PROVIDER": "icu", "ICU_LOCALE": locale} if provider == "i" else {})


def database_statements(source: Server, database: str, postgres_version: str | None) -> Iterator[str]:
    """Yield the statements that give a database the source's settings, rights and comment, and the isolation of PostgreSQL."""
    name = quoted_name(database)
    yield f"ALTER DATABASE {name} SET isolation_mode = 'postgres'"
    if postgres_version is not None:
        yield f"ALTER DATABASE {name} SET postgres_version = {postgres_version}"
    for setting in _server_settings(source):
        yield f"ALTER DATABASE {name} {set_clause(setting)}"
    for role, setting in source.rows(f"""
        SELECT r.rolname, unnest(setconfig) FROM pg_db_role_setting s LEFT JOIN pg_roles r ON r.oid = setrole
        WHERE setdatabase = {_THIS_DATABASE} OR (setdatabase = 0 AND setrole = 0) ORDER BY setdatabase, setrole"""):
        if role is not None:
            yield f"ALTER ROLE {quoted_name(role)} IN DATABASE {name} {set_clause(setting)}"
        elif not setting.startswith(f"{READ_ONLY}="):
            yield f"ALTER DATABASE {name} {set_clause(setting)}"
    if source.value(f"SELECT datacl IS NOT NULL FROM pg_database WHERE oid = {_THIS_DATABASE}"):
        yield f"REVOKE ALL ON DATABASE {name} FROM PUBLIC"
    for right, role, is_grantable in source.rows(f"""
        SELECT privilege_type, r.rolname, is_grantable FROM pg_database d, aclexplode(datacl) LEFT JOIN pg_roles r ON r.oid = grantee
        WHERE d.oid = {_THIS_DATABASE} AND grantee <> datdba"""):
        yield grant_statement(right, f"DATABASE {name}", role, is_grantable=is_grantable)
    if (comment := source.value(f"SELECT shobj_description({_THIS_DATABASE}, 'pg_database')")) is not None:
        yield f"COMMENT ON DATABASE {name} IS {quoted_text(comment)}"


def grant_statement(right: str, on: str, role: str | None, *, is_grantable: bool) -> str:
    """Return a GRANT.  role: None for PUBLIC."""
    return f"GRANT {right} ON {on} TO {'PUBLIC' if role is None else quoted_name(role)}{' WITH GRANT OPTION' if is_grantable else ''}"


def _server_settings(source: Server) -> list[str]:
    with source.transaction(is_trial=True):
        source.rows("RESET ALL")  # shows where the values came from before this session has set its own
        # PostgreSQL's default search_path begins with the user's schema, and dsdb's does not.
        settings: list[str] = source.column(f"""
            SELECT name || '=' || setting FROM pg_settings WHERE name IN ({", ".join(map(quoted_text, _SERVER_SETTINGS))})
            AND (source IN ('configuration file', 'command line', 'environment variable')
                 OR (name = 'search_path' AND source = 'default'
                     AND EXISTS (SELECT FROM pg_namespace JOIN pg_roles ON rolname = nspname)))""")
    return settings
