"""Changes owners: OWNER TO, REASSIGN OWNED and DROP OWNED.

Invariants:
- A role gives an object only to itself or to a role that it is a member of, so nobody gets objects against his will.
"""

from collections.abc import Iterator
from typing import TypeVar

import msgspec

from dsdb.sql.bind.statements.session import Session, names_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.grants.chains import supported
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.rights import Access, Owned, has_only_root, role_ids
from dsdb.sql.catalog.roles import OWNER_ID, Grant
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA
from dsdb.sql.errors import InsufficientPrivilegeError, ObjectInUseError, UndefinedObjectError
from dsdb.sql.execute.objects.ddl_plan import DdlPlan, Edit
from dsdb.sql.execute.objects.removal import Removal
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.roles.grants import PRESENT_USER, role_id_of
from dsdb.sql.execute.roles.type_owners import edited, give_types
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.roles.grant_statements import OwnedStatement
from dsdb.sql.types.enum_labels import EnumLabels

_OwnedT = TypeVar("_OwnedT", TableDescriptor, SequenceDescriptor, SchemaDescriptor, DatabaseDescriptor)


def new_owner_id(name: str | None, editor: CatalogEditor, session: Session) -> int:
    """Return the id of the role that becomes an owner; None for the present user.

    Raises UndefinedObjectError, InsufficientPrivilegeError.
    """
    access = Access(editor.catalog, session.current_user)
    if name is None or name in (*PRESENT_USER, session.current_user):
        return access.role.role_id
    if editor.catalog.role(name) is None and has_only_root(editor.catalog):
        hint = "There are no roles yet. CREATE ROLE makes one; for dumps of PostgreSQL, there is pg_dump --no-owner --no-privileges."
        raise UndefinedObjectError(f'role "{name}" does not exist', hint=hint)
    role_id = role_id_of(name, editor, session)
    if not access.role.is_superuser and role_id not in role_ids(editor.catalog, access.role, is_inherited=False):
        raise InsufficientPrivilegeError(f'must be member of role "{name}"')
    return role_id


def give(held: Owned, owner_id: int, editor: CatalogEditor) -> None:
    """Change the owner of an object, and of the sequences of a table's columns."""
    match held:
        case TableDescriptor():
            editor.replace_table(held, msgspec.structs.replace(_given(held, owner_id), version=held.version + 1))
            for sequence in editor.catalog.sequences(held.database_id):
                if sequence.owner_table_id == held.table_id:
                    editor.replace_sequence(sequence, _given(sequence, owner_id))
        case SequenceDescriptor():
            editor.replace_sequence(held, _given(held, owner_id))
        case SchemaDescriptor():
            editor.replace_schema(held, _given(held, owner_id))
        case DatabaseDescriptor():
            editor.replace_database(held, _given(held, owner_id))


def _given(held: _OwnedT, owner_id: int) -> _OwnedT:
    """Return an object with another owner.  As in PostgreSQL, the old one keeps no right, even if it had one before it was the owner."""
    if owner_id == held.owner_id:
        return held
    grants: dict[tuple[int, int, int], Grant] = {}
    for grant in [grant for grant in held.grants if grant.role_id != held.owner_id]:
        grantor_id = OWNER_ID if grant.grantor_id == held.owner_id else grant.grantor_id
        place = (grant.column_id, grant.role_id, grantor_id)
        known = grants.get(place, grant)
        grants[place] = Grant(grant.role_id, grant.rights | known.rights, grant.grantable | known.grantable, grant.column_id, grantor_id)
    return msgspec.structs.replace(held, owner_id=owner_id, grants=tuple([grants[place] for place in sorted(grants)]))


def objects_of(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[TableDescriptor | SequenceDescriptor | SchemaDescriptor]:
    """Yield all that has an owner in a database."""
    yield from catalog.schemas(database.database_id)
    yield from catalog.relations(database.database_id)


def named_by(catalog: Catalog, role_id: int) -> list[str]:
    """Return what keeps a role from being dropped: the objects that it owns or has rights on, as sentences."""
    found: list[str] = []
    for database in catalog.databases():
        found += [f"owner of type {labels} in database {database.name}" for labels in _types_of({role_id}, database)]
        every: list[Owned] = [database, *objects_of(catalog, database)]
        for held in every:
            public = held.public_grants if isinstance(held, DatabaseDescriptor) else ()
            if held.owner_id == role_id:
                found.append(f"owner of {_described(held, database)}")
            elif any(grant.role_id == role_id for grant in held.grants):
                found.append(f"privileges for {_described(held, database)}")
            if any(grant.role_id == role_id for grant in public):
                found.append(f"privileges for schema {PUBLIC_SCHEMA} in database {database.name}")
            policies = held.policies if isinstance(held, TableDescriptor) else ()
            found += [f"target of policy {each.name} on {_described(held, database)}" for each in policies if role_id in each.role_ids]
    return found


def _types_of(role_ids: set[int], database: DatabaseDescriptor) -> list[EnumLabels]:
    return [labels for labels in database.types if database.owner_of_type(labels.type_id) in role_ids]


def _described(held: Owned, database: DatabaseDescriptor) -> str:
    match held:
        case DatabaseDescriptor():
            return f"database {held.name}"
        case SchemaDescriptor():
            return f"schema {held.name} in database {database.name}"
        case SequenceDescriptor():
            return f"sequence {held.name} in database {database.name}"
        case _:
            return f"{'table' if held.query is None else 'view'} {held.name} in database {database.name}"


def plan_owned(statement: OwnedStatement) -> DdlPlan:
    """Plan REASSIGN OWNED or DROP OWNED, which concern the session's database and the databases themselves."""

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            session, catalog = execution.session, editor.catalog
            ids = {role_id_of(name, editor, session) for name in statement.roles}
            access = Access(catalog, session.current_user)
            if not access.role.is_superuser and not ids <= role_ids(catalog, access.role, is_inherited=False):
                raise InsufficientPrivilegeError("permission denied to reassign or drop objects of other roles")
            names = names_of(catalog, session)
            database = catalog.database(names.database)
            assert database is not None, "the session's"
            if statement.new_owner is not None:
                owner_id = new_owner_id(statement.new_owner, editor, session)
                for held in (*catalog.databases(), *objects_of(catalog, database)):
                    if held.owner_id in ids and not (isinstance(held, SequenceDescriptor) and held.owner_table_id is not None):
                        give(held, owner_id, editor)
                give_types([labels.type_id for labels in _types_of(ids, database)], owner_id, database, editor)
                return ()
            if any(found.owner_id in ids for found in catalog.databases()):
                raise ObjectInUseError("a role that owns databases cannot drop all that it owns", hint="REASSIGN OWNED gives them away.")
            owned = [*(held for held in objects_of(catalog, database) if held.owner_id in ids), *_types_of(ids, database)]
            notices = Removal(editor, names).remove(owned, cascade=statement.cascade) if owned else ()
            for held in (database, *objects_of(catalog, database)):
                _revoke_all(held, ids, editor)
            return notices

        return edit

    return DdlPlan("REASSIGN OWNED" if statement.new_owner is not None else "DROP OWNED", start)


def _revoke_all(held: Owned, role_ids: set[int], editor: CatalogEditor) -> None:
    """Remove the grants of roles on an object that stays, and what they have passed on."""

    def left(grants: tuple[Grant, ...]) -> tuple[Grant, ...]:
        return supported([grant for grant in grants if grant.role_id not in role_ids])

    replace = msgspec.structs.replace
    match held:
        case DatabaseDescriptor():
            defaults = tuple([each for each in held.default_grants if not {each.creator_id, each.grant.role_id} & role_ids])
            current = edited(held, editor)
            new = replace(current, grants=left(held.grants), public_grants=left(held.public_grants), default_grants=defaults)
            if new != current:
                editor.excused.add(("database", held.database_id))
                editor.replace_database(held, new)
        case TableDescriptor() if ("table", held.table_id) not in editor.changes:
            policies = _without_roles(held.policies, role_ids)
            if (left(held.grants), policies) != (held.grants, held.policies):
                editor.excused.add(("table", held.table_id))
                editor.replace_table(held, replace(held, version=held.version + 1, grants=left(held.grants), policies=policies))
        case SequenceDescriptor() if left(held.grants) != held.grants and ("sequence", held.sequence_id) not in editor.changes:
            editor.excused.add(("sequence", held.sequence_id))
            editor.replace_sequence(held, replace(held, grants=left(held.grants)))
        case SchemaDescriptor() if left(held.grants) != held.grants and ("schema", held.schema_id) not in editor.changes:
            editor.excused.add(("schema", held.schema_id))
            editor.replace_schema(held, replace(held, grants=left(held.grants)))


def _without_roles(policies: tuple[PolicyDescriptor, ...], role_ids: set[int]) -> tuple[PolicyDescriptor, ...]:
    """Remove roles from policies.  A policy for nobody else is dropped."""
    left = [msgspec.structs.replace(each, role_ids=tuple([found for found in each.role_ids if found not in role_ids])) for each in policies]
    return tuple([policy for policy in left if policy.role_ids])
