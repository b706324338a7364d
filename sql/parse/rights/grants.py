"""Parses GRANT and REVOKE of rights on objects, and ALTER DEFAULT PRIVILEGES, REASSIGN OWNED and DROP OWNED."""

import enum
from typing import TypeAlias

import msgspec

from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import FeatureNotSupportedError, InvalidGrantError, SqlError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_OPTIONAL_NAME
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName, take_object_names
from dsdb.sql.parse.phrases import NO_ROLE, take_cascade, take_oid, take_roles
from dsdb.sql.parse.rights.roles import GrantRoleStatement, parse_membership


class GrantedKind(enum.Enum):
    """A kind of object with rights.  The value is its name in statements."""

    TABLE = "TABLE"
    SEQUENCE = "SEQUENCE"
    SCHEMA = "SCHEMA"
    DATABASE = "DATABASE"
    FUNCTION = "FUNCTION"
    PROCEDURE = "PROCEDURE"
    ROUTINE = "ROUTINE"
    TYPE = "TYPE"
    DOMAIN = "DOMAIN"
    LANGUAGE = "LANGUAGE"
    TABLESPACE = "TABLESPACE"
    LARGE_OBJECT = "LARGE OBJECT"


COLUMN_RIGHTS = Right.SELECT | Right.INSERT | Right.UPDATE | Right.REFERENCES
"""The rights that can be granted on columns."""
RIGHTS_OF = {
    GrantedKind.TABLE: COLUMN_RIGHTS | Right.DELETE | Right.TRUNCATE | Right.TRIGGER | Right.MAINTAIN,
    GrantedKind.SEQUENCE: Right.SELECT | Right.UPDATE | Right.USAGE,
    GrantedKind.SCHEMA: Right.USAGE | Right.CREATE,
    GrantedKind.DATABASE: Right.CONNECT | Right.TEMPORARY | Right.CREATE,
    **dict.fromkeys((GrantedKind.FUNCTION, GrantedKind.PROCEDURE, GrantedKind.ROUTINE), Right.EXECUTE),
    **dict.fromkeys((GrantedKind.TYPE, GrantedKind.DOMAIN, GrantedKind.LANGUAGE), Right.USAGE),
    GrantedKind.TABLESPACE: Right.CREATE,
    GrantedKind.LARGE_OBJECT: Right.SELECT | Right.UPDATE,
}
"""The rights that each kind of object has."""
_MISSING_KINDS = ("FOREIGN", "PARAMETER")


class GrantStatement(msgspec.Struct, frozen=True, kw_only=True):
    """GRANT rights ON kind names TO roles, or REVOKE … FROM.

    rights: on the whole object; column_rights: (column, rights); is_all: the names are schemas, and all objects in them are meant;
    with_option: WITH GRANT OPTION, or GRANT OPTION FOR; cascade: also take the rights from those to whom the roles have passed them on;
    grantor: the role in GRANTED BY; is_every_right: the rights are written as ALL.
    """

    kind: GrantedKind
    names: tuple[ObjectName, ...]
    roles: tuple[str, ...]
    rights: Right
    column_rights: tuple[tuple[str, Right], ...] = ()
    is_all: bool = False
    is_revoked: bool = False
    with_option: bool = False
    cascade: bool = False
    grantor: str | None = None
    is_every_right: bool = False


class GrantOnLargeObjects(msgspec.Struct, frozen=True):
    """GRANT or REVOKE on large objects, which changes rows, and not the catalogue.  Its names are their oids."""

    grant: GrantStatement


class DefaultPrivilegesStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER DEFAULT PRIVILEGES [FOR ROLE creators] [IN SCHEMA schemas] grant, whose names are empty."""

    creators: tuple[str, ...]
    schemas: tuple[str, ...]
    grant: GrantStatement


class OwnedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """REASSIGN OWNED BY roles TO new_owner, or DROP OWNED BY roles."""

    roles: tuple[str, ...]
    new_owner: str | None = None
    cascade: bool = False


RightsStatement: TypeAlias = GrantStatement | DefaultPrivilegesStatement | OwnedStatement
_Written: TypeAlias = tuple[str, tuple[str, ...]]
"""The name of a right, and its columns."""


def parse_grant(parser: Parser, *, is_revoked: bool) -> GrantStatement | GrantOnLargeObjects | GrantRoleStatement:
    """Parse GRANT or REVOKE, of rights or of roles."""
    if "ON" not in parser.words:
        return parse_membership(parser, is_revoked=is_revoked)
    grant = _grant(parser, is_revoked=is_revoked)
    return GrantOnLargeObjects(grant) if grant.kind is GrantedKind.LARGE_OBJECT else grant


def parse_default_privileges(parser: Parser) -> DefaultPrivilegesStatement:
    """Parse ALTER DEFAULT PRIVILEGES."""
    creators = schemas = tuple[str, ...]()
    while not (verb := parser.take_one("GRANT", "REVOKE")):
        if not creators and (parser.take("FOR", "ROLE") or parser.take("FOR", "USER")):
            creators = take_roles(parser)
        elif not schemas and parser.take("IN", "SCHEMA"):
            schemas = tuple(map(str, take_object_names(parser, "SCHEMA")))
        else:
            raise parser.error()
    return DefaultPrivilegesStatement(
        creators=creators, schemas=schemas, grant=_grant(parser, is_revoked=verb == "REVOKE", is_default=True)
    )


def parse_reassign_owned(parser: Parser) -> OwnedStatement:
    """Parse REASSIGN OWNED BY."""
    roles = take_roles(parser)
    parser.expect("TO")
    return OwnedStatement(roles=roles, new_owner=parser.word(NO_ROLE))


def parse_drop_owned(parser: Parser) -> OwnedStatement:
    """Parse DROP OWNED BY."""
    return OwnedStatement(roles=take_roles(parser), cascade=take_cascade(parser))


def _grant(parser: Parser, *, is_revoked: bool, is_default: bool = False) -> GrantStatement:
    def grantee() -> str:
        parser.take("GROUP")
        return parser.word(NO_ROLE)

    with_option, written = is_revoked and parser.take("GRANT", "OPTION", "FOR"), _written_rights(parser)
    parser.expect("ON")
    kind, is_all, names = _objects(parser, is_default=is_default)
    parser.expect("FROM" if is_revoked else "TO")
    roles = tuple(dict.fromkeys(parser.listed(grantee)))
    # Without the word SEQUENCE, a name can be of a table or a sequence.
    known = RIGHTS_OF[kind] | (Right.USAGE if kind is GrantedKind.TABLE and not is_all else Right(0))
    rights, column_rights = _rights(written, kind, known)
    return GrantStatement(
        kind=kind,
        names=names,
        roles=roles,
        rights=rights,
        column_rights=column_rights,
        is_all=is_all,
        is_every_right=written == [("ALL", ())],
        is_revoked=is_revoked,
        with_option=with_option if is_revoked else parser.take("WITH", "GRANT", "OPTION"),
        grantor=parser.word(NO_ROLE) if not is_default and parser.take("GRANTED", "BY") else None,
        cascade=is_revoked and take_cascade(parser),
    )


def _written_rights(parser: Parser) -> list[_Written]:
    def right() -> _Written:
        if parser.take("ALTER", "SYSTEM"):
            return "ALTER SYSTEM", ()
        name = parser.take_one("SELECT", "REFERENCES", "CREATE") or parser.word(NO_OPTIONAL_NAME).upper()
        return "TEMPORARY" if name == "TEMP" else name, parser.columns()

    return [("ALL", parser.columns())] if parser.take("ALL", "PRIVILEGES") or parser.take("ALL") else parser.listed(right)


def _objects(parser: Parser, *, is_default: bool) -> tuple[GrantedKind, bool, tuple[ObjectName, ...]]:
    """Return the kind of the objects, whether all of them are meant, and the names."""
    if is_default and parser.take("LARGE", "OBJECTS"):
        raise FeatureNotSupportedError("default privileges on large objects are not supported")
    if is_default:
        return GrantedKind(parser.expect_one("TABLES", "SEQUENCES", "SCHEMAS", "FUNCTIONS", "ROUTINES", "TYPES")[:-1]), True, ()
    if parser.take("ALL"):
        kind = parser.expect_one("TABLES", "SEQUENCES", "FUNCTIONS", "PROCEDURES", "ROUTINES")[:-1]
        parser.expect("IN", "SCHEMA")
        return GrantedKind(kind), True, tuple([ObjectName(kind=kind, parts=each.parts) for each in take_object_names(parser, "SCHEMA")])
    if parser.take("LARGE", "OBJECT"):
        oids = dict.fromkeys(parser.listed(lambda: take_oid(parser)))
        return GrantedKind.LARGE_OBJECT, False, tuple([ObjectName(kind="LARGE OBJECT", parts=(str(oid),)) for oid in oids])
    # The word for a kind may also be the name of a table.
    kind = (parser.is_name(("TO", "FROM"), 1) and parser.take_one(*[each.value for each in GrantedKind], *_MISSING_KINDS)) or "TABLE"
    if kind in _MISSING_KINDS:
        raise FeatureNotSupportedError(f"rights on {kind} are not supported")
    return GrantedKind(kind), False, take_object_names(parser, kind)


def _rights(written: list[_Written], kind: GrantedKind, known: Right) -> tuple[Right, tuple[tuple[str, Right], ...]]:
    whole, by_column = Right(0), dict[str, Right]()
    for name, columns in written:
        right = known if name == "ALL" else Right.__members__.get(name, Right(0))
        if not right & known:
            raise _wrong_right(name, "relation" if kind is GrantedKind.TABLE else kind.value.lower())
        if not columns:
            whole |= right
        elif kind is not GrantedKind.TABLE or not right & COLUMN_RIGHTS:
            raise _wrong_right(name, "column")
        by_column |= {column: by_column.get(column, Right(0)) | (right & COLUMN_RIGHTS) for column in columns}
    return whole, tuple(by_column.items())


def _wrong_right(right: str, kind: str) -> SqlError:
    """Return the error for a right that this kind of object does not have."""
    if right in (*Right.__members__, "SET"):
        hint = "For a sequence, write GRANT ... ON SEQUENCE." if (right, kind) == ("USAGE", "relation") else None
        return InvalidGrantError(f"invalid privilege type {right} for {kind}", hint=hint)
    return SqlSyntaxError(f'unrecognized privilege type "{right.lower()}"')
