"""NOT NULL as a constraint with a name, as in PostgreSQL 18.

A column stores only what differs from the default, so the tables of earlier versions have these constraints without a migration:

    nullable    not_null
    False       None                 table_column_not_null
    False       name="required"      the name was given, inherited, or kept through a RENAME
    True        is_valid=False       NOT VALID: writes refuse NULL, and queries still expect it

Invariants:
- The constraints of a table have different names.  A NOT NULL gives way, because sessions as 15 do not know of its name.
- Sessions as 15 store no generated names.

Not here: the actions of ALTER TABLE (`dsdb.sql.ddl.tables.not_nulls`).
"""

from collections.abc import Callable, Sequence
from itertools import count
from typing import NamedTuple

from msgspec.structs import replace

from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.descriptors import ColumnDescriptor, NotNullDescriptor, TableDescriptor
from dsdb.sql.errors import DuplicateObjectError
from dsdb.sql.text.names import generated_name, quoted_name

_PLAIN = NotNullDescriptor()


class NotNullConstraint(NamedTuple):
    """The NOT NULL of a column."""

    name: str
    column: ColumnDescriptor
    stored: NotNullDescriptor

    @property
    def is_valid(self) -> bool:
        """Whether all rows satisfy it."""
        return not self.column.nullable

    @property
    def definition(self) -> str:
        """The text that follows its name, without NOT VALID."""
        return f"NOT NULL {quoted_name(self.column.name)}{' NO INHERIT' * self.stored.is_no_inherit}"

    def clause(self, *, is_named: bool) -> str:
        """Return it as a clause of its column."""
        return f"CONSTRAINT {quoted_name(self.name)} " * is_named + "NOT NULL" + " NO INHERIT" * self.stored.is_no_inherit


def not_nulls(table: TableDescriptor, is_taken: Callable[[str], object] = lambda _: False) -> dict[str, NotNullConstraint]:
    """Return the constraints of a table by the names of their columns.  is_taken: rules out more generated names."""
    columns = [each for each in table.columns if each.is_required and not each.hidden and table.query is None]
    taken = {table.primary.name, *[each.name for each in table.row_constraints]}
    taken |= {each.name for each in table.indexes if each.is_constraint}
    given, found = {each.not_null.name for each in columns if each.not_null}, dict[str, NotNullConstraint]()
    for column in columns:
        stored = column.not_null or _PLAIN
        if not (name := stored.name) or name in taken:
            names = (generated_name(table.name, column.name, f"not_null{number or ''}") for number in count())
            name = next(each for each in names if each not in taken and each not in given and not is_taken(each))
        taken.add(name)
        found[column.name] = NotNullConstraint(name, column, stored)
    return found


def find_not_null(table: TableDescriptor, name: str) -> NotNullConstraint | None:
    """Find a constraint by its name."""
    return next((each for each in not_nulls(table).values() if each.name == name), None)


def inheritable_not_nulls(*parents: TableDescriptor) -> dict[str, NotNullConstraint]:
    """Return the constraints that a child of some tables has, by column.  The first parent gives the name."""
    return {name: each for parent in reversed(parents) for name, each in not_nulls(parent).items() if not each.stored.is_no_inherit}


def direct_parents(table: TableDescriptor, catalog: Catalog) -> list[TableDescriptor]:
    """Return the tables that a table inherits from, or is a partition of."""
    return list(filter(None, map(catalog.table_by_id, table.parent_ids)))


def inherited_count(name: str, parents: Sequence[TableDescriptor]) -> int:
    """Return how many parents pass on a NOT NULL for a column."""
    return sum(column.passes_not_null for parent in parents if (column := parent.column(name)) is not None)


def lacks_not_null(column: ColumnDescriptor, inherited: ColumnDescriptor) -> bool:
    """Tell whether a column has no NOT NULL that can stand for that of its parent."""
    return inherited.passes_not_null and (not column.passes_not_null or column.nullable > inherited.nullable)


def is_local(table: TableDescriptor, column: ColumnDescriptor, parents: Sequence[TableDescriptor]) -> bool:
    """Tell whether a column keeps its NOT NULL when the parents drop theirs."""
    stored = (column.not_null or _PLAIN).is_local
    return not inherited_count(column.name, parents) or (column.is_local and table.partition_of is None if stored is None else stored)


def changed_not_null(column: ColumnDescriptor, **changes: object) -> ColumnDescriptor:
    """Return a column with some fields of its NOT NULL changed."""
    new = replace(column.not_null or _PLAIN, **changes)
    return replace(column, not_null=None if new == _PLAIN else new)


def with_not_null(table: TableDescriptor, column: str, **changes: object) -> TableDescriptor:
    """Do the same in a table."""
    return replace(table, columns=tuple([changed_not_null(each, **changes) if each.name == column else each for each in table.columns]))


def with_fixed_names(table: TableDescriptor, before: TableDescriptor | None, catalog: Catalog) -> TableDescriptor:
    """Store the names that do not follow from those of a new or altered table and its columns.  Raises DuplicateObjectError."""
    known = {} if before is None else {each.column.column_id: each for each in not_nulls(before).values()}

    def kept(column: ColumnDescriptor) -> ColumnDescriptor:
        old = known.get(column.column_id)
        if old is None or not column.is_required or old.stored.name != (column.not_null or _PLAIN).name:
            return column
        return changed_not_null(column, name=old.name)

    def fixed(found: NotNullConstraint) -> ColumnDescriptor:
        if found.stored.name not in ("", found.name):
            raise DuplicateObjectError(f'constraint "{found.stored.name}" for relation "{table.name}" already exists')
        is_default = found.name == generated_name(table.name, found.column.name, "not_null")
        return changed_not_null(found.column, name="" if is_default else found.name)

    def is_taken(name: str) -> bool:
        # Default names collide too: when they are cut, and between a column b_c of a and a column c of a_b.
        finders = (catalog.tables_with_constraint, catalog.tables_with_default_not_null)
        return any(number != table.table_id for find in finders for number in find(schema_of(table), name))

    new = not_nulls(replace(table, columns=tuple(map(kept, table.columns))), is_taken)
    return replace(table, columns=tuple([fixed(new[each.name]) if each.name in new else each for each in table.columns]))
