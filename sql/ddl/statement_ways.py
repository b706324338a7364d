"""Chooses the way of a statement outside a transaction block, from its syntax and the catalogue, before it has a transaction.

Not here: what the ways are, and what happens if the catalogue was old or the edit needs another way (`core.ways`).
"""

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.effects import catalog_change
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.statements.lock_modes import table_modes
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.extensions import EXTENSIONS
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.ddl.core.ways import Way
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.schema.alter_actions import AllowNan, SetParent
from dsdb.sql.parse.schema.alter_table import AlterPartitions, AlterStatement
from dsdb.sql.parse.schema.databases import ExtensionStatement
from dsdb.sql.parse.schema.domains import DomainStatement
from dsdb.sql.parse.schema.indexes import CreateIndexStatement, DropIndexStatement
from dsdb.sql.parse.schema.objects import AlterObject, CommentStatement, DropObjects
from dsdb.sql.parse.schema.routines import CreateRoutineStatement
from dsdb.sql.parse.schema.schema_elements import CreateSchemaWithElements
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement, CreateSequenceStatement
from dsdb.sql.parse.schema.tables import CreateTableStatement
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.parse.schema.user_types import CompositeStatement
from dsdb.sql.parse.schema.views import CreateViewStatement, RefreshStatement
from dsdb.sql.session.state.session_state import SessionState

with deferrable_imports():
    from dsdb.sql.ddl.tables.parents import reaches_children
    from dsdb.sql.ddl.types.domains import validates_values

_ONLINE, _DRAFT = (Way.ONLINE,), (Way.DRAFT,)


def choose_ways(statement: ParsedStatement, session: SessionState, catalog: Catalog | None) -> tuple[Way, ...]:
    """Return the ways to try, in their order.  Statements that change no schema get ONLINE, which begins no transaction block."""
    if catalog_change(statement) is None:
        return _ONLINE
    tree = statement.tree
    if _needs_locks(tree) or (catalog is not None and _reaches_descendants(tree, session, catalog)):
        return _DRAFT
    last = _DRAFT if _needs_draft(tree) else _ONLINE
    return (Way.ONE_COMMIT, *last) if may_run_in_one_commit(tree, session) else last


def may_run_in_one_commit(tree: object, session: SessionState) -> bool:
    """Tell whether a statement is first tried as one commit without locks (rule 55)."""
    if isinstance(tree, CreateIndexStatement):
        return not tree.is_concurrent
    # No barrier stops nextval(), so the other options of a sequence need its lock.
    is_owned_by = isinstance(tree, AlterSequenceStatement) and tree.options.is_only_owner
    attaches_index = isinstance(tree, AlterPartitions) and tree.is_index
    if is_owned_by or attaches_index or isinstance(tree, CreateSequenceStatement | CreateTriggerStatement | CommentStatement):
        return session.settings.is_postgres_mode  # without locks, these are one commit anyway
    is_drop = isinstance(tree, DropObjects) and tree.tag == "DROP TABLE"
    return is_drop or isinstance(tree, CreateTableStatement | AlterStatement | DropIndexStatement)


def _needs_locks(tree: object) -> bool:
    """Tell whether a statement works on the rows of several tables, or runs other statements."""
    match tree:
        case AlterStatement():
            return any(isinstance(action, SetParent | AllowNan) for action in tree.actions)
        case AlterPartitions():
            return not tree.is_index
        case ExtensionStatement():
            return tree.name in EXTENSIONS and bool(EXTENSIONS[tree.name].schema)  # it has a script
    return isinstance(tree, CreateSchemaWithElements)


def _needs_draft(tree: object) -> bool:
    """Tell whether a statement does more than one edit, so that only a transaction makes it atomic, or needs the barriers of a commit."""
    match tree:
        case CreateTableStatement():
            return bool(tree.parent or tree.inherits)
        case DropIndexStatement():
            return len(set(tree.names)) > 1
        case CreateViewStatement():
            return tree.is_materialized
        case DomainStatement():
            return validates_values(tree)
        case CompositeStatement():
            return not tree.is_new  # others must keep off the tables that store the type
    # Others see a routine only if its body passes.
    return isinstance(tree, CreateRoutineStatement | RefreshStatement | AlterPartitions)


def _reaches_descendants(tree: object, session: SessionState, catalog: Catalog) -> bool:
    """Tell whether the partitions or children of a table follow its change."""
    if not isinstance(
        tree, AlterStatement | CreateIndexStatement | DropIndexStatement | CreateTriggerStatement | AlterObject | DropObjects
    ):
        return False
    if isinstance(tree, DropObjects) and tree.tag != "DROP TRIGGER":
        return False
    try:
        names = names_of(session.temporary.shown_in(catalog) if session.temporary.number else catalog, session)
        tables = [names.find_table(tree.table)] if isinstance(tree, CreateIndexStatement) else _changed_tables(tree, names)
    except SqlError:
        return False  # the statement itself reports a wrong name
    return any(table.partition_key is not None or _reaches_children(tree, table, catalog) for table in tables if table is not None)


def _changed_tables(
    tree: AlterStatement | DropIndexStatement | CreateTriggerStatement | AlterObject | DropObjects, names: Names
) -> list[TableDescriptor | None]:
    return [table for table, _ in table_modes(tree, (), names)]


def _reaches_children(tree: object, table: TableDescriptor, catalog: Catalog) -> bool:
    if not isinstance(tree, AlterStatement) or not table.child_generation or not catalog.inheritors(table.table_id):
        return False
    return any(reaches_children(action, table) for action in tree.actions)
