"""COMMENT ON policies, sequences, types, schemas, databases and roles.

Invariants:
- Only its owner comments on an object, even if the comment stays the same.

Not here: comments on tables and their parts (`ddl.alter.comments`).
"""

from collections.abc import Callable, Mapping

import msgspec

from dsdb.sql.bind.statements.session import Session, current_database, find_table, names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TypeComment
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import InsufficientPrivilegeError, InvalidCatalogNameError, UndefinedObjectError
from dsdb.sql.execute.objects.ddl_plan import DdlPlan
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.roles.type_owners import check_owns_type
from dsdb.sql.parse.table_statements import CommentStatement

_replace = msgspec.structs.replace


def plan_object_comment(statement: CommentStatement, session: Session) -> DdlPlan:
    """Plan COMMENT ON one of the COMMENTED_OBJECTS."""

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        if statement.kind == "DATABASE" and editor.catalog.database(statement.name[0]) is None:
            # As in PostgreSQL, whose old dumps name the database that they were made of.
            return (Notice(f'database "{statement.name[0]}" does not exist', InvalidCatalogNameError.sqlstate, "WARNING"),)
        COMMENTED_OBJECTS[statement.kind](statement, editor, session, Access(editor.catalog, session.current_user))
        return ()

    return DdlPlan("COMMENT", lambda execution: edit)


def _on_policy(statement: CommentStatement, editor: CatalogEditor, session: Session, access: Access) -> None:
    table = find_table(statement.name, editor.catalog, session)
    access.check_owner(table)
    if not any(policy.name == statement.part for policy in table.policies):
        raise UndefinedObjectError(f'policy "{statement.part}" for table "{table.name}" does not exist')
    policies = [_replace(each, comment=statement.text) if each.name == statement.part else each for each in table.policies]
    editor.replace_table(table, _replace(table, version=table.version + 1, policies=tuple(policies)))


def _on_sequence(statement: CommentStatement, editor: CatalogEditor, session: Session, access: Access) -> None:
    sequence = names_of(editor.catalog, session).sequence(statement.name)
    access.check_owner(sequence)
    editor.replace_sequence(sequence, _replace(sequence, comment=statement.text))


def _on_type(statement: CommentStatement, editor: CatalogEditor, session: Session, access: Access) -> None:
    found, database = names_of(editor.catalog, session).type(statement.name), current_database(editor.catalog, session)
    if found is None or found.labels is None:
        raise UndefinedObjectError(f'type "{".".join(statement.name)}" does not exist')
    check_owns_type(found.labels, database, access)
    comments = [each for each in database.type_comments if each.type_id != found.labels.type_id]
    if statement.text is not None:
        comments.append(TypeComment(found.labels.type_id, statement.text))
    editor.replace_database(database, _replace(database, type_comments=tuple(comments)))


def _on_schema(statement: CommentStatement, editor: CatalogEditor, session: Session, access: Access) -> None:
    schema, database = names_of(editor.catalog, session).schema(statement.name[0]), current_database(editor.catalog, session)
    access.check_owner(schema or database)
    if schema is None:
        editor.replace_database(database, _replace(database, public_comment=statement.text))
    else:
        editor.replace_schema(schema, _replace(schema, comment=statement.text))


def _on_database(statement: CommentStatement, editor: CatalogEditor, _: Session, access: Access) -> None:
    database = editor.catalog.database(statement.name[0])
    assert database is not None, "a missing one gets a warning"
    access.check_owner(database)
    editor.replace_database(database, _replace(database, comment=statement.text))


def _on_role(statement: CommentStatement, editor: CatalogEditor, _: Session, access: Access) -> None:
    role = editor.catalog.role(statement.name[0])
    if role is None:
        raise UndefinedObjectError(f'role "{statement.name[0]}" does not exist')
    if not access.role.is_superuser and (role.is_superuser or not access.role.creates_roles):
        raise InsufficientPrivilegeError(f"must {'be superuser' if role.is_superuser else 'have CREATEROLE privilege'} to comment on it")
    editor.replace_role(role, _replace(role, comment=statement.text))


COMMENTED_OBJECTS: Mapping[str, Callable[[CommentStatement, CatalogEditor, Session, Access], None]] = {
    "POLICY": _on_policy,
    "SEQUENCE": _on_sequence,
    "TYPE": _on_type,
    "SCHEMA": _on_schema,
    "DATABASE": _on_database,
    "ROLE": _on_role,
}
