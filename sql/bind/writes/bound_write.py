"""A bound write: a query over the rows that it has written.

    UPDATE t SET a = a + u.b FROM u WHERE t.id = u.id RETURNING a, u.b

    SELECT a, b FROM ┬ Modify         has the `Write`; its rows: the new row of t, and b
                     ├ source         SELECT all columns of t, b FROM t, u WHERE t.id = u.id
                     └ values         0: a + b, cast to the type of a

    command                  a row of the source                                  a row of `Modify`
    INSERT                   the given values                                     the new row
    UPDATE, DELETE, MERGE    the old row (NULLs if there is none), other columns  the new or deleted row, the same other columns

A `Write` refers to scalars by their numbers, so that all of them lie in the tree, where planning and rewriting find them.  The old and the
new row have the same DuckDB names.

Invariants:
- Every scalar that is stored has the type of its column.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.writes.partition_keys import PartitionKeys
from dsdb.sql.bind.writes.target_table import RowConstraints, WriteTarget
from dsdb.sql.bind.writes.triggers import BoundTriggers
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.relational import Modify
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import IndexEntries, TableWriter

MERGE = "merge"
NOTHING = "do nothing"
"""With INSERT, UPDATE and DELETE of `catalog.policies`, these are the commands of writes and their actions."""


class Check(NamedTuple):
    """A condition on a row of the table that must be true.  error: makes the error for other rows."""

    scalar: int
    error: Callable[[], SqlError]


class SequenceDefault(NamedTuple):
    """A column that takes the next value of a sequence.  rows: the numbers of the rows of VALUES that do; None: all rows."""

    position: int
    sequence: SequenceDescriptor
    rows: frozenset[int] | None = None


class Action(msgspec.Struct, frozen=True, kw_only=True):
    """The action for the source rows that satisfy its condition, and that no earlier action has taken.

    values: the scalar for the column at each of `positions`.  old_checks, new_checks: the policies for the old and the new row.
    view_checks: those of WITH CHECK OPTION, which follow the table's constraints.
    """

    command: str
    condition: int | None = None
    positions: tuple[int, ...] = ()
    values: tuple[int, ...] = ()
    numbered: tuple[SequenceDefault, ...] = ()
    old_checks: tuple[Check, ...] = ()
    new_checks: tuple[Check, ...] = ()
    view_checks: tuple[Check, ...] = ()

    @property
    def assigned(self) -> tuple[int, ...]:
        """The positions of all columns that it sets."""
        return (*self.positions, *(each.position for each in self.numbered))


class Conflict(NamedTuple):
    """ON CONFLICT.  arbiters: the unique indexes that it names.  update: None for DO NOTHING; it sees the old row, then `excluded`."""

    arbiters: tuple[IndexEntries, ...]
    update: Action | None = None
    excluded: tuple[str, ...] = ()
    checks_inserted_only: bool = False
    """Whether constraints and policies hold only for the proposed rows that are inserted, and not for all as in PostgreSQL."""
    has_target: bool = True
    """False if it names no index, so that it also means those that only a partition has."""
    unproved: tuple[tuple[IndexEntries, Sequence[Scalar]], ...] = ()
    given: Sequence[Scalar] = ()
    """Partial indexes with the conjuncts of their predicates, and those of the clause's WHERE, which has parameters.  The planner adds
    the indexes to the arbiters whose predicates follow from the values of a run."""


class BoundRule(NamedTuple):
    """A rule.  condition, values: over `columns`, the old row followed by the new one.  insertion: takes the values; None for NOTHING."""

    descriptor: RuleDescriptor
    columns: Sequence[ResultColumn]
    condition: Scalar | None
    values: Sequence[Scalar] = ()
    insertion: "ImpliedWrite | None" = None


class Write(msgspec.Struct, frozen=True, kw_only=True):
    """The changes of one statement to one table."""

    command: str
    target: WriteTarget
    writer: TableWriter
    rules: RowConstraints
    names: tuple[str, ...]
    """The DuckDB names of all columns of the table."""
    actions: tuple[Action, ...]
    is_returning: bool
    is_statement: bool
    """Whether it is the statement itself, and not a part of its WITH."""
    returns_versions: bool = False
    """Whether the rows of `Modify` end with `versions`."""
    may_repeat_rows: bool = False
    """Whether a join may give a row of the table several times."""
    conflict: Conflict | None = None
    triggers: BoundTriggers | None = None
    partitions: PartitionKeys | None = None
    """Of a partitioned table: they route each row to its leaf."""
    bounds: PartitionKeys | None = None
    """Of a partition: they check its partition constraint."""
    table_rules: tuple[BoundRule, ...] = ()
    """Those of CREATE RULE."""
    is_ordered: bool = False
    """Whether each row must take all steps before the next one begins, because of its uses of sequences (`sequence_order`)."""
    orders_source: bool = False
    """Whether its source has such uses too."""
    row_outputs: tuple[int, ...] = ()
    """The scalars of RETURNING with such uses.  Their values are the last columns of `Modify`."""
    carried: frozenset[int] = frozenset()
    """Positions of the columns whose old values it does not need (`carried_columns`)."""

    @property
    def table(self) -> TableDescriptor:
        """The table whose rows it changes, also through views; or the view whose INSTEAD OF triggers take its place."""
        return self.target.table

    @property
    def deletes(self) -> bool:
        """Whether an action deletes rows."""
        return any(action.command == DELETE for action in self.actions)

    @property
    def key_of(self) -> Callable[[Row], bytes]:
        """The function that returns the key of a stored row, which the other columns of the source may follow."""
        return self.target.rows.key if self.partitions is None else self.partitions.key_of

    def versions(self, command: str, old: Row, written: Row) -> Row:
        """Return the old row, the new row and the action (`actions.RowVersions`), if RETURNING uses these."""
        if not self.returns_versions:
            return ()
        width = len(self.names)
        absent = (None,) * width
        return (*(absent if command == INSERT else old[:width]), *(absent if command == DELETE else written[:width]), command.upper())


class ImpliedWrite(NamedTuple):
    """A write with one action.  scalars: those that it refers to by number; given: the columns of its source."""

    write: Write
    scalars: list[Scalar]
    given: list[ResultColumn]


def write_of(node: Modify) -> Write:
    """Return the `Write` of a node."""
    assert isinstance(node.write, Write), node
    return node.write
