"""Classifies parsed statements, to choose their transaction: do they write rows, change the catalogue, or refuse a transaction block?

Not here: the effects of a bound query (`whole_query.Effects`).
"""

from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.stored.printer import lock_words
from dsdb.sql.errors import ReadOnlyTransactionError
from dsdb.sql.parse.admin.cluster import AlterNodeStatement, CancelJobStatement, ScatterStatement, SetClusterStatement
from dsdb.sql.parse.admin.ranges import ConfigureStatement, SplitAtStatement
from dsdb.sql.parse.commands import SessionCommand
from dsdb.sql.parse.parser import DeclareStatement, ExplainStatement, ParsedStatement, table_parts
from dsdb.sql.parse.rights.grants import DefaultPrivilegesStatement, GrantStatement, OwnedStatement
from dsdb.sql.parse.rights.policies import AlterPolicyStatement, CreatePolicyStatement
from dsdb.sql.parse.rights.roles import AlterRoleStatement, CreateRoleStatement, DropRoleStatement, GrantRoleStatement
from dsdb.sql.parse.schema.alter_actions import ValidateConstraint
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.parse.schema.databases import AlterDatabaseStatement, CreateDatabaseStatement, CreateSchemaStatement, DropDatabaseStatement
from dsdb.sql.parse.schema.indexes import CreateIndexStatement, DropIndexStatement, ReindexStatement
from dsdb.sql.parse.schema.objects import CommentStatement, Definition
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement, CreateSequenceStatement
from dsdb.sql.parse.schema.tables import CreateTableStatement, TruncateStatement
from dsdb.sql.parse.schema.user_types import AlterTypeStatement, CreateTypeStatement
from dsdb.sql.parse.schema.views import CreateViewStatement, RefreshStatement
from dsdb.sql.parse.session.transactions import LockStatement
from dsdb.sql.parse.transfer.backups import BackupStatement, ChangeScheduleStatement, CreateScheduleStatement, RestoreStatement, RestoreStep
from dsdb.sql.parse.transfer.changefeeds import AlterFeedStatement, CreateFeedStatement, DropFeedStatement
from dsdb.sql.parse.transfer.loads import CopyStatement, ImportStatement
from dsdb.sql.parse.transfer.subscriptions import SubscriptionStatement
from dsdb.sql.parse.trees import find, find_all
from dsdb.sql.parse.writes import WRITES, target_of, writes_in
from dsdb.sql.text.names import name_parts
from dsdb.sqlglot_copy import exp

ROW_STATEMENTS = frozenset({exp.Select, exp.Insert, exp.Update, exp.Delete, exp.Merge})
"""The most frequent kinds of statements.  One look-up in this set spares them the checks for all others."""
_COMMAND_TAGS: dict[type, str] = {
    CreateTableStatement: "CREATE TABLE",
    CreateIndexStatement: "CREATE INDEX",
    TruncateStatement: "TRUNCATE TABLE",
    DropIndexStatement: "DROP INDEX",
    ReindexStatement: "REINDEX",
    CommentStatement: "COMMENT",
    CreateDatabaseStatement: "CREATE DATABASE",
    AlterDatabaseStatement: "ALTER DATABASE",
    DropDatabaseStatement: "DROP DATABASE",
    CreateSchemaStatement: "CREATE SCHEMA",
    CreateTypeStatement: "CREATE TYPE",
    AlterTypeStatement: "ALTER TYPE",
    CreateRoleStatement: "CREATE ROLE",
    AlterRoleStatement: "ALTER ROLE",
    DropRoleStatement: "DROP ROLE",
    GrantRoleStatement: "GRANT",
    GrantStatement: "GRANT",
    CreatePolicyStatement: "CREATE POLICY",
    AlterPolicyStatement: "ALTER POLICY",
    DefaultPrivilegesStatement: "ALTER DEFAULT PRIVILEGES",
    OwnedStatement: "DROP OWNED",
    CreateSequenceStatement: "CREATE SEQUENCE",
    AlterSequenceStatement: "ALTER SEQUENCE",
    RefreshStatement: "REFRESH MATERIALIZED VIEW",
    AlterNodeStatement: "ALTER NODE",
    ScatterStatement: "ALTER ... SCATTER",
    CancelJobStatement: "CANCEL JOB",
    SetClusterStatement: "SET CLUSTER SETTING",
    CreateFeedStatement: "CREATE CHANGEFEED",
    AlterFeedStatement: "ALTER CHANGEFEED",
    DropFeedStatement: "DROP CHANGEFEED",
    BackupStatement: "BACKUP",
    RestoreStatement: "RESTORE",
    RestoreStep: "a step of a restore",
    CreateScheduleStatement: "CREATE SCHEDULE",
}
_SETTING_CALLS = frozenset({"nextval", "setval"})


def catalog_change(statement: ParsedStatement) -> str | None:
    """Return the name of a statement that changes the catalogue, ranges or the cluster, as in `DROP TABLE`; None for other statements."""
    tree = statement.tree
    if type(tree) in ROW_STATEMENTS:
        return None
    if isinstance(tree, Definition | SubscriptionStatement):
        return tree.tag
    if isinstance(tree, AlterStatement):
        return f"ALTER {tree.kind}"
    if isinstance(tree, SplitAtStatement):
        return f"ALTER {tree.kind} ... {tree.action}"
    if isinstance(tree, ConfigureStatement):
        return f"ALTER {tree.kind}{' ...' if tree.name else ''} CONFIGURE {tree.subject.value}"
    if isinstance(tree, CreateViewStatement):
        return "CREATE MATERIALIZED VIEW" if tree.is_materialized else "CREATE VIEW"
    if isinstance(tree, ChangeScheduleStatement):
        return f"{tree.change.value} SCHEDULE"
    return _COMMAND_TAGS.get(type(tree))


def is_refused_in_txn_block(change: str) -> bool:
    """Tell whether a change cannot be part of a transaction: as in PostgreSQL, or because it does not change the catalogue."""
    ends = (
        " DATABASE",
        "SPLIT AT",
        "UNSPLIT ALL",
        "CONFIGURE RANGES",
        "CONFIGURE PLACEMENT",
        " NODE",
        " JOB",
        " SCATTER",
        " CLUSTER SETTING",
        " CHANGEFEED",
        " SCHEDULE",
        " SUBSCRIPTION",
        "REINDEX SCHEMA",
        "REINDEX SYSTEM",
        "BACKUP",
        "RESTORE",
    )
    return change.endswith(ends)


def needs_implicit_txn_block(statement: ParsedStatement) -> bool:
    """Tell whether a statement outside a transaction runs in a block of its own.

    CREATE TABLE … AS creates a table and writes its rows.  Only a transaction's draft can have new temporary objects.  COPY and IMPORT run
    for so long that changes of other tables must not disturb them.  A cursor WITH HOLD reads its rows when the block commits.
    """
    tree = statement.tree
    if type(tree) in ROW_STATEMENTS:
        return False
    if isinstance(tree, CreateTableStatement):
        return tree.query is not None or tree.is_temporary
    if isinstance(tree, CreateViewStatement | CreateSequenceStatement):
        return tree.is_temporary
    if isinstance(tree, DeclareStatement):
        return tree.options.is_held
    return isinstance(tree, CopyStatement | ImportStatement)


def is_always_serializable(statement: ParsedStatement) -> bool:
    """Tell whether the commit must check all that a statement reads, at any level: schema changes and imports validate by their reads.

    Statements that only store the rows of a query do not.
    """
    tree = statement.tree
    if type(tree) in ROW_STATEMENTS or (isinstance(tree, CreateTableStatement) and tree.query is not None):
        return False
    if isinstance(tree, RefreshStatement | CreateViewStatement):
        return False
    is_import = isinstance(tree, ImportStatement) or (isinstance(tree, CopyStatement) and tree.part_of is not None)
    return is_import or catalog_change(statement) is not None


def only_validates(tree: object) -> bool:
    """Tell whether a statement is ALTER TABLE with no other action than VALIDATE CONSTRAINT."""
    return isinstance(tree, AlterStatement) and all(isinstance(action, ValidateConstraint) for action in tree.actions)


def _performed(statement: ParsedStatement) -> ParsedStatement:
    """Return the statement that EXPLAIN ANALYZE runs; any other as it is."""
    tree = statement.tree
    return tree.statement if type(tree) is ExplainStatement and tree.options.analyze else statement


def writes_rows(statement: ParsedStatement) -> bool:
    """Tell whether a statement is INSERT, UPDATE, DELETE or MERGE, or has one in its WITH."""
    return bool(writes_in(_performed(statement).tree))


def check_read_only(statement: ParsedStatement, session: Session) -> None:
    """Raise ReadOnlyTransactionError for a statement that writes, other than to temporary tables and sequences."""
    tree = _performed(statement).tree
    if isinstance(tree, DeclareStatement):
        check_read_only(tree.query, session)
    name = catalog_change(statement)
    for write in writes_in(tree):
        target = target_of(write)
        if not isinstance(target, exp.Table) or not session.is_temporary(table_parts(target)):
            name = tree.key.upper() if isinstance(tree, WRITES) else "SELECT"
    if name is None and isinstance(tree, CopyStatement) and not session.is_temporary(tree.table):
        name = "COPY FROM"
    if name is None and isinstance(tree, ImportStatement):
        name = "IMPORT"
    if name is None and isinstance(tree, exp.Expr):
        name = _shared_effect(tree, session)
    if name is not None:
        raise ReadOnlyTransactionError(f"cannot execute {name} in a read-only transaction")


def _shared_effect(tree: exp.Expr, session: Session) -> str | None:
    """Return the name of a locking clause, or of a call that changes a sequence, unless all of them concern temporary objects."""
    for lock in find_all(tree, exp.Lock):
        if not all(session.is_temporary(table_parts(each)) for each in _locked_tables(lock)):
            return f"SELECT {lock_words(lock)}"
    for call in [each for each in find_all(tree, exp.Anonymous) if each.name in _SETTING_CALLS and each.expressions]:
        if not (call.expressions[0].is_string and session.is_temporary(name_parts(call.expressions[0].name))):
            return f"{call.name}()"
    return None


def _locked_tables(lock: exp.Lock) -> list[exp.Table]:
    """Return at least the tables that a locking clause reaches."""
    query, names = lock.parent, {each.name for each in lock.expressions}
    assert query is not None, lock
    items = [query]
    if source := query.args.get("from_"):
        items = [each.this for each in (source, *(query.args.get("joins") or ()))]
    if names and names <= {each.alias_or_name for each in items}:
        items = [each for each in items if each.alias_or_name in names]
    return [table for each in items for table in find_all(each, exp.Table) if not isinstance(table.this, exp.Func)]


def may_use_rows(statement: ParsedStatement) -> bool:
    """Tell whether a statement may read or write rows at its transaction's timestamp."""
    tree = statement.tree
    return find(tree, exp.Table) is not None if isinstance(tree, exp.Expr) else not isinstance(tree, SessionCommand | LockStatement)


def only_writes(statement: ParsedStatement) -> bool:
    """Tell whether a statement changes rows and returns none."""
    return isinstance(statement.tree, WRITES) and not statement.tree.args.get("returning")


def table_names(statement: ParsedStatement) -> set[str]:
    """Return the names of the tables whose rows a statement reads or writes, without their schemas."""
    tree = statement.row_tree or statement.tree
    if isinstance(tree, exp.Expr):
        return {table.name for table in find_all(tree, exp.Table) if table.name}
    return {tree.table[-1]} if isinstance(tree, CopyStatement | ImportStatement | CreateIndexStatement) else set()
