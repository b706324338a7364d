"""Reads the definition of a new table, or of what ALTER TABLE adds to one, into a plan; only ids are missing from its descriptor.

Invariants:
- Each clause is either used or refused.
- Expressions are bound once here, so a table with an invalid expression is never created.

Not here: UNIQUE, CHECK and foreign keys (`constraints`), which are added to the table when the catalogue for it is known.
"""

from collections.abc import Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.bind.definitions.constraints import add_constraint, is_same_key, primary_key_name
from dsdb.sql.bind.definitions.expressions import stored_expression
from dsdb.sql.bind.definitions.indexes import read_storage
from dsdb.sql.bind.definitions.sequences import column_sequence
from dsdb.sql.bind.queries.state import refuse_clauses
from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import (
    ColumnDescriptor,
    IdentityKind,
    IndexColumn,
    IndexDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.search_path import TEMPORARY_SCHEMA
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import (
    DuplicateColumnError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    InvalidParameterError,
    InvalidTableDefinitionError,
    ProgramLimitError,
    SqlSyntaxError,
    UndefinedColumnError,
)
from dsdb.sql.limits import COLUMNS_MAX
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.sequence_options import SequenceOptions, identity_options
from dsdb.sql.parse.tables.storage_clauses import COMPRESSION, parameters_of
from dsdb.sql.parse.word_reader import DESCENDING
from dsdb.sql.types.sql_type import BIGINT, INT, SMALLINT, SqlType, TypeName
from dsdb.sql.types.type_ids import entry_of

ROW_ID = "rowid"
"""Name of the hidden key column of a table without a primary key."""
_SERIAL = {"SERIAL": INT, "BIGSERIAL": BIGINT, "SMALLSERIAL": SMALLINT}
_KINDS = "PRIMARY KEY, UNIQUE, NOT NULL, NULL, DEFAULT, CHECK, REFERENCES GENERATED … AS IDENTITY and GENERATED ALWAYS AS (…) STORED"


class ColumnPlan(msgspec.Struct, kw_only=True):
    """A new column.

    sequence: options of its own sequence, or None; used_sequence: id of the sequence in its DEFAULT nextval(…), or None.
    """

    descriptor: ColumnDescriptor
    is_always: bool = False
    is_serial: bool = False
    sequence: SequenceDescriptor | None = None
    used_sequence: int | None = None
    expression: exp.Expr | None = None
    """Its DEFAULT or generation expression.  The descriptor has an empty text for it until all columns are known."""


class TablePlan(msgspec.Struct, kw_only=True):
    """A new table, or one with additions.  The ids of the table and its sequences are still 0.

    base: the table that ALTER TABLE adds something to, or None; columns, key and constraints are then the new ones.
    """

    name: str
    columns: list[ColumnPlan]
    key: list[tuple[str, bool]]
    key_name: str
    constraints: list[tuple[str | None, exp.Expr]]
    """Name, if it has one, and definition of each constraint besides PRIMARY KEY and NOT NULL."""
    binder: StatementBinder
    base: TableDescriptor | None = None
    buckets: int = 0
    """Of a hash-sharded primary key."""
    is_key_named: bool = False
    """Whether the statement has given `key_name`."""
    key_parameters: tuple[str, ...] = ()
    parameters: tuple[str, ...] = ()
    is_unlogged: bool = False

    def constrained(self, table: TableDescriptor, catalog: Catalog) -> TableDescriptor:
        """Return the table, from `descriptor`, with its new constraints.  Raises SqlErrors."""
        if not self.is_key_named:
            table = msgspec.structs.replace(table, primary=msgspec.structs.replace(table.primary, name=primary_key_name(table, catalog)))
        # A foreign key may refer to any key of its table.  Default names give way to the names in the statement.
        for name, node in sorted(self.constraints, key=lambda each: (isinstance(each[1], exp.ForeignKey), each[0] is None)):
            if not (name is None and is_same_key(table, node)):
                table = add_constraint(table, name, node, catalog, self.binder.for_catalog(catalog))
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
                name=self.key_name,
                columns=tuple(IndexColumn(by_name[name], descending) for name, descending in self.key),
                buckets=self.buckets,
                parameters=self.key_parameters,
            ),
            parameters=self.parameters,
            is_unlogged=self.is_unlogged,
            next_column_id=len(columns) + 1,
            next_index_id=2,
        )

    def extended(self, sequence_ids: Sequence[int]) -> TableDescriptor:
        """Return `base` with the additions.  Its layout does not have the new columns yet."""
        assert self.base is not None, "of ALTER TABLE"
        columns = self._numbered(self.base.next_column_id, sequence_ids)
        return msgspec.structs.replace(
            self.base,
            columns=(*self.base.columns, *columns),
            next_column_id=self.base.next_column_id + len(columns),
        )

    def _numbered(self, first_id: int, sequence_ids: Sequence[int]) -> list[ColumnDescriptor]:
        ids = iter(sequence_ids)
        columns = []
        for number, column in enumerate(self.columns, start=first_id):
            identity = IdentityKind(next(ids), column.is_always, column.is_serial) if column.sequence is not None else None
            if column.used_sequence is not None:
                identity = IdentityKind(column.used_sequence, is_default=True)
            columns.append(msgspec.structs.replace(column.descriptor, column_id=number, identity=identity))
        return columns


class _Reader:
    """Reads the elements of a CREATE TABLE, or of ALTER TABLE … ADD."""

    def __init__(self, name: str, binder: StatementBinder, base: TableDescriptor | None = None) -> None:
        self._binder = binder
        self.plan = TablePlan(name=name, columns=[], key=[], key_name=f"{name}_pkey", constraints=[], binder=binder, base=base)
        self._has_key = base is not None and not any(base.column_by_id(part.column_id).hidden for part in base.primary.columns)

    def read(self, elements: Sequence[exp.Expr]) -> TablePlan:
        """Return the plan of the table."""
        constraints: list[tuple[str | None, exp.Expr]] = []
        for element in elements:
            match element:
                case exp.ColumnDef():
                    constraints += self._column(element)
                case exp.Constraint():
                    constraints += [(element.this.name, part) for part in element.expressions]
                case _:
                    constraints.append((None, element))
        for name, constraint in constraints:
            self._constraint(name, constraint)
        if not self._has_key and self.plan.base is None:
            self._add_row_id()
        if len(self.plan.columns) + (0 if self.plan.base is None else len(self.plan.base.columns)) > COLUMNS_MAX:
            raise ProgramLimitError(f"tables can have at most {COLUMNS_MAX} columns")
        self._store_expressions()
        return self.plan

    def _column(self, node: exp.ColumnDef) -> list[tuple[str | None, exp.Expr]]:
        refuse_clauses(node, "this", "kind", "constraints")
        name = node.name
        if self.plan.base is not None and self.plan.base.column(name) is not None:
            message = f'column "{name}" of relation "{self.plan.name}" already exists'
            raise DuplicateColumnError(message, position=position_of(node))
        if any(column.descriptor.name == name for column in self.plan.columns):
            raise DuplicateColumnError(f'column "{name}" specified more than once', position=position_of(node))
        if node.kind is None:
            raise SqlSyntaxError(f'column "{name}" has no type', position=position_of(node))
        serial = _SERIAL.get(node.kind.this.name if isinstance(node.kind.this, exp.DType) else "")
        column_type = serial or self._binder.type_named(node.kind)
        column = ColumnPlan(descriptor=ColumnDescriptor(column_id=0, name=name, type=column_type, nullable=serial is None))
        if COMPRESSION in node.meta:
            column.descriptor = msgspec.structs.replace(
                column.descriptor, compression=checked_compression(node.meta[COMPRESSION], column_type)
            )
        if serial is not None:
            column.sequence, column.is_serial = self._own_sequence(name, column_type), True
        self.plan.columns.append(column)
        later: list[tuple[str | None, exp.Expr]] = []
        for constraint in node.args.get("constraints") or ():
            constraint_name = constraint.this.name if constraint.args.get("this") else None
            self._column_constraint(column, constraint.kind, constraint_name, later)
        return later

    def _column_constraint(self, column: ColumnPlan, kind: exp.Expr, name: str | None, later: list[tuple[str | None, exp.Expr]]) -> None:
        column_name = column.descriptor.name
        match kind:
            case exp.NotNullColumnConstraint():
                is_null = bool(kind.args.get("allow_null"))
                if is_null and column.sequence is not None:
                    raise SqlSyntaxError(f'conflicting NULL/NOT NULL declarations for column "{column_name}" of table "{self.plan.name}"')
                column.descriptor = msgspec.structs.replace(column.descriptor, nullable=is_null)
            case exp.PrimaryKeyColumnConstraint():
                parameters = kind.args.get("include") or exp.IndexParameters()
                if kind.args.get("options") == ["USING HASH"]:
                    parameters.set("using", exp.var("HASH"))
                    kind.set("options", None)
                refuse_clauses(kind, "desc", "include")
                key = exp.PrimaryKey(expressions=[exp.to_identifier(column_name, quoted=True)], include=parameters)
                key.meta.update(kind.meta)
                later.append((name, key))
            case exp.DefaultColumnConstraint():
                self._default(column, kind.this)
            case exp.CheckColumnConstraint():
                later.append((name, kind))
            case exp.ComputedColumnConstraint():
                refuse_clauses(kind, "this")
                self._generated(column, kind.this)
            case exp.GeneratedAsIdentityColumnConstraint():
                self._identity(column, kind)
            case exp.UniqueColumnConstraint():
                kind.set("this", exp.Schema(expressions=[exp.to_identifier(column_name, quoted=True)]))
                later.append((name, kind))
            case exp.Reference():
                later.append((name, exp.ForeignKey(expressions=[exp.to_identifier(column_name, quoted=True)], reference=kind)))
            case exp.CollateColumnConstraint() if kind.name.upper() in ("C", "POSIX", "DEFAULT"):
                pass
            case _:
                what = kind.sql(dialect="postgres")
                raise FeatureNotSupportedError(f'column constraint "{what}" is not supported', hint=f"Supported are {_KINDS}.")

    def _default(self, column: ColumnPlan, node: exp.Expr) -> None:
        if column.sequence is not None or column.descriptor.default is not None or column.used_sequence is not None:
            raise SqlSyntaxError(f'multiple default values specified for column "{column.descriptor.name}" of table "{self.plan.name}"')
        sequence = self._binder.sequence_call(node)
        if sequence is not None:
            column.used_sequence = sequence.sequence_id
            return
        if not isinstance(node, exp.Null):
            column.descriptor, column.expression = msgspec.structs.replace(column.descriptor, default=""), node

    def _identity(self, column: ColumnPlan, kind: exp.Expr) -> None:
        refuse_clauses(kind, "this", "start", "expression")
        if kind.args.get("expression") is not None:
            raise SqlSyntaxError("a generated column must be STORED", position=position_of(kind))
        if column.sequence is not None or column.descriptor.default is not None:
            raise SqlSyntaxError(f'both default and identity specified for column "{column.descriptor.name}" of table "{self.plan.name}"')
        if not column.descriptor.type.is_integer:
            raise InvalidParameterError("identity column type must be smallint, integer, or bigint")
        column.is_always = bool(kind.args.get("this"))
        column.descriptor = msgspec.structs.replace(column.descriptor, nullable=False)
        column.sequence = self._own_sequence(column.descriptor.name, column.descriptor.type, identity_options(kind))

    def _generated(self, column: ColumnPlan, node: exp.Expr) -> None:
        what = f'column "{column.descriptor.name}" of table "{self.plan.name}"'
        if column.descriptor.generated is not None:
            raise SqlSyntaxError(f"multiple generation clauses specified for {what}", position=position_of(node))
        if column.sequence is not None or column.used_sequence is not None or column.descriptor.default is not None:
            raise SqlSyntaxError(f"both default and generation expression specified for {what}", position=position_of(node))
        column.descriptor, column.expression = msgspec.structs.replace(column.descriptor, generated=""), node

    def _own_sequence(self, column: str, column_type: SqlType, options: SequenceOptions | None = None) -> SequenceDescriptor:
        return column_sequence(f"{self.plan.name}_{column}_seq", column_type, options)

    def _constraint(self, name: str | None, node: exp.Expr) -> None:
        match node:
            case exp.PrimaryKey():
                self._primary_key(name, node)
            case _:
                self.plan.constraints.append((name, node))

    def _primary_key(self, name: str | None, node: exp.PrimaryKey) -> None:
        if self._has_key:
            raise InvalidTableDefinitionError(f'multiple primary keys for table "{self.plan.name}" are not allowed')
        self._has_key = True
        self.plan.buckets, self.plan.key_parameters = _storage_of(node)
        if name is not None:
            self.plan.key_name, self.plan.is_key_named = name, True
        for part in node.expressions:
            descending = bool(part.meta.get(DESCENDING))
            column_name = part.name
            column = next((column for column in self.plan.columns if column.descriptor.name == column_name), None)
            known = None if self.plan.base is None else self.plan.base.column(column_name)
            if column is None and (known is None or known.hidden):
                raise UndefinedColumnError(f'column "{column_name}" named in key does not exist', position=position_of(part))
            if any(column_name == other for other, _ in self.plan.key):
                raise DuplicateColumnError(f'column "{column_name}" appears twice in primary key constraint', position=position_of(part))
            if column is not None:
                column.descriptor = msgspec.structs.replace(column.descriptor, nullable=False)
            self.plan.key.append((column_name, descending))

    def _add_row_id(self) -> None:
        name = ROW_ID
        while any(column.descriptor.name == name for column in self.plan.columns):
            name += "_"
        hidden = ColumnDescriptor(column_id=0, name=name, type=BIGINT, nullable=False, hidden=True)
        self.plan.columns.append(ColumnPlan(descriptor=hidden, sequence=self._own_sequence(name, BIGINT)))
        self.plan.key.append((name, False))

    def _store_expressions(self) -> None:
        sequences = [1] * sum(column.sequence is not None for column in self.plan.columns)
        table = self.plan.descriptor(0, 0, sequences) if self.plan.base is None else self.plan.extended(sequences)
        for column in self.plan.columns:
            described = column.descriptor
            if column.expression is None:
                continue
            if described.generated is None:
                default = stored_expression(column.expression, Use.DEFAULT, table, self._binder, described)
                column.descriptor = msgspec.structs.replace(described, default=default)
            else:
                _check_generated(column.expression, described, table)
                generated = stored_expression(column.expression, Use.GENERATED, table, self._binder, described)
                column.descriptor = msgspec.structs.replace(described, generated=generated)


def _check_generated(node: exp.Expr, column: ColumnDescriptor, table: TableDescriptor) -> None:
    """Check that a generated column has no default, and depends on ordinary columns only."""
    if column.default is not None:
        raise SqlSyntaxError(f'both default and generation expression specified for column "{column.name}" of table "{table.name}"')
    for name in sorted({part.name for part in node.find_all(exp.Column)}):
        other = table.column(name)
        if other is not None and other.generated is not None:
            raise InvalidObjectDefinitionError(
                f'cannot use generated column "{name}" in column generation expression',
                detail="A generated column cannot reference another generated column.",
            )


def _storage_of(node: exp.PrimaryKey) -> tuple[int, tuple[str, ...]]:
    """Read USING HASH and WITH of a PRIMARY KEY, and refuse other options.  The parser leaves empty nodes for options that are absent."""
    refuse_clauses(node, "include", "expressions", "this")
    parameters = node.args.get("include") or exp.IndexParameters()
    if any(value and name != "using" for name, value in parameters.args.items()):
        raise FeatureNotSupportedError("PRIMARY KEY takes no other options than USING HASH and WITH", position=position_of(node))
    return read_storage(parameters, parameters_of(node))


def checked_compression(name: str, type_: SqlType) -> str:
    """Return a method of compression as a column has it.  Raises InvalidParameterError, FeatureNotSupportedError."""
    if name == "default":
        return ""
    if type_.element is None and entry_of(type_).storage == "p":
        raise FeatureNotSupportedError(f"column data type {type_.plain} does not support compression")
    if name not in ("pglz", "lz4"):
        raise InvalidParameterError(f'invalid compression method "{name}"')
    return name


def read_table(name: str, elements: Sequence[exp.Expr], binder: StatementBinder) -> TablePlan:
    """Read the elements of a CREATE TABLE.  Raises SqlErrors."""
    return _Reader(name, binder).read(elements)


def read_additions(table: TableDescriptor, elements: Sequence[exp.Expr], binder: StatementBinder) -> TablePlan:
    """Read the elements that ALTER TABLE adds to a table.  Raises SqlErrors."""
    return _Reader(table.name, binder, table).read(elements)


def check_storable(name: str, type_: SqlType) -> None:
    """Raise InvalidTableDefinitionError if no column of a table or view can have the type."""
    if type_.name is TypeName.RECORD:
        raise InvalidTableDefinitionError(f'column "{name}" has pseudo-type record')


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
