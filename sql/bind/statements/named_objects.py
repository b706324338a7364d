"""Checks the user's rights on the objects that a schema change names, before it is planned.

`dsdb.sql.ddl.core.checks` checks what a statement has changed.  That alone would let others run statements that happen to change
nothing, and learn about a table from their errors.

Not here: the statements that all kinds of objects have (`dsdb.sql.ddl.graph`).

Invariants:
- A schema change names only objects in schemas on which the user has USAGE, even if the user owns them.
- Only its owner alters a relation, and moves it only to a schema on which the owner has CREATE.
"""

from collections.abc import Sequence

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.parse.admin.analyze import AnalyzeStatement
from dsdb.sql.parse.rights.grants import GrantStatement
from dsdb.sql.parse.rights.policies import PolicyStatement
from dsdb.sql.parse.schema.alter_actions import SetSchema
from dsdb.sql.parse.schema.alter_table import AlterPartitions, AlterStatement
from dsdb.sql.parse.schema.indexes import CreateIndexStatement, DropIndexStatement, ReindexStatement
from dsdb.sql.parse.schema.objects import CommentStatement
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement
from dsdb.sql.parse.schema.tables import CreateTableStatement, TruncateStatement
from dsdb.sql.parse.schema.user_types import AlterTypeStatement
from dsdb.sql.parse.schema.views import RefreshStatement

_Names = Sequence[Sequence[str]]


def check_named_objects(tree: object, binder: StatementBinder) -> None:
    """Check the objects that a statement names, as far as they exist.  Raises InsufficientPrivilegeError."""
    altered, names = _altered(tree), binder.names
    for name in (*altered, *_named_otherwise(tree)):
        if len(name) > 1:
            _check_right(name[-2], Right.USAGE, binder)
    for name in altered:
        index = names.index(name)
        relation = names.relation(name) if index is None else index[0]
        if relation is not None:
            binder.access.check_owner(relation)
    for action in tree.actions if isinstance(tree, AlterStatement) else ():
        if isinstance(action, SetSchema):
            _check_right(action.name, Right.CREATE, binder)


def _check_right(schema: str, right: Right, binder: StatementBinder) -> None:
    if not binder.names.rights_on(schema, binder.access) & right:
        raise InsufficientPrivilegeError(f"permission denied for schema {schema}")


def _altered(tree: object) -> _Names:
    """Return the names of the relations that a statement alters."""
    match tree:
        case AlterStatement() | AlterSequenceStatement() | CommentStatement() | ReindexStatement() | RefreshStatement():
            return [tree.name]
        case AlterPartitions():
            return [tree.name, tree.partition]
        case CreateTableStatement(parent=parent) if parent:
            return [parent]
        case DropIndexStatement():
            return tree.names
        case _ if isinstance(tree, CreateIndexStatement | PolicyStatement):
            return [tree.table]
    return []


def _named_otherwise(tree: object) -> _Names:
    """Return the names of objects in schemas for which a statement checks other rights itself."""
    match tree:
        case TruncateStatement():
            return tree.tables
        case AlterTypeStatement():
            return [tree.name]
        case AnalyzeStatement():
            return [name for name, _ in tree.tables]
        case GrantStatement(is_all=True):
            return [(str(name), "") for name in tree.names]
    return []
