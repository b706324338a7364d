"""Reads the definition of a new table, or the columns and constraints that ALTER TABLE adds to one.

Invariants:
- Expressions are bound once here, so a table with an invalid expression is never created.

Not here: UNIQUE, CHECK and foreign keys (`constraints`), which are added to the table when the catalogue for it is known.
"""

from collections import Counter
from collections.abc import Mapping, Sequence, Set
from contextlib import suppress
from typing import Any

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.constraints import add_constraint, primary_key_name, repeats_key
from dsdb.sql.bind.definitions.expressions import stored_expression
from dsdb.sql.bind.definitions.indexes import read_storage
from dsdb.sql.bind.definitions.inheritance import Heritage, check_may_inherit
from dsdb.sql.bind.definitions.inherited_parts import inherited_column
from dsdb.sql.bind.definitions.sequences import column_sequence, restart_value, row_id_sequence
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    IdentityKind,
    IndexColumn,
    IndexDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.not_nulls import changed_not_null, inheritable_not_nulls
from dsdb.sql.catalog.search_path import TEMPORARY_SCHEMA
from dsdb.sql.catalog.stored.texts import Use, ids_in
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateColumnError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    InvalidParameterError,
    InvalidTableDefinitionError,
    ProgramLimitError,
    SqlSyntaxError,
    UndefinedColumnError,
    UndefinedTableError,
)
from dsdb.sql.notice import Notice
from dsdb.sql.parse.schema.constraints import Constraint, ForeignKey, Timing, Unique
from dsdb.sql.parse.schema.indexes import ColumnName
from dsdb.sql.parse.schema.sequences import SequenceOptions
from dsdb.sql.parse.schema.tables import ColumnDefinition, Default, Generated, Identity, NotNull, Nullable, TableElement
from dsdb.sql.parse.trees import find_all
from dsdb.sql.resources.limits import COLUMNS_MAX
from dsdb.sql.text.names import generated_name
from dsdb.sql.types.builtin.numeric import with_nan
from dsdb.sql.types.collation import INDETERMINATE, IndeterminateCollationError
from dsdb.sql.types.sql_type import BIGINT, INT, SMALLINT, SqlType
from dsdb.sql.types.type_ids import entry_of, type_modifier
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Kind

_replace = msgspec.structs.replace

ROW_ID = "rowid"
"""Name of the hidden key column of a table without a primary key."""
_SERIAL = {"SERIAL": INT, "BIGSERIAL": BIGINT, "SMALLSERIAL": SMALLINT}


class TableDefinition(msgspec.Struct, frozen=True, kw_only=True):
    """A new table, or the additions of ALTER TABLE.  The ids of its columns, and of the `sequences` that they own, are still 0."""

    name: str
    columns: tuple[ColumnDescriptor, ...] = ()
    sequences: tuple[SequenceDescriptor, ...] = ()
    """In the order of their columns."""
    first_values: tuple[int | None, ...] = ()
    """For each of `sequences`, the value of its option RESTART."""
    key: tuple[tuple[str, bool], ...] = ()
    """Name of each column of a new primary key, and whether it descends."""
    key_name: str | None = None
    """None for a default one."""
    buckets: int = 0
    """Of a hash-sharded primary key."""
    key_parameters: tuple[str, ...] = ()
    key_tablespace_id: int = 0
    key_included: tuple[str, ...] = ()
    """The columns of INCLUDE.  The primary index has all columns anyway."""
    constraints: tuple[Constraint, ...] = ()
    """Besides PRIMARY KEY and NOT NULL."""
    inherits_from: tuple[int, ...] = ()
    inherited_checks: tuple[CheckDescriptor, ...] = ()
    notices: tuple[Notice, ...] = ()
    """About merged columns."""
    late_defaults: tuple[tuple[str, exp.Expr], ...] = ()
    """The columns whose defaults name a missing relation, which may be one of `sequences`."""

    def with_late_defaults(self, table: TableDescriptor, binder: StatementBinder) -> TableDescriptor:
        """Return the table, from `descriptor`, with these defaults.  binder: knows the new sequences.  Raises SqlErrors."""
        nodes, columns = dict(self.late_defaults), list(table.columns)
        for at, column in enumerate(columns):
            if column.name in nodes:
                default, identity = bind_default(nodes[column.name], table, column, binder)
                columns[at] = _replace(column, default=default, identity=identity)
        return _replace(table, columns=tuple(columns))

    def constrained(self, table: TableDescriptor, catalog: Catalog, binder: StatementBinder) -> TableDescriptor:
        """Return the table, from `descriptor`, with its constraints.  Raises SqlErrors."""
        table = _replace(table, primary=_replace(table.primary, name=self.key_name or primary_key_name(table, catalog)))
        # A foreign key may refer to any key of its table.  Default names give way to the names in the statement.
        for new in sorted(self.constraints, key=lambda each: (isinstance(each, ForeignKey), each.name is None)):
            if not repeats_key(table, new):
                table = add_constraint(table, new, catalog, binder.for_catalog(catalog))
        return table

    def descriptor(self, table_id: int, database_id: int, sequence_ids: Sequence[int]) -> TableDescriptor:
        """Return the descriptor.  sequence_ids: ids of the columns' own sequences, in the order of the columns."""
        columns = self._numbered(1, sequence_ids)
        by_name = {column.name: column.column_id for column in columns}
        return TableDescriptor(
            table_id=table_id,
            database_id=database_id,
            name=self.name,
            version=1,
            columns=tuple(columns),
            primary=IndexDescriptor(
                index_id=1,
                name=self.key_name or f"{self.name}_pkey",
                columns=tuple(IndexColumn(by_name[name], descending) for name, descending in self.key),
                buckets=self.buckets,
                tablespace_id=self.key_tablespace_id,
                parameters=self.key_parameters,
                stored=tuple([by_name[name] for name in self.key_included]),
            ),
            next_column_id=len(columns) + 1,
            next_index_id=2,
            inherits_from=self.inherits_from,
            checks=self.inherited_checks,
        )

    def extended(self, base: TableDescriptor, sequence_ids: Sequence[int]) -> TableDescriptor:
        """Return a table with the new columns.  Its layout does not have them yet."""
        columns = self._numbered(base.next_column_id, sequence_ids)
        return _replace(base, columns=(*base.columns, *columns), next_column_id=base.next_column_id + len(columns))

    def _numbered(self, first_id: int, sequence_ids: Sequence[int]) -> list[ColumnDescriptor]:
        ids = iter(sequence_ids)
        columns = []
        for number, column in enumerate(self.columns, start=first_id):
            identity = column.identity
            if identity is not None and not identity.sequence_id:
                identity = _replace(identity, sequence_id=next(ids))
            columns.append(_replace(column, column_id=number, identity=identity))
        return columns


class _Column(msgspec.Struct, kw_only=True):
    """A column that is being read.  sequence: its own; first_value: of that sequence's option RESTART."""

    descriptor: ColumnDescriptor
    sequence: SequenceDescriptor | None = None
    first_value: int | None = None
    expression: exp.Expr | None = None
    """Its DEFAULT or generation expression.  The descriptor has an empty text for it until all columns are known."""

    def change(self, **fields: Any) -> None:
        self.descriptor = _replace(self.descriptor, **fields)


class _Reader:
    """Reads the elements of a CREATE TABLE, or of ALTER TABLE … ADD to `base`."""

    def __init__(self, name: str, binder: StatementBinder, base: TableDescriptor | None = None, *, is_partitioned: bool = False) -> None:
        self._is_partitioned = is_partitioned or (base is not None and base.partition_key is not None)
        self.inherited: Mapping[str, ColumnDescriptor] = {}
        """The columns of a new partition, which the elements only add clauses to."""
        self.parents: Sequence[TableDescriptor] = ()
        self._name, self._binder, self._base = name, binder, base
        self._columns: list[_Column] = []
        self._table = TableDefinition(name=name)
        self._has_key = base is not None and base.declared_key is not None

    def read(self, elements: Sequence[TableElement], heritage: Heritage | None = None) -> TableDefinition:
        """Return the definition."""
        constraints, others = list[Constraint | NotNull](), list[Constraint]()
        for element in elements:
            constraints += self._column(element) if isinstance(element, ColumnDefinition) else [element]
        if heritage is not None:
            self._merge(heritage, [each for each in elements if isinstance(each, ColumnDefinition)])
        for constraint in constraints:
            match constraint:
                # A DEFERRABLE key is a secondary index, and so is that of a partitioned table.
                case Unique(is_key=True) if not (constraint.timing.is_deferrable or self._is_partitioned):
                    self._primary_key(constraint)
                case NotNull():
                    self._require(constraint)
                case _:
                    others.append(constraint)
        if self.parents:
            self._inherit_not_nulls({each.column.name for each in constraints if isinstance(each, NotNull)})
        if not self._has_key and self._base is None:
            self._add_row_id()
        if len(self._columns) + (0 if self._base is None else len(self._base.columns)) > COLUMNS_MAX:
            raise ProgramLimitError(f"tables can have at most {COLUMNS_MAX} columns")
        self._store_expressions()
        return _replace(self._with_columns(), constraints=tuple(others))

    def _merge(self, heritage: Heritage, definitions: Sequence[ColumnDefinition]) -> None:
        """Put the inherited columns before the table's own."""
        own, merged = {each.descriptor.name: each for each in self._columns}, list[_Column]()
        with_defaults = {each.name for each in definitions if Default in map(type, each.clauses)}
        for name in heritage.columns:
            known = own.pop(name, None)
            descriptor = heritage.merged(name, None if known is None else known.descriptor, has_default=name in with_defaults)
            merged.append(_Column(descriptor=descriptor) if known is None else _replace(known, descriptor=descriptor))
        self._columns = [*merged, *own.values()]

    def _require(self, new: NotNull) -> None:
        name = new.column
        column = next((each for each in self._columns if each.descriptor.name == name.name), None)
        if column is None:
            raise UndefinedColumnError(f'column "{name.name}" of relation "{self._name}" does not exist', position=name.position)
        column.change(nullable=False)
        if new.name:
            column.descriptor = changed_not_null(column.descriptor, name=new.name)
        if new.is_no_inherit:
            column.descriptor = changed_not_null(column.descriptor, is_no_inherit=True)

    def _inherit_not_nulls(self, declared: Set[str]) -> None:
        """Give the columns the NOT NULL of the parents.  declared: the columns that have one of their own."""
        above = inheritable_not_nulls(*self.parents)
        is_named = self._binder.session.settings.postgres.names_not_null
        for column in [each for each in self._columns if each.descriptor.name in above]:
            column.change(nullable=False)
            own = column.descriptor
            if not own.passes_not_null:
                raise DatatypeMismatchError(f'cannot define not-null constraint with NO INHERIT on inherited column "{own.name}"')
            if is_named and own.name in declared:
                column.descriptor = changed_not_null(own, is_local=True)
            elif is_named:
                column.descriptor = changed_not_null(own, is_local=False, name=above[own.name].name)

    def _with_columns(self) -> TableDefinition:
        return _replace(
            self._table,
            columns=tuple([column.descriptor for column in self._columns]),
            sequences=tuple([column.sequence for column in self._columns if column.sequence is not None]),
            first_values=tuple([column.first_value for column in self._columns if column.sequence is not None]),
        )

    def _column(self, new: ColumnDefinition) -> list[Constraint | NotNull]:
        """Add a column, and return the constraints in its definition."""
        name, type_node = new.name, new.type.this
        self._check_name_is_free(new)
        serial = _SERIAL.get(type_node.name if isinstance(type_node, exp.DType) else "")
        column_type = self._stored_type(new, serial or self._binder.type_named(new.type))
        column = _Column(descriptor=ColumnDescriptor(column_id=0, name=name, type=column_type, nullable=serial is None))
        if name in self.inherited:
            column.descriptor = self.inherited[name]
            if any(isinstance(clause, Default) for clause in new.clauses):
                column.change(default=None, identity=None)
        if new.storage is not None:
            column.change(storage=checked_storage(new.storage, column_type))
        if new.compression is not None:
            column.change(compression=checked_compression(new.compression, column_type))
        if serial is not None:
            self._add_sequence(column, IdentityKind(0, is_default=True))
        self._columns.append(column)
        self._check_clauses(new, is_serial=serial is not None)
        for clause in new.clauses:
            match clause:
                case Default():
                    self._default(column, clause.expression)
                case Generated():
                    column.change(generated="", is_virtual=clause.is_virtual)
                    column.expression = clause.expression
                case Identity():
                    self._identity(column, clause)
        return [clause for clause in new.clauses if isinstance(clause, Constraint | NotNull)]

    def _check_name_is_free(self, new: ColumnDefinition) -> None:
        if self._base is not None and self._base.column(new.name) is not None:
            raise DuplicateColumnError(f'column "{new.name}" of relation "{self._name}" already exists', position=new.position)
        if any(column.descriptor.name == new.name for column in self._columns):
            raise DuplicateColumnError(f'column "{new.name}" specified more than once', position=new.position)

    def _stored_type(self, new: ColumnDefinition, declared: SqlType) -> SqlType:
        """Return the type of a new column with its collation, and with NaN if it allows that.  Raises SqlErrors."""
        column_type = self._binder.database.keyed(self._binder.names.collated(declared, new.collation))
        if new.allows_nan:
            column_type = nan_type(column_type)
        elif self._binder.context.allows_nan:
            column_type = with_nan(column_type)
        check_storable(new.name, column_type)
        return column_type

    def _check_clauses(self, new: ColumnDefinition, *, is_serial: bool) -> None:
        """Check that the clauses of a column do not contradict each other.  Raises SqlSyntaxError."""
        counts = Counter(map(type, new.clauses))
        defaults, identities, generated = counts[Default] + is_serial, counts[Identity], counts[Generated]
        is_required = is_serial or identities or counts[NotNull]
        faults = {
            "conflicting NULL/NOT NULL declarations": is_required and counts[Nullable],
            "multiple default values specified": defaults > 1,
            "multiple identity specifications": identities > 1,
            "multiple generation clauses specified": generated > 1,
            "both default and generation expression specified": defaults and generated,
            "both identity and generation expression specified": identities and generated,
        }
        for fault, is_so in faults.items():
            if is_so:
                raise SqlSyntaxError(f'{fault} for column "{new.name}" of table "{self._name}"', position=new.position)

    def _default(self, column: _Column, node: exp.Expr) -> None:
        if column.descriptor.identity is not None:
            raise SqlSyntaxError(f'both default and identity specified for column "{column.descriptor.name}" of table "{self._name}"')
        with suppress(UndefinedTableError):  # `_store_expressions` meets it again
            if (sequence := self._binder.sequence_call(node)) is not None:
                column.change(identity=IdentityKind(sequence.sequence_id, is_default=True))
                return
        if not _is_no_default(node, column.descriptor.type):
            column.descriptor, column.expression = _replace(column.descriptor, default=""), node

    def _identity(self, column: _Column, identity: Identity) -> None:
        if column.sequence is not None or column.descriptor.default is not None:
            raise SqlSyntaxError(f'both default and identity specified for column "{column.descriptor.name}" of table "{self._name}"')
        if not column.descriptor.type.is_integer or column.descriptor.type.domain is not None:
            raise InvalidParameterError("identity column type must be smallint, integer, or bigint")
        column.change(nullable=False)
        if column.descriptor.identity is None:  # released versions let an earlier DEFAULT nextval(…) win
            self._add_sequence(column, IdentityKind(0, identity.is_always), identity.options)

    def _add_sequence(self, column: _Column, identity: IdentityKind, options: SequenceOptions | None = None) -> None:
        column.sequence = column_sequence(generated_name(self._name, column.descriptor.name, "seq"), column.descriptor.type, options)
        column.first_value = restart_value(column.sequence, options)
        column.change(identity=identity)

    def _primary_key(self, new: Unique) -> None:
        if self._has_key:
            raise InvalidTableDefinitionError(f'multiple primary keys for table "{self._name}" are not allowed')
        self._has_key = True
        buckets, parameters = read_storage(new.method, new.parameters)
        key: list[tuple[str, bool]] = []
        for column_name, position, descending in new.columns:
            column = self._key_column(column_name, position)
            if any(column_name == other for other, _ in key):
                raise DuplicateColumnError(f'column "{column_name}" appears twice in primary key constraint', position=position)
            if column is not None:
                column.change(nullable=False)
            key.append((column_name, descending))
        for each in new.included:
            self._key_column(each.name, each.position)
        included = tuple([each.name for each in new.included])
        self._table = _replace(
            self._table,
            key=tuple(key),
            key_name=new.name,
            buckets=buckets,
            key_parameters=parameters,
            key_included=included,
            key_tablespace_id=self._binder.tablespace_id(new.tablespace),
        )

    def _key_column(self, name: str, position: int | None) -> _Column | None:
        """Return a new column that a key names; None for one that the table has already.  Raises UndefinedColumnError."""
        column = next((column for column in self._columns if column.descriptor.name == name), None)
        known = None if self._base is None else self._base.column(name)
        if column is None and (known is None or known.hidden):
            raise UndefinedColumnError(f'column "{name}" named in key does not exist', position=position)
        return column

    def _add_row_id(self) -> None:
        name = ROW_ID
        while any(column.descriptor.name == name for column in self._columns):
            name += "_"
        hidden = ColumnDescriptor(column_id=0, name=name, type=BIGINT, nullable=False, hidden=True)
        column = _Column(descriptor=hidden)
        if not self._is_partitioned:
            column.descriptor, column.sequence = _replace(hidden, identity=IdentityKind(0)), row_id_sequence(f"{self._name}_{name}_seq")
        self._columns.append(column)
        self._table = _replace(self._table, key=((name, False),))

    def _store_expressions(self) -> None:
        new = self._with_columns()
        ids = [1] * len(new.sequences)
        table = new.descriptor(0, 0, ids) if self._base is None else new.extended(self._base, ids)
        for column in self._columns:
            described = column.descriptor
            if column.expression is None:
                continue
            if described.generated is not None:
                column.change(generated=generation_text(column.expression, described, table, self._binder))
                continue
            try:
                column.change(default=stored_expression(column.expression, Use.DEFAULT, table, self._binder, described))
            except UndefinedTableError:
                if self._base is not None or all(each.sequence is None or each.descriptor.hidden for each in self._columns):
                    raise
                self._table = _replace(self._table, late_defaults=(*self._table.late_defaults, (described.name, column.expression)))


def _is_no_default(node: exp.Expr, type_: SqlType) -> bool:
    """Tell whether a DEFAULT is not kept.  NULL overrides the default of a domain, and PostgreSQL keeps it for a type with a length."""
    return isinstance(node, exp.Null) and type_.domain is None and (type_modifier(type_) < 0 or type_.kind is Kind.INTERVAL)


def nan_type(type_: SqlType) -> SqlType:
    """Return the type of a column with ALLOW NAN.  Raises DatatypeMismatchError."""
    if type_.has_domain or (type_.element or type_).kind is not Kind.DECIMAL:
        raise DatatypeMismatchError(f"ALLOW NAN needs a column of type numeric, not {type_}")
    return with_nan(type_)


def generation_text(node: exp.Expr, column: ColumnDescriptor, table: TableDescriptor, binder: StatementBinder) -> str:
    """Check the expression of a generated column, and return its stored text.  Raises SqlErrors."""
    for name in sorted({part.name for part in find_all(node, exp.Column)}):
        other = table.column(name)
        if other is not None and other.generated is not None:
            raise InvalidObjectDefinitionError(
                f'cannot use generated column "{name}" in column generation expression',
                detail="A generated column cannot reference another generated column.",
            )
    calls = len(binder.context.called)
    text = stored_expression(node, Use.GENERATED, table, binder, column)
    # The function would run with the rights of each reader.
    if column.is_virtual and (binder.context.called[calls:] or any(map(binder.names.type_by_id, ids_in(text)))):
        raise FeatureNotSupportedError("generation expression uses a user-defined function or type", hint="Make the column STORED.")
    return text


def checked_storage(name: str, type_: SqlType) -> str:
    """Return a storage mode as a column has it.  Raises InvalidParameterError, FeatureNotSupportedError."""
    if name == "default":
        return ""
    if name not in ("plain", "main", "external", "extended"):
        raise InvalidParameterError(f'invalid storage type "{name}"')
    if name != "plain" and type_.element is None and entry_of(type_).storage == "p":
        raise FeatureNotSupportedError(f"column data type {type_.general_name} can only have storage PLAIN")
    return name


def checked_compression(name: str, type_: SqlType) -> str:
    """Return a method of compression as a column has it.  Raises InvalidParameterError, FeatureNotSupportedError."""
    if name == "default":
        return ""
    if type_.element is None and entry_of(type_).storage == "p":
        raise FeatureNotSupportedError(f"column data type {type_.general_name} does not support compression")
    if name not in ("pglz", "lz4"):
        raise InvalidParameterError(f'invalid compression method "{name}"')
    return name


def check_storable(name: str, type_: SqlType) -> None:
    """Raise InvalidTableDefinitionError if no column of a table or view can have the type."""
    if type_.is_pseudo:
        raise InvalidTableDefinitionError(f'column "{name}" has pseudo-type {type_}')
    if type_.item_collation == INDETERMINATE:
        message = f'no collation was derived for column "{name}" with collatable type {type_}'
        raise IndeterminateCollationError(message, hint="Use the COLLATE clause to set the collation explicitly.")


def checked_parts(parts: Sequence[str], binder: StatementBinder, *, is_temporary: bool) -> tuple[str, ...]:
    """Return the name of a new relation with the schema of temporary objects if it is one.

    Raises InvalidTableDefinitionError, InvalidSchemaNameError, FeatureNotSupportedError.
    """
    if not is_temporary:
        binder.names.new_place(parts)
        return tuple(parts)
    binder.names.check_database(parts)
    if len(parts) > 1 and parts[-2] != TEMPORARY_SCHEMA:
        raise InvalidTableDefinitionError("cannot create temporary relation in non-temporary schema")
    return TEMPORARY_SCHEMA, parts[-1]


def read_table(name: str, elements: Sequence[TableElement], binder: StatementBinder, *, is_partitioned: bool = False) -> TableDefinition:
    """Read the elements of a CREATE TABLE.  Raises SqlErrors."""
    return _Reader(name, binder, is_partitioned=is_partitioned).read(elements)


def read_child(name: str, elements: Sequence[TableElement], parents: Sequence[TableDescriptor], binder: StatementBinder) -> TableDefinition:
    """Read the elements of CREATE TABLE … INHERITS.  Raises SqlErrors."""
    for parent in parents:
        check_may_inherit(parent, binder)
    heritage, ids = Heritage(parents), tuple([each.table_id for each in parents])
    reader = _Reader(name, binder)
    reader.parents = parents
    table = reader.read(elements, heritage)
    return _replace(table, inherits_from=ids, inherited_checks=tuple(heritage.checks.values()), notices=tuple(heritage.notices))


def read_partition(
    name: str, elements: Sequence[TableElement], parent: TableDescriptor, binder: StatementBinder, *, is_partitioned: bool
) -> TableDefinition:
    """Read the elements of CREATE TABLE … PARTITION OF.  A leaf also gets the primary key of its parent.  Raises SqlErrors."""
    reader, given = _Reader(name, binder, is_partitioned=is_partitioned), dict[str, ColumnDefinition]()
    reader.parents = [parent]
    reader.inherited = {column.name: inherited_column(column) for column in parent.columns if not column.hidden}
    for each in [each for each in elements if isinstance(each, ColumnDefinition)]:
        if each.name not in reader.inherited:
            raise UndefinedColumnError(f'column "{each.name}" does not exist', position=each.position)
        if given.setdefault(each.name, each) is not each:
            raise DuplicateColumnError(f'column "{each.name}" specified more than once', position=each.position)
        if any(isinstance(clause, Identity | Generated) for clause in each.clauses):
            raise FeatureNotSupportedError("identity and generated columns are not supported on partitions", position=each.position)
    columns = [given.get(each) or ColumnDefinition(name=each, type=exp.DataType(this=exp.DType.TEXT)) for each in reader.inherited]
    constraints = [each for each in elements if not isinstance(each, ColumnDefinition)]
    if (key := parent.declared_key) is not None and key.unique and not is_partitioned:
        names = [
            tuple([ColumnName(parent.column_by_id(each).name) for each in ids])
            for ids in ([part.column_id for part in key.columns], key.stored)
        ]
        constraints.append(
            Unique(
                name=None,
                is_key=True,
                columns=names[0],
                included=names[1],
                nulls_distinct=True,
                method="btree",
                parameters=(),
                timing=Timing(False, False),
            )
        )
    return reader.read([*columns, *constraints])


def read_addition(table: TableDescriptor, element: TableElement, binder: StatementBinder) -> TableDefinition:
    """Read a column or constraint that ALTER TABLE adds to a table, after its earlier actions.  Raises SqlErrors."""
    return _Reader(table.name, binder, table).read([element])


def table_for_rows(name: str, columns: Sequence[tuple[str, SqlType]], binder: StatementBinder) -> TableDefinition:
    """Define a table for the rows of a query, by the names and types of its columns.  Raises SqlErrors."""
    nodes = [ColumnDefinition(name=each, type=exp.DataType(this=exp.DType.TEXT)) for each, _ in columns]
    table = read_table(name, nodes, binder)
    typed = [_replace(column, type=binder.database.keyed(type_)) for column, (_, type_) in zip(table.columns, columns)]
    return _replace(table, columns=(*typed, table.columns[-1]))


def bind_default(
    node: exp.Expr | None, table: TableDescriptor, column: ColumnDescriptor, binder: StatementBinder
) -> tuple[str | None, IdentityKind | None]:
    """Return `default` and `identity` of a column that gets another default, or none.  Raises SqlErrors."""
    if node is None or _is_no_default(node, column.type):
        return None, None
    if (sequence := binder.sequence_call(node)) is not None:
        return None, IdentityKind(sequence.sequence_id, is_default=True)
    return stored_expression(node, Use.DEFAULT, table, binder, column), None
