"""GRANT and REVOKE of rights on objects of all kinds, and on columns.

Invariants:
- Who owns an object, or has a right WITH GRANT OPTION, may grant it.
- A role has at most one grant of each grantor for an object, and one for each column.
- The owner revokes a right whoever has granted it; others revoke what they have granted.
"""

import copy
from collections.abc import Sequence
from typing import Protocol

import msgspec

from dsdb.sql.bind.context.session import Session
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.grants.chains import grantable, supported
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import OWNER_ID, PUBLIC_ID, Grant, Right
from dsdb.sql.ddl.objects.catalog_object import CatalogObject
from dsdb.sql.ddl.objects.graph import KINDS, find_named, place_of
from dsdb.sql.ddl.objects.members import Routine
from dsdb.sql.ddl.objects.relations import Relation
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan, Edit
from dsdb.sql.ddl.schema.roles.built_in_rights import grant_on_built_in, is_built_in
from dsdb.sql.errors import (
    DependentObjectsError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidGrantError,
    UndefinedColumnError,
    UndefinedObjectError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.rights.grants import COLUMN_RIGHTS, RIGHTS_OF, GrantedKind, GrantStatement
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.session_state import SessionState

PRESENT_USER = frozenset({"current_user", "session_user", "current_role"})
"""Words for the user in place of a role's name."""


class Granted(Protocol):
    """An object with grants: one of the catalogue, or a large object."""

    @property
    def noun(self) -> str:
        """What it is, as messages name it."""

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

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            return GrantChange(statement, editor, execution.session).run()

        return edit

    return DdlPlan("REVOKE" if statement.is_revoked else "GRANT", start)


def role_id_of(name: str, editor: CatalogEditor, session: Session) -> int:
    """Return the id of a role that a grant names.  Raises UndefinedObjectError."""
    if name == "public":
        return PUBLIC_ID
    if name in PRESENT_USER:
        return Access(editor.catalog, session.current_user).role.role_id
    role = editor.catalog.role(name)
    if role is None:
        raise UndefinedObjectError(f'role "{name}" does not exist')
    return role.role_id


class GrantChange:
    """One GRANT or REVOKE."""

    def __init__(self, statement: GrantStatement, editor: CatalogEditor, session: SessionState) -> None:
        self._statement = statement
        self._editor = editor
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
            for held in self._all_in(name) if self._statement.is_all else [find_named(name, self._place)]:
                notices += self._fitted(held)._change(held)
        return tuple(notices)

    def _all_in(self, name: ObjectName) -> list[CatalogObject]:
        """Return the objects of a kind in a schema.  TABLES are also views, and ROUTINES both functions and procedures."""
        schema = self._place.names.schema(str(name))
        every = [each for kind in KINDS if name.kind in kind.WORDS for each in kind.every(self._place)]
        found = [each for each in every if each.schema_id == (0 if schema is None else schema.schema_id)]
        return [each for each in found if name.kind in (each.held.words if isinstance(each, Routine) else ("TABLE", each.noun.upper()))]

    def _fitted(self, held: CatalogObject) -> "GrantChange":
        """Return the change with the rights that an object has whose kind the statement does not tell.  Raises InvalidGrantError."""
        if not isinstance(held, Relation):
            return self
        given, kind = self._statement.rights, GrantedKind.SEQUENCE if held.noun == "sequence" else GrantedKind.TABLE
        if self._statement.kind is kind and not given & ~RIGHTS_OF[kind]:
            return self
        if given != RIGHTS_OF[GrantedKind.TABLE] | Right.USAGE and (wrong := given & ~RIGHTS_OF[kind]):  # the former is ALL
            name = next(right.name for right in Right if right & wrong)
            raise InvalidGrantError(f"invalid privilege type {name} for {kind.value.lower()}")
        fitted = copy.copy(self)
        fitted._statement = msgspec.structs.replace(self._statement, kind=kind, rights=given & RIGHTS_OF[kind])
        return fitted

    def _change(self, held: CatalogObject) -> tuple[Notice, ...]:
        changed, notices = self.applied_to(held)
        held.change(self._editor, grants=changed)
        self._editor.excused.add(held.stored_in)
        return notices

    def applied_to(self, held: Granted) -> tuple[tuple[Grant, ...], tuple[Notice, ...]]:
        """Return the grants of an object, changed as far as the user may, and notices."""
        statement, grants = self._statement, held.grants
        wanted = [(0, statement.rights), *self._columns(held)]
        grantor_id = self._grantor_id(held, grants, wanted)
        allowed = [(column_id, rights & grantable(grants, grantor_id, column_id)) for column_id, rights in wanted]
        # As in PostgreSQL, the user needs some right on the object, or some right that columns can have on each named column.
        for column_id, rights in wanted:
            own = self._access.granted(self._owner_id(held), grants, column_id)
            if rights and not (own & COLUMN_RIGHTS if column_id else own):
                raise InsufficientPrivilegeError(f"permission denied for {held.noun} {held.name}")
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
        if statement.is_revoked and grantor_id == OWNER_ID and held.owner_id in self._role_ids:
            return changed, (Notice(f'the owner of "{held.name}" keeps all privileges on it', "01006", "WARNING"),)
        return changed, self._shortfall(held, wanted, allowed)

    def _owner_id(self, held: Granted) -> int:
        """Return an object's owner.  For an enum without one, that is the owner of the database."""
        return self._place.database.owner_id if held.owner_id is None else held.owner_id

    def _grantor_id(self, held: Granted, grants: tuple[Grant, ...], wanted: Sequence[tuple[int, Right]]) -> int:
        """Return the role in whose name the user grants or revokes: the one that may grant most of the rights, in doubt the user's own."""
        if self._access.owns(self._owner_id(held)):
            return OWNER_ID

        def count(role_id: int) -> int:
            return sum((rights & grantable(grants, role_id, column_id)).bit_count() for column_id, rights in wanted)

        own = self._access.role.role_id
        return max(sorted(self._access.ids), key=lambda role_id: (count(role_id), role_id == own))

    def _shortfall(self, held: Granted, wanted: Sequence[tuple[int, Right]], allowed: Sequence[tuple[int, Right]]) -> tuple[Notice, ...]:
        """Return a warning if the user may not grant all that the statement names.  ALL names only what he may."""
        verb, code = ("could be revoked", "01006") if self._statement.is_revoked else ("were granted", "01007")
        if not any(rights for _, rights in allowed):
            return (Notice(f'no privileges {verb} for "{held.name}"', code, "WARNING"),)
        if allowed == wanted or self._statement.rights == RIGHTS_OF[self._statement.kind]:
            return ()
        return (Notice(f'not all privileges {verb} for "{held.name}"', code, "WARNING"),)

    def _columns(self, held: Granted) -> list[tuple[int, Right]]:
        found: list[tuple[int, Right]] = []
        for name, rights in self._statement.column_rights:
            column_id = held.column_id(name)
            if column_id is None:
                raise UndefinedColumnError(f'column "{name}" of relation "{held.name}" does not exist')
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


def _place(grant: Grant) -> tuple[int, int, int]:
    return grant.column_id, grant.role_id, grant.grantor_id
