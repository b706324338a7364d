"""Checks that the user may change a table as a statement does, and read the columns that its expressions name.

Invariants:
- Without SELECT on the whole table, a name that a column has counts as a use of the column, even if the statement means another table's.
"""

from collections.abc import Collection, Sequence

from sqlglot import exp

from dsdb.sql.bind.writes.target_table import Target
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.execute.statement_binder import StatementBinder


def check_write(binder: StatementBinder, target: Target, right: Right, positions: Collection[int] = ()) -> None:
    """Check a right on the target, or on its columns at some positions.  Raises InsufficientPrivilegeError."""
    if not binder.access.may(target.table, right):
        binder.access.check(target.table, right, [target.table.columns[position].column_id for position in positions])


def check_default(binder: StatementBinder, column: ColumnDescriptor) -> None:
    """Check that the user may take numbers from the sequence in a column's DEFAULT.  An identity column needs no right on its sequence.

    Raises InsufficientPrivilegeError.
    """
    if column.identity is not None and column.identity.is_default:
        binder.access.check_reached(binder.sequence(column.identity.sequence_id), Right.USAGE | Right.UPDATE)


def check_used(binder: StatementBinder, target: Target, nodes: Sequence[exp.Expr | None]) -> bool:
    """Check that the user may read the target's columns that parts of the statement use.  Return whether there are any.

    Raises InsufficientPrivilegeError.
    """
    given = [node for node in nodes if node is not None]
    names = {column.name for node in given for column in node.find_all(exp.Column)}
    has_star = any(node.find(exp.Star) is not None for node in given)
    used = [column.column_id for column in target.table.columns if not column.hidden and (has_star or column.name in names)]
    if used and not binder.access.may(target.table, Right.SELECT):
        binder.access.check(target.table, Right.SELECT, used)
    return bool(used)
