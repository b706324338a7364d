"""Merges the columns and CHECK constraints of the tables after INHERITS with those of a child, by PostgreSQL's rules.

    parents, in order ─▶ `Heritage` ─▶ the child's own definitions refine its columns, and add others after them

Not here: later changes of parents (`dsdb.sql.ddl.tables.inheritance`), and partitions (`inherited_parts`).
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.inherited_parts import inherited_column
from dsdb.sql.bind.scalars.collations import CollationMismatchError
from dsdb.sql.bind.stored.printer import expression_key, is_same_expression
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.inheritance import inheritable_checks, inheritable_columns
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateObjectError,
    DuplicateTableError,
    InvalidColumnDefinitionError,
    WrongObjectTypeError,
)
from dsdb.sql.notice import Notice
from dsdb.sql.types.builtin.numeric import NanError, with_nan

_replace = msgspec.structs.replace


def check_may_inherit(parent: TableDescriptor, binder: StatementBinder) -> None:
    """Check that the user may give a table a child.  Raises WrongObjectTypeError, InsufficientPrivilegeError."""
    if parent.query is not None:
        raise WrongObjectTypeError(f'inherited relation "{parent.name}" is not a table or foreign table')
    if parent.partition_key is not None or parent.partition_of is not None:
        raise WrongObjectTypeError(f'cannot inherit from {"partitioned table" if parent.partition_key else "partition"} "{parent.name}"')
    binder.access.check_owner(parent)


def check_nan_alike(parent: TableDescriptor, child: TableDescriptor) -> None:
    """Raise NanError for a column that allows NaN in only one of two tables.  The other then changes as for its first NaN."""
    for table, other in ((child, parent), (parent, child)):
        for name, column in inheritable_columns(table).items():
            if (twin := other.column(name)) is not None and column.type != twin.type == with_nan(column.type):
                error = NanError(f'column "{name}" allows NaN in table "{other.name}", but not in "{table.name}"')
                error.table_id, error.column = table.table_id, name
                error.hint = f'Run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN on "{table.name}".'
                raise error


def check_same_type(inherited: ColumnDescriptor, column: ColumnDescriptor, message: str) -> None:
    """Check that two columns can be merged.  message: has `{}` for the word that says what differs.  Raises SqlErrors."""
    if column.type != inherited.type and with_nan(column.type) == with_nan(inherited.type):
        hint = "Run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN on the other."
        raise DatatypeMismatchError(message.replace("{}", "type"), detail="Only one of the columns allows NaN.", hint=hint)
    if column.type.with_collation(None) != inherited.type.with_collation(None):
        raise DatatypeMismatchError(message.replace("{}", "type"), detail=f"{inherited.type} versus {column.type}")
    if column.type != inherited.type:
        raise CollationMismatchError(message.replace("{}", "collation"))
    # A query of the parent computes a virtual column for the rows of all its children.
    if (column.is_virtual and column.generated) != (inherited.is_virtual and inherited.generated):
        raise DatatypeMismatchError(message.replace("{}", "generation"))


class Heritage:
    """What a new table gets from its parents.  Raises SqlErrors if they conflict."""

    def __init__(self, parents: Sequence[TableDescriptor]) -> None:
        self.columns: dict[str, ColumnDescriptor] = {}
        self.checks: dict[str, CheckDescriptor] = {}
        self.notices: list[Notice] = []
        self._undecided: set[str] = set()
        """The columns for which the parents have different defaults or generation expressions."""
        for at, parent in enumerate(parents):
            if parent in parents[:at]:
                raise DuplicateTableError(f'relation "{parent.name}" would be inherited from more than once')
            for column in inheritable_columns(parent).values():
                self._add(_replace(inherited_column(column), is_local=False))
            for name, check in inheritable_checks(parent).items():
                known = self.checks.setdefault(name, _replace(check, comment=None, is_valid=check.is_enforced, is_local=False))
                if not is_same_expression(known.expression, check.expression):
                    raise DuplicateObjectError(f'check constraint name "{name}" appears multiple times but with different expressions')
                if check.is_enforced:
                    self.checks[name] = _replace(known, is_enforced=True, is_valid=True)

    def _add(self, column: ColumnDescriptor) -> None:
        known = self.columns.setdefault(name := column.name, column)
        if known is column:
            return
        self.notices.append(Notice(f'merging multiple inherited definitions of column "{name}"'))
        check_same_type(known, column, f'inherited column "{name}" has a {{}} conflict')
        if (known.generated is None) != (column.generated is None):
            raise DatatypeMismatchError(f'inherited column "{name}" has a generation conflict')
        if any(_source(known)) and any(_source(column)) and _source(known) != _source(column):
            self._undecided.add(name)
        self.columns[name] = _replace(known if any(_source(known)) else column, nullable=known.nullable and column.nullable)

    def merged(self, name: str, own: ColumnDescriptor | None, *, has_default: bool) -> ColumnDescriptor:
        """Return an inherited column.  own: the child's definition of it, if any; has_default: that says DEFAULT, perhaps NULL."""
        inherited = self.columns[name]
        overrides = own is not None and (has_default or own.identity is not None or own.generated is not None)
        if name in self._undecided and not overrides:
            what = "generation expressions" if inherited.generated else "default values"
            raise InvalidColumnDefinitionError(f'column "{name}" inherits conflicting {what}', hint="Specify a default explicitly.")
        if own is None:
            return inherited
        self.notices.append(Notice(f'merging column "{name}" with inherited definition'))
        if overrides and inherited.generated is not None:
            raise InvalidColumnDefinitionError(f'column "{name}" inherits from generated column but specifies its own values')
        if with_nan(own.type) == inherited.type:
            own = _replace(own, type=inherited.type)
        settings = {"storage": own.storage or inherited.storage, "compression": own.compression or inherited.compression}
        check_same_type(inherited, own if overrides else _replace(inherited, type=own.type), f'column "{name}" has a {{}} conflict')
        return _replace(own if overrides else inherited, nullable=own.nullable and inherited.nullable, is_local=True, **settings)


def _source(column: ColumnDescriptor) -> tuple[object, ...]:
    return expression_key(column.default), column.identity, expression_key(column.generated)
