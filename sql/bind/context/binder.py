"""Binds the parts of a statement for the plans: names to tables, expressions to compiled functions, queries to bound queries.

Invariants:
- One StatementBinder binds one statement.  The first context that needs a parameter's type decides it.
"""

from collections.abc import Callable, Mapping, Sequence
from copy import copy
from functools import partial
from typing import TypeAlias

from dsdb.sql.bind.context.session import Session, current_database, names_of
from dsdb.sql.bind.context.synchronous_calls import CallCompiler, with_computed_calls
from dsdb.sql.bind.facts import KEEPS_OIDS
from dsdb.sql.bind.queries.scope import QueryScope, Relation, RelationColumn
from dsdb.sql.bind.queries.virtual_columns import with_virtual_values
from dsdb.sql.bind.queries.whole_query import WholeQuery, bind_whole_query, query_state
from dsdb.sql.bind.scalars.binder import BindContext, Scope
from dsdb.sql.bind.scalars.coerce import coerce, coerce_condition
from dsdb.sql.bind.scalars.collations import in_locale
from dsdb.sql.bind.scalars.domains import checking_domains
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.stored.reading import stored_tree, view_query
from dsdb.sql.bind.writes.assignments import assigned
from dsdb.sql.bind.writes.statement import bind_writing
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.domains import VALUE
from dsdb.sql.catalog.code.tablespaces import NO_DATABASE
from dsdb.sql.catalog.descriptors import ColumnDescriptor, DatabaseDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.options.tablespaces import PG_DEFAULT, tablespace_id_for
from dsdb.sql.catalog.postgres_versions import POSTGRES_15
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import ROOT, Right
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.errors import (
    BitLengthError,
    DatatypeMismatchError,
    FeatureNotSupportedError,
    NumericOutOfRangeError,
    StringTruncationError,
    UndefinedTableError,
)
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.ir.evaluate import compile_scalar, is_evaluable
from dsdb.sql.ir.properties import has_effects
from dsdb.sql.ir.rewriting import first_position
from dsdb.sql.ir.scalars import TESTED, ParameterTypes, Scalar, cast_of
from dsdb.sql.parse.dialect.nodes import without_parentheses
from dsdb.sql.parse.parser import ParsedStatement, position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.resources.context_values import ContextValues
from dsdb.sql.rows.client_tables import by_key
from dsdb.sql.text.names import checked_name_parts
from dsdb.sql.types.array_format import text_of_items
from dsdb.sql.types.sql_type import DATE, TEXT, TIMESTAMP, TIMESTAMPTZ, UNKNOWN, SqlType, array_of, stored_type
from dsdb.sql.types.styles.formats import Formats
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Datum

Compiled: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Datum]
"""Function of (row, parameters) that returns a datum."""

SERIAL_SEQUENCE = "pg_get_serial_sequence"
_FIXED = (Use.GENERATED, Use.INDEX_KEY, Use.INDEX_PREDICATE)
"""The expressions that must be immutable."""


class StatementBinder:
    """Binds the parts of one statement.  compile_call: for users' functions in constraints, generated columns and indexes."""

    def __init__(
        self, catalog: Catalog, session: Session, compile_call: CallCompiler, declared: Sequence[SqlType] = (), parameter_count: int = 0
    ) -> None:
        self.compile_call = compile_call
        self.catalog = catalog
        self.session = session
        self.database: DatabaseDescriptor = current_database(catalog, session)
        self.names = names_of(catalog, session)
        self.access = Access(catalog, session.current_user, None, session.settings.extension_schema_id)
        if session.current_user == session.user:
            self.access.check_database(self.database)
        self.parameter_types = ParameterTypes(declared)
        self.parameter_count = parameter_count
        self._fixed_formats: Formats | None = None
        # It must not refer to the binder: such a cycle would keep this version of the catalogue until the next garbage collection.
        self.context = BindContext(
            parameters=self.parameter_types,
            parameter_count=parameter_count,
            given=by_key(session.given_tables),
            search_path=self.names.path,
            has_schema=partial(_has_schema, self.names),
            postgres=session.settings.postgres,
            settings=partial(_session_values, session, self.names),
            find_type=partial(_find_type, self.names, self.access),
            access=self.access,
            allows_nan=session.settings["allow_nan"] == "on",
            has_wide_numerics=session.settings["wide_numerics"] == "on",
            is_seeded=session.random_values is not None,
            is_xmin_xid=session.settings.is_xmin_xid,
            names=self.names,
        )

    @property
    def is_replica(self) -> bool:
        """Whether the session's writes skip foreign keys and ordinary triggers."""
        return self.session.settings["session_replication_role"] == "replica"

    def for_catalog(self, catalog: Catalog) -> "StatementBinder":
        """Return a binder of the same statement for another version of the catalogue."""
        binder = copy(self)
        binder.catalog = catalog
        binder.names = names_of(catalog, self.session)
        binder.context = copy(self.context)
        binder.access = binder.context.access = Access(catalog, self.session.current_user, None, self.session.settings.extension_schema_id)
        binder.context.settings = partial(_session_values, self.session, binder.names)
        binder.context.find_type, binder.context.names = partial(_find_type, binder.names, binder.access), binder.names
        return binder

    def for_session(self, session: Session, catalog: Catalog) -> "StatementBinder":
        """Return a binder of the same statement for the current role and settings of a session."""
        binder = copy(self)
        binder.session = session
        return binder.for_catalog(catalog)

    def in_database(self, database: DatabaseDescriptor) -> "StatementBinder":
        """Return a binder for the stored texts of any database, whose types and routines it finds."""
        binder = self.for_catalog(self.catalog)
        binder.database = database
        binder.names = binder.context.names = Names(self.catalog, database.database_id, database.name, self.names.path)
        binder.context.find_type = partial(_find_type, binder.names, binder.access)
        return binder

    def check_calls(self, start: int = 0) -> None:
        """Check that the user may execute the functions that were bound without a check of rights, from an index of `context.called` on."""
        for routine in self.context.called[start:]:
            self.access.check_reached(routine, Right.EXECUTE)

    def as_root(self) -> "StatementBinder":
        """Return a binder of the same statement for work on all rows of a table, which policies would hide from its owner."""
        binder = copy(self)
        binder.context = copy(self.context)
        binder.access = binder.context.access = Access(self.catalog, ROOT.name, ROOT)
        return binder

    def in_zone(self, zone: str) -> "StatementBinder":
        """Return a binder of the same statement whose expressions take a time zone, instead of the session's settings."""
        binder = copy(self)
        binder._fixed_formats = Formats(zone)
        return binder

    def sequence(self, sequence_id: int) -> SequenceDescriptor:
        """Return a sequence by its id.  Raises UndefinedTableError."""
        found = self.catalog.sequence_by_id(sequence_id)
        if found is None:
            raise UndefinedTableError(f"sequence {sequence_id} does not exist")
        return found

    def sequence_named(self, parts: Sequence[str]) -> SequenceDescriptor:
        """Return a sequence by its dotted name.  Raises UndefinedTableError, WrongObjectTypeError."""
        return self.names.sequence(parts)

    def sequence_call(self, node: exp.Expr) -> SequenceDescriptor | None:
        """Return the sequence of an expression `nextval('name')`; None for any other expression."""
        node = without_parentheses(node)
        if not isinstance(node, exp.Anonymous) or node.name != "nextval" or len(node.expressions) != 1:
            return None
        if (found := self._sequence_of(node.expressions[0])) is not None:
            self.access.check(found, Right.USAGE | Right.UPDATE)
        return found

    def _sequence_of(self, node: exp.Expr) -> SequenceDescriptor | None:
        """Return the sequence that the argument of nextval names; None if each call looks it up.  Raises SqlErrors."""
        node, is_text = without_parentheses(node), False
        if isinstance(node, exp.Cast):
            is_text = self.type_named(node.to).is_text
            node = without_parentheses(node.this)
        if isinstance(node, exp.Anonymous) and node.name == SERIAL_SEQUENCE:
            found = self.serial_sequence(node)
            if found is None:
                raise UndefinedTableError("the column has no sequence of its own", position=position_of(node))
            return found
        if not isinstance(node, exp.Literal) or not node.is_string:
            return None
        parts = checked_name_parts(node.this)
        return None if is_text and self.names.relation(parts) is None else self.sequence_named(parts)

    def serial_sequence(self, call: exp.Anonymous) -> SequenceDescriptor | None:
        """Return the sequence that pg_get_serial_sequence('table', 'column') names: of an identity, or owned by the column."""
        arguments = [each.this if isinstance(each, exp.Cast) else each for each in call.expressions]
        if len(arguments) != 2 or not all(isinstance(each, exp.Literal) and each.is_string for each in arguments):
            raise FeatureNotSupportedError(f"{SERIAL_SEQUENCE} takes a table and a column in quotes", position=position_of(call))
        table = self.names.table(checked_name_parts(arguments[0].this), position=position_of(call))
        return self.names.serial_sequence(table, arguments[1].this)

    def tablespace_id(self, name: str, parent: TableDescriptor | None = None) -> int:
        """Return that of a table or index.  name: after TABLESPACE, or ""; parent: of a partition.  Raises SqlErrors."""
        if not name and parent is not None and parent.tablespace_id:
            return parent.tablespace_id
        # As in PostgreSQL, the setting has no effect once its tablespace is dropped.
        default = self.session.settings["default_tablespace"]
        if not name and default and (default == PG_DEFAULT.name or self.catalog.members_named(NO_DATABASE, default)):
            name = default
        return tablespace_id_for(name, self.database, self.catalog, self.access) if name else 0

    def type_named(self, node: exp.DataType) -> SqlType:
        """Return the type of a column's declaration.  Raises UndefinedObjectError, FeatureNotSupportedError."""
        type_ = type_from(node, self.context.find_type)
        return type_ if type_.is_pseudo else stored_type(type_)

    def bind_scalar(self, node: exp.Expr, scope: Scope, clause: str) -> Scalar:
        """Bind an expression.  If its type stays unknown, it is text."""
        with self.formats():
            bound = bind_scalar(node, scope, self.context.within(clause))
            return coerce(bound, TEXT) if bound.type.name is UNKNOWN.name else bound

    def bind_condition(self, node: exp.Expr, scope: Scope, clause: str) -> Scalar:
        """Bind an expression of type boolean."""
        with self.formats():
            return coerce_condition(bind_scalar(node, scope, self.context.within(clause)), clause)

    def bind_assignment(self, node: exp.Expr, scope: Scope, column: ColumnDescriptor, clause: str) -> Scalar:
        """Bind an expression, and cast it to the type of the column that it is assigned to.  Raises DatatypeMismatchError."""
        with self.formats():
            bound = bind_scalar(node, scope, self.context.within(clause))
            return assigned(bound, node, column, self.context)

    def bind_stored(self, text: str, use: Use, table: TableDescriptor, scope: Scope, column: ColumnDescriptor | None = None) -> Scalar:
        """Bind a stored expression of a table.  column: the one that gets its value.

        Indexes and generated columns are computed in UTC, so that all sessions compute the same values.  That matters for those of
        released versions, which allowed them to depend on the time zone.
        """
        bound = (self.in_zone("UTC") if use in _FIXED else self).bind_for(stored_tree(text, use, table, self.names), use, scope, column)
        return with_virtual_values(bound, table, scope, self.context) if isinstance(scope, QueryScope) else bound

    def bind_for(self, node: exp.Expr, use: Use, scope: Scope, column: ColumnDescriptor | None = None) -> Scalar:
        """Bind an expression that is stored, or going to be."""
        if use in _FIXED and not self.context.is_fixed:
            fixed = copy(self)
            fixed.context = copy(self.context)
            fixed.context.is_fixed, fixed.context.access, fixed.context.postgres = True, None, POSTGRES_15
            return fixed.bind_for(node, use, scope, column)
        if column is not None:
            try:
                return self.bind_assignment(node, scope, column, use.value)
            except NumericOutOfRangeError, StringTruncationError, BitLengthError:
                if use is not Use.DEFAULT:
                    raise
            return self._overflowing_default(node, scope, column.type.evaluated)
        if use is Use.TTL:
            return _as_expiry(self.bind_scalar(node, scope, use.value))
        return (self.bind_scalar if use is Use.INDEX_KEY else self.bind_condition)(node, scope, use.value)

    def _overflowing_default(self, node: exp.Expr, scope: Scope, type_: SqlType) -> Scalar:
        """Bind a constant that does not fit its column without folding the cast.  As in PostgreSQL, only the writes that use it fail."""
        with self.formats():
            bound = bind_scalar(node, scope, self.context.within(Use.DEFAULT.value))
            plain = type_.plain if type_.element is None else array_of(type_.element.plain)
            return cast_of(coerce(bound, plain) if bound.type.name is UNKNOWN.name else bound, type_)

    def bind_domain_check(self, text: str, value: SqlType) -> Scalar:
        """Bind the stored text of a domain's constraint, in which the value is the column TESTED of a type."""
        return self.bind_condition(stored_tree(text, Use.CHECK, None, self.names), value_scope(value), Use.CHECK.value)

    def formats(self) -> ContextValues:
        """Bind with the session's time zone and format of BYTEA, or with those of `in_zone`, with the database's locale and domains."""
        return in_formats(self._fixed_formats or self.session.settings.formats) | in_locale(self.database.locale) | checking_domains(self)

    def computed(self, bound: Scalar) -> Scalar:
        """Compile the calls of users' functions in an expression to synchronous ones.  Raises FeatureNotSupportedError."""
        may_call = self.context.called or has_effects(bound)
        return with_computed_calls(bound, self.catalog, self.session, self.compile_call) if may_call else bound

    def compile(self, bound: Scalar, columns: Mapping[str, int]) -> Compiled:
        """Compile a bound expression.  columns: position in the row by DuckDB name.  Raises FeatureNotSupportedError."""
        bound = self.computed(bound)
        if not is_evaluable(bound):
            raise FeatureNotSupportedError("this expression is only supported in queries", position=first_position(bound))
        return compile_scalar(bound, columns)

    def bind_query(self, node: exp.Expr) -> WholeQuery:
        """Bind a query."""
        with self.formats():
            return bind_whole_query(node, self.catalog, self.database.database_id, self.context)

    def bind_stored_rows(self, node: exp.Expr) -> WholeQuery:
        """Bind a query whose rows go into a table, so that objects keep their oids."""
        return self.bind_query(KEEPS_OIDS.put(copy_of(node)))

    def bind_writing(self, statement: ParsedStatement) -> WholeQuery:
        """Bind a statement that changes rows."""
        with self.formats():
            return bind_writing(statement, query_state(self.catalog, self.database.database_id, self.context), self)

    def bind_view(self, view: TableDescriptor) -> WholeQuery:
        """Bind the query of a materialised view."""
        with self.formats():
            context = self.context.within("this clause")
            context.access = None if self.context.access is None else self.context.access.of_role(view.owner_id)
            return bind_whole_query(KEEPS_OIDS.put(view_query(view, self.names)), self.catalog, self.database.database_id, context)


def value_scope(type_: SqlType) -> QueryScope:
    """Return the scope of a domain's constraint, which has only the value.  As in PostgreSQL, that lacks the domain's collation."""
    columns = (RelationColumn(name=VALUE, duckdb_name=TESTED, type=type_.with_collation(None)),)
    return QueryScope((Relation(alias="", columns=columns),), columns)


def _as_expiry(bound: Scalar) -> Scalar:
    """Check that the expression of a row TTL gives a point in time.  Raises DatatypeMismatchError."""
    if (type_ := bound.type.base).name not in (TIMESTAMPTZ.name, TIMESTAMP.name, DATE.name):
        raise DatatypeMismatchError(f"{Use.TTL.value} must be of type timestamp with time zone, timestamp or date, not {type_}")
    return bound


def _has_schema(names: Names, name: str) -> bool:
    return name in VIRTUAL_SCHEMAS or names.schema_id(name) is not None


def _find_type(names: Names, access: Access, parts: Sequence[str]) -> SqlType | None:
    """Find a type that the statement names.  Stored texts have ids instead.  Raises InsufficientPrivilegeError."""
    names.check_usage(parts, access)
    return names.type(parts)


def _session_values(session: Session, names: Names) -> Mapping[str, str | None]:
    """Return the values of current_database, current_user and the like."""
    schemas = names.current_schemas()
    return {
        "current_database": session.database,
        "current_catalog": session.database,
        "current_schema": names.current_schema(),
        "current_schemas": text_of_items(list(schemas)),
        "all_schemas": text_of_items([*names.implicit_schemas(), *schemas]),
        "current_user": session.current_user,
        "session_user": session.user,
        "user": session.current_user,
        "row_security": session.settings["row_security"],
        "version": f"PostgreSQL {session.settings['server_version']} dialect, {session.product}",
    }
