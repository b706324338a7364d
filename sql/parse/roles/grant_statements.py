"""Parses GRANT and REVOKE of rights on objects, and ALTER DEFAULT PRIVILEGES, REASSIGN OWNED and DROP OWNED."""

import enum
from typing import TypeAlias

import msgspec

from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import FeatureNotSupportedError, InvalidGrantError, SqlError, SqlSyntaxError
from dsdb.sql.parse.objects.object_names import ObjectName, take_object_names
from dsdb.sql.parse.objects.type_syntax import single_words
from dsdb.sql.parse.word_reader import Words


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


COLUMN_RIGHTS = Right.SELECT | Right.INSERT | Right.UPDATE | Right.REFERENCES
"""The rights that can be granted on columns."""
RIGHTS_OF = {
    GrantedKind.TABLE: COLUMN_RIGHTS | Right.DELETE | Right.TRUNCATE | Right.TRIGGER,
    GrantedKind.SEQUENCE: Right.SELECT | Right.UPDATE | Right.USAGE,
    GrantedKind.SCHEMA: Right.USAGE | Right.CREATE,
    GrantedKind.DATABASE: Right.CONNECT | Right.TEMPORARY | Right.CREATE,
    **dict.fromkeys((GrantedKind.FUNCTION, GrantedKind.PROCEDURE, GrantedKind.ROUTINE), Right.EXECUTE),
    **dict.fromkeys((GrantedKind.TYPE, GrantedKind.DOMAIN), Right.USAGE),
}
"""The rights that each kind of object has."""
_MISSING_KINDS = ("LANGUAGE", "LARGE", "TABLESPACE", "FOREIGN", "PARAMETER")


class GrantStatement(msgspec.Struct, frozen=True, kw_only=True):
    """GRANT rights ON kind names TO roles, or REVOKE … FROM.

    rights: on the whole object; column_rights: (column, rights); is_all: the names are schemas, and all objects in them are meant;
    with_option: WITH GRANT OPTION, or GRANT OPTION FOR; cascade: also take the rights from those to whom the roles have passed them on;
    grantor: the role in GRANTED BY.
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


def parse_rights(words: Words, verb: str, sql: str) -> RightsStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    match verb:
        case "GRANT" | "REVOKE":
            return _parse_grant(single_words(words), verb, sql)
        case "ALTER" if words.take("DEFAULT", "PRIVILEGES"):
            return _parse_default(words, sql)
        case "REASSIGN":
            words.expect("OWNED", "BY")
            roles = parse_roles(words)
            words.expect("TO")
            new_owner = _role(words)
            words.end()
            return OwnedStatement(roles=roles, new_owner=new_owner)
        case "DROP" if words.take("OWNED", "BY"):
            roles = parse_roles(words)
            cascade = words.take("CASCADE")
            words.take("RESTRICT")
            words.end()
            return OwnedStatement(roles=roles, cascade=cascade)
    return None


def parse_roles(words: Words) -> tuple[str, ...]:
    """Parse a list of roles."""
    roles = [_role(words)]
    while words.take(","):
        roles.append(_role(words))
    return tuple(dict.fromkeys(roles))


def _role(words: Words) -> str:
    words.take("GROUP")
    return words.word()


def _parse_default(words: Words, sql: str) -> DefaultPrivilegesStatement:
    creators: tuple[str, ...] = ()
    if words.take("FOR"):
        if not words.take("ROLE"):
            words.expect("USER")
        creators = parse_roles(words)
    schemas = parse_roles(words) if words.take("IN", "SCHEMA") else ()
    verb = "GRANT" if words.take("GRANT") else "REVOKE"
    if verb == "REVOKE":
        words.expect("REVOKE")
    grant = _parse_grant(words, verb, sql, is_default=True)
    return DefaultPrivilegesStatement(creators=creators, schemas=schemas, grant=grant)


def _parse_grant(words: Words, verb: str, sql: str, *, is_default: bool = False) -> GrantStatement:
    with_option = verb == "REVOKE" and words.take("GRANT", "OPTION", "FOR")
    begin = words.index
    _skip_rights(words)
    kind, is_all, names = _parse_objects(words, sql, is_default=is_default)
    words.expect("TO" if verb == "GRANT" else "FROM")
    roles = parse_roles(words)
    if verb == "GRANT":
        with_option = words.take("WITH", "GRANT", "OPTION")
    grantor = _role(words) if words.take("GRANTED", "BY") else None
    cascade = verb == "REVOKE" and words.take("CASCADE")
    if verb == "REVOKE" and not cascade:
        words.take("RESTRICT")
    words.end()
    end, words.index = words.index, begin
    # Without the word SEQUENCE, a name can be of a table or a sequence.
    known = RIGHTS_OF[kind] | (Right.USAGE if kind is GrantedKind.TABLE and names and not is_all else Right(0))
    rights, column_rights = _parse_rights(words, kind, known)
    words.index = end
    return GrantStatement(
        kind=kind,
        names=names,
        roles=roles,
        rights=rights,
        column_rights=column_rights,
        is_all=is_all,
        is_revoked=verb == "REVOKE",
        with_option=with_option,
        cascade=cascade,
        grantor=grantor,
    )


def _skip_rights(words: Words) -> None:
    """Step over the rights: what they are depends on the kind of the objects, which follows."""
    while words.peek() not in ("ON", ""):
        words.index += 1
    words.expect("ON")


def _parse_objects(words: Words, sql: str, *, is_default: bool) -> tuple[GrantedKind, bool, tuple[ObjectName, ...]]:
    if words.peek() in _MISSING_KINDS:
        raise FeatureNotSupportedError(f"rights on {words.peek()} are not supported")
    if is_default:
        for kind in GrantedKind:
            if kind.value in ("TABLE", "SEQUENCE", "SCHEMA", "FUNCTION", "ROUTINE", "TYPE") and words.take(f"{kind.value}S"):
                return kind, True, ()
        raise words.error()
    for kind in (GrantedKind.TABLE, GrantedKind.SEQUENCE, GrantedKind.FUNCTION, GrantedKind.PROCEDURE, GrantedKind.ROUTINE):
        if words.take("ALL", f"{kind.value}S", "IN", "SCHEMA"):
            return kind, True, tuple([ObjectName(kind=kind.value, parts=(name,)) for name in parse_roles(words)])
    found = next((kind for kind in GrantedKind if words.after(1) not in ("TO", "FROM") and words.take(kind.value)), GrantedKind.TABLE)
    return found, False, take_object_names(words, found.value, sql)


def wrong_right(right: str, kind: str) -> SqlError:
    """Return the error for a right that this kind of object does not have."""
    if right in (*Right.__members__, "SET"):
        hint = "For a sequence, write GRANT ... ON SEQUENCE." if (right, kind) == ("USAGE", "relation") else None
        return InvalidGrantError(f"invalid privilege type {right} for {kind}", hint=hint)
    return SqlSyntaxError(f'unrecognized privilege type "{right.lower()}"')


def _parse_rights(words: Words, kind: GrantedKind, known: Right) -> tuple[Right, tuple[tuple[str, Right], ...]]:
    whole, by_column = Right(0), dict[str, Right]()
    while True:
        if words.take("ALL"):
            words.take("PRIVILEGES")
            right = known
        else:
            name = "TEMPORARY" if words.peek() == "TEMP" else words.peek()
            if name not in Right.__members__ or not Right[name] & known:
                raise wrong_right(name, "relation" if kind is GrantedKind.TABLE else kind.value.lower())
            right = Right[name]
            words.index += 1
        if words.take("("):
            if kind is not GrantedKind.TABLE or not right & COLUMN_RIGHTS:
                raise wrong_right(right.name or "ALL", "column")
            names = parse_roles(words)
            words.expect(")")
            by_column |= {name: by_column.get(name, Right(0)) | (right & COLUMN_RIGHTS) for name in names}
        else:
            whole |= right
        if words.take("ON"):
            return whole, tuple(by_column.items())
        words.expect(",")
