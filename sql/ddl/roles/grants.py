"""GRANT and REVOKE of rights on objects of all kinds and on columns, and ALTER DEFAULT PRIVILEGES.

Invariants:
- The owner of an object may grant rights on it, and so may a role that has a right WITH GRANT OPTION.
- A role has at most one grant of each grantor for an object, and one for each column.
- The owner revokes a right whoever has granted it; others revoke what they have granted.
- PUBLIC may use all built-in functions and types.  Only REVOKE … FROM PUBLIC would change that, and is refused.

Not here: giving default privileges to new objects (`dsdb.sql.ddl.core.checks`).
"""

import copy
from collections.abc import Collection, Sequence
from typing import Protocol

import msgspec

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.grants.chains import grantable, supported
from dsdb.sql.catalog.rights import EVERY_RIGHT, Access
from dsdb.sql.catalog.roles import OWNER_ID, PUBLIC_ID, DefaultGrant, Grant, Right
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.ddl.core.checks import role_id_of
from dsdb.sql.ddl.core.objects import CatalogObject, RelationObject, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.graph import KINDS, ObjectGraph
from dsdb.sql.ddl.routines.built_in import function_oid
from dsdb.sql.ddl.routines.functions import Routine
from dsdb.sql.errors import (
    DependentObjectsError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidGrantError,
    SqlError,
    UndefinedColumnError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.rights.grants import COLUMN_RIGHTS, RIGHTS_OF, DefaultPrivilegesStatement, GrantedKind, GrantStatement
from dsdb.sql.parse.type_names import built_in_type
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.session_state import SessionState

_SCHEMA = ("pg_catalog",)


class Granted(Protocol):
    """An object with grants: one of the catalogue, or a large object."""

    @property
    def noun(self) -> str:
        """Its kind, as messages name it."""

    @property
    def name(self) -> str:
        """Its name in messages."""

    @property
    def owner_id(self) -> int | None:
        """See `CatalogObject`."""

    @property
    def grants(self) -> tuple[Grant, ...]:
        """The rights of roles other than the owner."""

    def column_id(self, name: str) -> int | None:
        """Return the id of a column; None if it has no such column."""


def plan_grant(statement: GrantStatement) -> DdlPlan:
    """Plan GRANT or REVOKE."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        return GrantChange(statement, editor, execution.session).run()

    return DdlPlan("REVOKE" if statement.is_revoked else "GRANT", edit)


class GrantChange:
    """One GRANT or REVOKE."""

    def __init__(self, statement: GrantStatement, editor: CatalogEditor, session: SessionState) -> None:
        self._statement = statement
        self._editor = editor
        self._meant = _meant_rights(statement, session)
        self._place = place_of(editor.catalog, session)
        self._access = Access(editor.catalog, session.current_user)
        self._role_ids = [role_id_of(name, editor, session) for name in statement.roles]
        if statement.grantor is not None and role_id_of(statement.grantor, editor, session) != self._access.role.role_id:
            raise FeatureNotSupportedError("grantor must be current user")

    def run(self) -> tuple[Notice, ...]:
        """Change the grants of all objects."""
        notices: list[Notice] = []
        for name in self._statement.names:
            if is_built_in(name, self._place.names, is_all=self._statement.is_all):
                notices += grant_on_built_in(name, self._statement, self._role_ids, self._access)
                continue
            for target in self._all_in(name) if self._statement.is_all else [ObjectGraph(self._place).find_any_relation(name)]:
                notices += self._fitted(target)._change(target)
        return tuple(notices)

    def _all_in(self, name: ObjectName) -> list[CatalogObject]:
        """Return the objects of a kind in a schema.  TABLES are also views, and ROUTINES both functions and procedures."""
        schema = self._place.names.schema(str(name))
        every = [each for kind in KINDS if name.kind in kind.WORDS for each in kind.every(self._place)]
        found = [each for each in every if each.schema_id == (0 if schema is None else schema.schema_id)]
        return [each for each in found if name.kind in (each.desc.words if isinstance(each, Routine) else ("TABLE", each.noun.upper()))]

    def _fitted(self, target: CatalogObject) -> "GrantChange":
        """Return the change with the rights that an object has whose kind the statement does not tell.  Raises InvalidGrantError."""
        if not isinstance(target, RelationObject):
            return self
        given, kind = self._statement.rights, GrantedKind.SEQUENCE if target.noun == "sequence" else GrantedKind.TABLE
        if self._statement.kind is kind and not given & ~RIGHTS_OF[kind]:
            return self
        if not self._statement.is_every_right and (wrong := given & ~RIGHTS_OF[kind]):
            name = next(right.name for right in Right if right & wrong)
            raise InvalidGrantError(f"invalid privilege type {name} for {kind.value.lower()}")
        fitted = copy.copy(self)
        fitted._statement = msgspec.structs.replace(self._statement, kind=kind, rights=given & RIGHTS_OF[kind])
        return fitted

    def _change(self, target: CatalogObject) -> tuple[Notice, ...]:
        changed, notices = self.applied_to(target)
        target.change(self._editor, grants=changed)
        self._editor.excused.add(target.stored_in)
        return notices

    def applied_to(self, target: Granted) -> tuple[tuple[Grant, ...], tuple[Notice, ...]]:
        """Return the grants of an object, changed as far as the user may, and notices."""
        statement, grants = self._statement, target.grants
        wanted = [(0, statement.rights & self._meant), *self._columns(target)]
        grantor_id = self._grantor_id(target, grants, wanted)
        allowed = [(column_id, rights & grantable(grants, grantor_id, column_id)) for column_id, rights in wanted]
        # As in PostgreSQL, the user needs some right on the object, or some right that columns can have on each named column.
        for column_id, rights in wanted:
            own = self._access.granted(self._owner_id(target), grants, column_id)
            if rights and not (own & COLUMN_RIGHTS if column_id else own):
                raise InsufficientPrivilegeError(f"permission denied for {target.noun} {target.name}")
        changed = grants
        for role_id in self._role_ids:
            if role_id == PUBLIC_ID and statement.with_option and not statement.is_revoked:
                raise InvalidGrantError("grant options can only be granted to roles")
            for column_id, rights in allowed:
                change = self._revoked if statement.is_revoked else self._granted
                changed = change(changed, Grant(role_id, rights, 0, column_id, grantor_id))
        if statement.is_revoked:
            left = supported(changed)
            if left != changed and not statement.cascade:
                raise DependentObjectsError("dependent privileges exist", hint="Use CASCADE to revoke them too.")
            changed = left
        if statement.is_revoked and grantor_id == OWNER_ID and target.owner_id in self._role_ids:
            return changed, (Notice(f'the owner of "{target.name}" keeps all privileges on it', "01006", "WARNING"),)
        return changed, self._shortfall(target, wanted, allowed)

    def _owner_id(self, target: Granted) -> int:
        """Return an object's owner.  For an enum without one, that is the owner of the database."""
        return self._place.database.owner_id if target.owner_id is None else target.owner_id

    def _grantor_id(self, target: Granted, grants: tuple[Grant, ...], wanted: Sequence[tuple[int, Right]]) -> int:
        """Return the role in whose name the user grants or revokes: the one that may grant most of the rights, in doubt the user's own."""
        if self._access.owns(self._owner_id(target)):
            return OWNER_ID

        def count(role_id: int) -> int:
            return sum((rights & grantable(grants, role_id, column_id)).bit_count() for column_id, rights in wanted)

        own = self._access.role.role_id
        return max(sorted(self._access.ids), key=lambda role_id: (count(role_id), role_id == own))

    def _shortfall(self, target: Granted, wanted: Sequence[tuple[int, Right]], allowed: Sequence[tuple[int, Right]]) -> tuple[Notice, ...]:
        """Return a warning if the user may not grant all that the statement names.  ALL names only what he may."""
        verb, code = ("could be revoked", "01006") if self._statement.is_revoked else ("were granted", "01007")
        if not any(rights for _, rights in allowed):
            return (Notice(f'no privileges {verb} for "{target.name}"', code, "WARNING"),)
        if allowed == wanted or self._statement.rights | Right.MAINTAIN == RIGHTS_OF[self._statement.kind] | Right.MAINTAIN:
            return ()
        return (Notice(f'not all privileges {verb} for "{target.name}"', code, "WARNING"),)

    def _columns(self, target: Granted) -> list[tuple[int, Right]]:
        found: list[tuple[int, Right]] = []
        for name, rights in self._statement.column_rights:
            column_id = target.column_id(name)
            if column_id is None:
                raise UndefinedColumnError(f'column "{name}" of relation "{target.name}" does not exist')
            found.append((column_id, rights))
        return found

    def _granted(self, grants: tuple[Grant, ...], new: Grant) -> tuple[Grant, ...]:
        """Return the grants of an object with another one."""
        place = _place(new)
        old = next((grant for grant in grants if _place(grant) == place), msgspec.structs.replace(new, rights=0))
        option = int(new.rights) if self._statement.with_option else 0
        new = msgspec.structs.replace(new, rights=old.rights | new.rights, grantable=old.grantable | option)
        kept = [grant for grant in grants if _place(grant) != place]
        return tuple(sorted([grant for grant in (*kept, new) if grant.rights], key=_place))

    def _revoked(self, grants: tuple[Grant, ...], lost: Grant) -> tuple[Grant, ...]:
        """Return the grants of an object without the rights of another one, or without the option to grant these."""
        left: list[Grant] = []
        for grant in grants:
            # As in PostgreSQL, revoking a right on a table also revokes it on the columns.
            is_meant = grant.role_id == lost.role_id and lost.column_id in (0, grant.column_id)
            if is_meant and lost.grantor_id in (OWNER_ID, grant.grantor_id):
                rights = grant.rights if self._statement.with_option else grant.rights & ~lost.rights
                grant = msgspec.structs.replace(grant, rights=rights, grantable=grant.grantable & ~lost.rights)
            left.append(grant)
        return tuple([grant for grant in left if grant.rights])


def _meant_rights(statement: GrantStatement, session: SessionState) -> Right:
    """Return a mask for the rights of a statement.  GRANT ALL gives MAINTAIN only as PostgreSQL 18, and REVOKE ALL always takes it."""
    has_maintain = session.settings.postgres.has_maintain
    return ~Right.MAINTAIN if statement.is_every_right and not (has_maintain or statement.is_revoked) else EVERY_RIGHT


def _place(grant: Grant) -> tuple[int, int, int]:
    return grant.column_id, grant.role_id, grant.grantor_id


def is_built_in(name: ObjectName, names: Names, *, is_all: bool) -> bool:
    """Tell whether a name in GRANT means built-in functions or a built-in type.  is_all: it is that of their schema."""
    if name.kind in ("FUNCTION", "ROUTINE", "PROCEDURE"):
        is_known = name.parts[:-1] in ((), _SCHEMA) and function_oid(name.parts[-1]) is not None
        return name.parts == _SCHEMA if is_all else is_known and not names.routines(name.parts)
    if name.kind != "TYPE" or name.parts[:-1] not in ((), _SCHEMA) or names.type(name.parts) is not None:
        return False
    try:
        built_in_type(name.parts[-1])
    except SqlError, ValueError:
        return False
    return True


def grant_on_built_in(name: ObjectName, statement: GrantStatement, role_ids: Collection[int], access: Access) -> tuple[Notice, ...]:
    """Return the notices of a statement, which changes nothing.  Raises FeatureNotSupportedError."""
    if not access.role.is_superuser:
        done, sqlstate = ("could be revoked", "01006") if statement.is_revoked else ("were granted", "01007")
        return (Notice(f'no privileges {done} for "{name.parts[-1]}"', sqlstate, "WARNING"),)
    if statement.is_revoked and PUBLIC_ID in role_ids:
        what = "types" if name.kind == "TYPE" else "functions"
        raise FeatureNotSupportedError(f"rights on built-in {what} cannot be revoked from PUBLIC", hint="Every role may use all of them.")
    return ()


def plan_default_privileges(statement: DefaultPrivilegesStatement) -> DdlPlan:
    """Plan ALTER DEFAULT PRIVILEGES, which concerns the session's database."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        session, catalog = execution.session, editor.catalog
        access = Access(catalog, session.current_user)
        creators = [role_id_of(name, editor, session) for name in statement.creators] or [access.role.role_id]
        if not access.may_act_for(creators):
            raise InsufficientPrivilegeError("permission denied to change default privileges of other roles")
        names = names_of(catalog, session)
        schemas = [names.schema(name) for name in statement.schemas]
        places = [0 if schema is None else schema.schema_id for schema in schemas] if statement.schemas else [None]
        database = catalog.database(names.database)
        assert database is not None, "the session's"
        grants = database.default_grants
        change = msgspec.structs.replace(statement.grant, rights=statement.grant.rights & _meant_rights(statement.grant, session))
        for creator_id in creators:
            for place in places:
                for name in statement.grant.roles:
                    grants = _with_default_grant(grants, creator_id, place, role_id_of(name, editor, session), change)
        editor.excused.add(("database", database.database_id))
        editor.replace_database(database, msgspec.structs.replace(database, default_grants=grants))
        return ()

    return DdlPlan("ALTER DEFAULT PRIVILEGES", edit)


def _with_default_grant(
    grants: tuple[DefaultGrant, ...], creator_id: int, schema_id: int | None, role_id: int, change: GrantStatement
) -> tuple[DefaultGrant, ...]:
    kind = change.kind.value.lower().replace("function", "routine")
    is_everyone = role_id == PUBLIC_ID and schema_id is None
    usual = Grant(role_id, {"routine": Right.EXECUTE, "type": Right.USAGE}.get(kind, 0) if is_everyone else 0)

    def is_same(grant: DefaultGrant) -> bool:
        return (grant.creator_id, grant.kind, grant.schema_id, grant.grant.role_id) == (creator_id, kind, schema_id, role_id)

    old = next((found.grant for found in grants if is_same(found)), usual)
    if change.is_revoked:
        rights = Right(old.rights) if change.with_option else old.rights & ~change.rights
        new = Grant(role_id, rights, old.grantable & ~change.rights)
    else:
        new = Grant(role_id, old.rights | change.rights, old.grantable | (change.rights if change.with_option else 0))
    others = tuple([found for found in grants if not is_same(found)])
    return (*others, DefaultGrant(creator_id, kind, schema_id, new)) if new != usual else others
