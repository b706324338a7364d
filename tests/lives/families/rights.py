"""Roles, owners, rights and policies, and sessions that act as a role."""

from collections.abc import Iterator

from tests.lives.draw import Draw, habit, kind, listed, literal
from tests.lives.families.tables import OBJECT_WORDS
from tests.lives.schema import Relation, quoted

ROLES = ("ann", "Bob B", "readers")
POLICIES = ("own", "Only Some", "third")
_RIGHTS = ("SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES")


def _grantee(draw: Draw) -> str:
    return draw.one("PUBLIC", "PUBLIC", "pg_monitor") if draw.chance(0.2) else draw.role()


@kind()
def create_role(draw: Draw) -> Iterator[str]:
    role = quoted(draw.fresh(ROLES, draw.schema.roles))
    yield f"CREATE ROLE {role}{draw.maybe(' BYPASSRLS', 0.1)}{draw.maybe(' NOINHERIT', 0.1)}"
    if draw.chance(0.7):
        yield f"GRANT ALL ON SCHEMA {listed(map(quoted, draw.schema.schemas))} TO {role}"
    if draw.chance(0.4):
        yield f"ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO {role}"


@kind()
def drop_role(draw: Draw) -> Iterator[str]:
    # PostgreSQL lets a session go on with a dropped role, but not read its name.
    users = {draw.life.schema(each).user for each in draw.life.sessions.values()} if draw.life.in_transaction is None else set(ROLES)
    role = quoted(draw.pick(each for each in draw.schema.roles if each not in users))
    if draw.chance(0.5):
        yield f"REASSIGN OWNED BY {role} TO root"
        yield f"DROP OWNED BY {role}"
    yield f"DROP ROLE {role}"


@kind()
def change_membership(draw: Draw) -> str:
    group = draw.role()
    member = draw.pick(name for name in map(quoted, draw.schema.roles) if name != group)
    return draw.one(f"GRANT {group} TO {member}", f"GRANT {group} TO {member}", f"REVOKE {group} FROM {member}")


def _rights(draw: Draw) -> str:
    relation, schema = draw.relation("rvmS"), quoted(draw.pick(draw.schema.schemas))
    if relation.kind == "S":
        return f"{draw.one('USAGE', 'ALL')} ON SEQUENCE {draw.name(relation)}"
    return draw.one(
        f"{listed(draw.some(_RIGHTS, 4))} ON {draw.name(relation)}",
        f"ALL ON {draw.name(relation)}",
        f"{draw.one('SELECT', 'UPDATE', 'INSERT')} ({listed(draw.some(relation.columns))}) ON {draw.name(relation)}",
        f"{draw.one('SELECT', 'ALL')} ON ALL TABLES IN SCHEMA {schema}",
        f"{draw.one('USAGE', 'CREATE')} ON SCHEMA {schema}",
    )


@kind(5)
def grant(draw: Draw) -> str:
    return f"GRANT {_rights(draw)} TO {_grantee(draw)}"


@kind(2)
def revoke(draw: Draw) -> str:
    grantee = draw.pick(("PUBLIC", *(quoted(role) for role in draw.schema.roles * 3 if role not in draw.schema.owners)))
    return f"REVOKE {_rights(draw)} FROM {grantee}"


@kind()
def default_privileges(draw: Draw) -> str:
    schema = draw.maybe(f" IN SCHEMA {quoted(draw.pick(draw.schema.schemas))}", 0.5)
    role = quoted(draw.pick(each for each in draw.schema.roles if each != draw.schema.user))
    return f"ALTER DEFAULT PRIVILEGES{schema} {draw.one('GRANT SELECT ON TABLES TO', 'REVOKE ALL ON TABLES FROM')} {role}"


@kind(2)
def change_owner(draw: Draw) -> str:
    relation = draw.relation("rvmS")
    return f"ALTER {OBJECT_WORDS[relation.kind]} {draw.name(relation)} OWNER TO {draw.one(draw.role(), draw.role(), 'root')}"


@kind(4)
def set_role(draw: Draw) -> str:
    return f"SET {draw.one('ROLE', 'ROLE', 'ROLE', 'SESSION AUTHORIZATION')} {draw.role()}"


@habit
def become_root(draw: Draw) -> Iterator[str]:
    if draw.schema.user != "root" and draw.chance(0.15):
        yield "RESET ROLE"
        if draw.schema.user != "root":
            yield "RESET SESSION AUTHORIZATION"


@kind()
def ask_for_right(draw: Draw) -> str:
    role, table = literal(draw.pick(draw.schema.roles)), literal(draw.name(draw.relation("rvm")))
    return f"SELECT has_table_privilege({role}, {table}, '{draw.pick(_RIGHTS)}')"


def _policy_condition(draw: Draw, table: Relation) -> str:
    column = draw.pick(table.columns)
    if column.sort == "int" and draw.chance(0.3):
        return f"{column} % 3 <> coalesce(nullif(current_setting('app.shop', true), ''), '0')::int"
    if column.sort == "text" and draw.chance(0.3):
        return f"{column} <> current_user"
    if draw.chance(0.2):
        other = draw.pick(each for each in draw.schema.of_kind("rv") if each != table and each.schema != "pg_temp")
        return f"{column} IN (SELECT {draw.matching(column, other.columns)} FROM {draw.name(other)})"
    return draw.condition(table.columns)


@kind(4)
def create_policy(draw: Draw) -> Iterator[str]:
    table, verb = draw.relation(), draw.one("ALL", "ALL", "ALL", "SELECT", "INSERT", "UPDATE", "DELETE")
    text = f"CREATE POLICY {quoted(draw.fresh(POLICIES, table.policies))} ON {draw.name(table)}{draw.maybe(' AS RESTRICTIVE', 0.15)}"
    text += f" FOR {verb}{draw.maybe(f' TO {draw.role()}')}"
    if verb != "INSERT":
        text += f" USING ({_policy_condition(draw, table)})"
    if verb == "INSERT" or (verb in ("ALL", "UPDATE") and draw.chance(0.3)):
        text += f" WITH CHECK ({_policy_condition(draw, table)})"
    yield text
    yield f"ALTER TABLE {draw.name(table)} ENABLE ROW LEVEL SECURITY"


@kind(2)
def change_policy(draw: Draw) -> str:
    table = draw.pick(each for each in draw.schema.of_kind("r") if each.policies)
    policy = f"POLICY {quoted(draw.pick(table.policies))} ON {draw.name(table)}"
    return draw.one(
        f"DROP {policy}",
        f"ALTER {policy} TO {_grantee(draw)}",
        f"ALTER TABLE {draw.name(table)} {draw.one('FORCE', 'NO FORCE', 'DISABLE')} ROW LEVEL SECURITY",
    )
