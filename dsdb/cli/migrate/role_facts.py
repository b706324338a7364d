"""Reads what a server's roles are and may do, as small facts that compare between PostgreSQL and dsdb.

A fact is one deviation from a default: an attribute, a password, a membership, a setting, or one right on one object.  Each has the
statement that makes it true, and the one that restores the default.
"""

import enum
import re
from collections.abc import Iterator

import msgspec

from dsdb.cli.migrate import definitions
from dsdb.cli.migrate.relations import is_users_schema
from dsdb.cli.migrate.servers import OWN_NAME, Server
from dsdb.sql.catalog.postgres_versions import OWN_PREFIX
from dsdb.sql.text.names import quoted_name, quoted_text

_RIGHTS = {
    "r": "SELECT", "a": "INSERT", "w": "UPDATE", "d": "DELETE", "D": "TRUNCATE", "x": "REFERENCES", "t": "TRIGGER",
    "X": "EXECUTE", "U": "USAGE", "C": "CREATE", "c": "CONNECT", "T": "TEMPORARY", "m": "MAINTAIN",
}  # fmt: skip
"""By their letters in an `aclitem`."""
_ADMINISTRATORS_SINCE, MAINTAIN_SINCE = 16, 17
"""Versions of PostgreSQL."""
_NAME = r'(?:"[^"]*")+|[^"=/]*'
_ITEM = re.compile(rf"({_NAME})=([\w*]*)/({_NAME})")
_OWN_SETTINGS = re.compile(rf"(isolation_mode=|{re.escape(OWN_PREFIX)}postgres_version=|{OWN_NAME}\.)")
_THIS_DATABASE = "(SELECT oid FROM pg_database WHERE datname = current_database())"


class Kind(enum.IntEnum):
    """Kinds of facts, in the order in which they can be made true."""

    ROLE = enum.auto()
    ATTRIBUTE = enum.auto()
    PASSWORD = enum.auto()
    MEMBERSHIP = enum.auto()
    SETTING = enum.auto()
    RIGHT = enum.auto()


class Fact(msgspec.Struct, frozen=True):
    """One fact."""

    kind: Kind
    subject: str
    """Identifies it on both servers, and names it to the user.  It has no secret."""
    roles: tuple[str, ...]
    """Those that it needs, first the one that it is about."""
    give: str
    """Empty for a password that is stored as MD5."""
    take: str
    on: str = ""
    """For a right: its object, with the owner."""
    runs_alone: bool = False
    """dsdb refuses its statement in a transaction."""
    since: int = 0
    """The first version of PostgreSQL that has it, if 15 does not.  The schema is loaded as 15, so such a fact may be carried later."""


class Facts(msgspec.Struct, frozen=True):
    """All facts of one server."""

    by_subject: dict[str, Fact]
    roles: frozenset[str]
    """With the predefined ones."""
    objects: frozenset[str]
    """The values of `Fact.on` that could occur."""
    has_passwords: bool
    """Whether the user may read the hashes."""


def facts_of(server: Server, database: str, version: int) -> Facts:
    """Read the facts.  database: how their statements name the server's database.  version: of PostgreSQL, which both have."""
    roles, hashes = server.column("SELECT to_jsonb(r) FROM pg_roles r ORDER BY rolname"), definitions.password_hashes(server)
    lists = [row for query in _lists_of_rights(server, database) for row in server.rows(query)]
    facts = [
        *(fact for role in roles if not role["rolname"].startswith("pg_") for fact in _of_role(role, (hashes or {}).get(role["rolname"]))),
        *_of_memberships(server),
        *_of_database(server, database),
        *_of_settings(server, database),
        *(fact for row in lists for fact in _of_rights(*row)),
    ]
    facts = [fact for fact in facts if fact.since <= version]
    objects = frozenset(["", *(_object(prefix, on, owner) for prefix, on, owner, _, _ in lists)])
    return Facts({fact.subject: fact for fact in facts}, frozenset(role["rolname"] for role in roles), objects, hashes is not None)


def _of_role(role: dict[str, object], password_hash: str | None) -> Iterator[Fact]:
    name = str(role["rolname"])
    quoted = quoted_name(name)
    yield Fact(Kind.ROLE, f"role {quoted}", (name,), f"CREATE ROLE {quoted}", f"DROP ROLE {quoted}")
    words = [word for column, word in definitions.ATTRIBUTES.items() if role[column] and not (word == "REPLICATION" and role["rolsuper"])]
    attributes = {word: (word, f"NO{word}") for word in words}
    if not role["rolinherit"]:
        attributes["NOINHERIT"] = ("NOINHERIT", "INHERIT")
    if role["rolconnlimit"] != -1:
        attributes["CONNECTION LIMIT"] = (f"CONNECTION LIMIT {role['rolconnlimit']}", "CONNECTION LIMIT -1")
    if role["rolvaliduntil"] not in (None, "infinity"):
        attributes["VALID UNTIL"] = (f"VALID UNTIL {quoted_text(str(role['rolvaliduntil']))}", "VALID UNTIL 'infinity'")
    for what, (give, take) in attributes.items():
        yield Fact(Kind.ATTRIBUTE, f"{what} of {quoted}", (name,), f"ALTER ROLE {quoted} {give}", f"ALTER ROLE {quoted} {take}")
    if password_hash is not None:
        give = f"ALTER ROLE {quoted} PASSWORD {quoted_text(password_hash)}" if definitions.is_scram(password_hash) else ""
        yield Fact(Kind.PASSWORD, f"password of {quoted}", (name,), give, f"ALTER ROLE {quoted} PASSWORD NULL")


def _of_memberships(server: Server) -> Iterator[Fact]:
    for (group, member), (options, gives_rights) in definitions.memberships(server).items():
        if not member.startswith("pg_"):
            named, who = quoted_name(group), quoted_name(member)
            give = f"GRANT {named} TO {who}{' WITH ' if options else ''}{', '.join(options)}"
            take, since = f"REVOKE {named} FROM {who}", 0 if gives_rights else _ADMINISTRATORS_SINCE
            yield Fact(Kind.MEMBERSHIP, f"membership of {who} in {named}", (member, group), give, take, since=since)


def _of_database(server: Server, database: str) -> Iterator[Fact]:
    """Yield what a dump does not say about the database.  Both servers always have these facts, so none is ever taken back."""
    row, alter = definitions.database_row(server), f"ALTER DATABASE {quoted_name(database)}"
    yield Fact(Kind.SETTING, "owner of the database", (), f"{alter} OWNER TO {quoted_name(row['owner'])}", "", runs_alone=True)
    yield Fact(Kind.SETTING, "CONNECTION LIMIT of the database", (), f"{alter} CONNECTION LIMIT {row['datconnlimit']}", "", runs_alone=True)


def _of_settings(server: Server, database: str) -> Iterator[Fact]:
    for role, is_local, setting in server.rows(f"""
        SELECT r.rolname, setdatabase <> 0, unnest(setconfig) FROM pg_db_role_setting s LEFT JOIN pg_roles r ON r.oid = setrole
        WHERE setdatabase = {_THIS_DATABASE} OR (setdatabase = 0 AND setrole <> 0)"""):
        if _OWN_SETTINGS.match(setting) or (role is None and setting.startswith(f"{definitions.READ_ONLY}=")):
            continue
        here, clause = f"DATABASE {quoted_name(database)}", definitions.set_clause(setting)
        holder = here if role is None else f"ROLE {quoted_name(role)}{f' IN {here}' if is_local else ''}"
        name = clause.removeprefix("SET ").partition(" = ")[0]
        whose = "the database" if role is None else f"{quoted_name(role)}{' in the database' if is_local else ''}"
        roles = () if role is None else (role,)
        yield Fact(Kind.SETTING, f"setting {name} of {whose}", roles, f"ALTER {holder} {clause}", f"ALTER {holder} RESET {name}")


def _lists_of_rights(server: Server, database: str) -> Iterator[str]:
    """Yield queries for what comes before GRANT, what comes between the right and TO, the owner, the rights, and the default rights."""

    def query(on: str, owner: str, rights: str, kind: str | None, rest: str, prefix: str = "''") -> str:
        default = "NULL" if kind is None else f"""CASE WHEN {rights} IS NOT NULL THEN acldefault(({kind})::"char", {owner})::text[] END"""
        return f"SELECT {prefix}, {on}, pg_get_userbyid({owner}), {rights}::text[], {default} FROM {rest}"

    users = is_users_schema(server)
    relation = "quote_ident(nspname) || '.' || quote_ident(relname)"
    relations = f"pg_class c JOIN pg_namespace n ON n.oid = relnamespace AND {users} AND relkind IN ('r', 'p', 'v', 'm', 'S')"
    word, letter = (f"CASE relkind WHEN 'S' THEN '{one}' ELSE '{other}' END" for one, other in (("ON SEQUENCE ", "ON TABLE "), "sr"))
    yield query(quoted_text(f"ON DATABASE {quoted_name(database)}"), "datdba", "datacl", "'d'", f"pg_database WHERE oid = {_THIS_DATABASE}")
    yield query("'ON SCHEMA ' || quote_ident(nspname)", "nspowner", "nspacl", "'n'", f"pg_namespace n WHERE {users}")
    yield query(f"{word} || {relation}", "relowner", "relacl", letter, relations)
    columns = f"{relations} JOIN pg_attribute ON attrelid = c.oid WHERE attnum > 0 AND NOT attisdropped AND attacl IS NOT NULL"
    yield query(f"'(' || quote_ident(attname) || ') ON TABLE ' || {relation}", "relowner", "attacl", None, columns)
    routines = f"pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE {users}"
    yield query("'ON ROUTINE ' || p.oid::regprocedure::text", "proowner", "proacl", "'f'", routines)
    types = f"""pg_type t JOIN pg_namespace n ON n.oid = typnamespace
        WHERE {users} AND (typtype IN ('e', 'd', 'r') OR typrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c'))"""
    yield query("'ON TYPE ' || quote_ident(nspname) || '.' || quote_ident(typname)", "typowner", "typacl", "'T'", types)
    # The default rights of a schema add to those of the database, which replace the built-in ones.
    plural = """'ON ' || CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS'
        WHEN 'T' THEN 'TYPES' WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END"""
    alter = "'ALTER DEFAULT PRIVILEGES FOR ROLE ' || quote_ident(pg_get_userbyid(defaclrole))"
    letter = "CASE defaclobjtype WHEN 'S' THEN 's' ELSE defaclobjtype::text END"
    yield query(plural, "defaclrole", "defaclacl", letter, "pg_default_acl WHERE defaclnamespace = 0", f"{alter} || ' '")
    in_schemas = f"pg_default_acl JOIN pg_namespace n ON n.oid = defaclnamespace WHERE {users}"
    yield query(plural, "defaclrole", "defaclacl", None, in_schemas, f"{alter} || ' IN SCHEMA ' || quote_ident(nspname) || ' '")


def _object(prefix: str, on: str, owner: str) -> str:
    """Return the `Fact.on` of a right.  That of a column is its table, and default rights have none."""
    return "" if prefix else f"{on.partition(') ')[2] if on.startswith('(') else on} of {owner}"


def _of_rights(prefix: str, on: str, owner: str, items: list[str] | None, default_items: list[str] | None) -> Iterator[Fact]:
    present, default = _parsed(items or ()), _parsed(default_items or ())
    for one in [*(one for one in present if one not in default), *(one for one in default if one not in present)]:
        grantee, right, grantor, is_option = one
        since = MAINTAIN_SINCE if right == "MAINTAIN" else 0
        if since and grantee == owner:
            continue  # as 15, dsdb does not list it
        who, option = quoted_name(grantee) if grantee else "PUBLIC", "GRANT OPTION FOR " if is_option else ""
        give = f"{prefix}GRANT {right} {on} TO {who}{' WITH GRANT OPTION' if is_option else ''}"
        take = f"{prefix}REVOKE {option}{right} {on} FROM {who} CASCADE"
        subject = f"{prefix.removeprefix('ALTER ')}{option}{right} {'ON DATABASE' if on.startswith('ON DATABASE ') else on} for {who}"
        if grantor != owner:
            subject += f" by {quoted_name(grantor)}"
            give, take = (f"SET LOCAL ROLE {quoted_name(grantor)}; {statement}; SET LOCAL ROLE NONE" for statement in (give, take))
        statements = (give, take) if one in present else (take, give)
        yield Fact(Kind.RIGHT, subject, tuple(filter(None, (grantee, grantor))), *statements, on=_object(prefix, on, owner), since=since)


def _parsed(items: list[str] | tuple[()]) -> dict[tuple[str, str, str, bool], None]:
    """Return the grantee, right and grantor of each right, and again with True if it has the grant option.  PUBLIC has no name."""
    found: dict[tuple[str, str, str, bool], None] = {}
    for item in items:
        parts = _ITEM.fullmatch(item)
        assert parts is not None, item
        grantee, grantor = (name[1:-1].replace('""', '"') if name.startswith('"') else name for name in (parts[1], parts[3]))
        for letter, star in re.findall(r"(\w)(\*?)", parts[2]):
            for is_option in (False, True)[: 1 + len(star)] if letter in _RIGHTS else ():
                found[grantee, _RIGHTS[letter], grantor, is_option] = None
    return found
