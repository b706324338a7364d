"""The table or view that a statement writes: its columns for the statement's names, and its rights and policies.

    UPDATE v SET x = 1 WHERE y > 0      v: SELECT a AS x, a + b AS y FROM t WHERE c      ─▶      UPDATE t SET a = 1 WHERE c AND a + b > 0

A column of a view that is a column of its table has that column's DuckDB name.  The others are replaced by their expressions.  A view
with an INSTEAD OF trigger for the command is not expanded: it takes the place of the table.

Invariants:
- The user needs the rights on the relation that the statement names.  A view's owner needs them on the relation below it, and the owner's
  policies hold, unless the view has security_invoker.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import SHOWS_HIDDEN
from dsdb.sql.bind.queries.from_clause import base_source, rename_columns, with_hidden
from dsdb.sql.bind.queries.row_security import guarded
from dsdb.sql.bind.queries.scope import BaseSource, FromItem, PushdownSource, QueryScope, Relation, RelationColumn, columns_of
from dsdb.sql.bind.queries.select import bind_outputs
from dsdb.sql.bind.queries.state import Clause, NamedTable, QueryState, allow_clauses
from dsdb.sql.bind.scalars.coerce import as_view_column, coerce
from dsdb.sql.bind.stored.reading import reference_of, view_query
from dsdb.sql.bind.writes.bound_write import MERGE
from dsdb.sql.bind.writes.target_table import find_relation
from dsdb.sql.catalog.code.triggers import replaces_writes
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import SECURITY_BARRIER, check_option_of, is_on
from dsdb.sql.catalog.policies import DELETE, INSERT, SELECT, UPDATE
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.errors import DuplicateColumnError, FeatureNotSupportedError, ObjectNotInStateError, SqlSyntaxError, UndefinedColumnError
from dsdb.sql.ir.relational import Output, Select
from dsdb.sql.ir.rewriting import column_names, with_columns
from dsdb.sql.ir.scalars import ColumnRef, Scalar, conjunction, conjuncts_of
from dsdb.sql.parse.parser import position_of
from dsdb.sql.rows.client_tables import transition_key
from dsdb.sql.types.sql_type import TEXT, UNKNOWN
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.queries.views import as_referenced, bind_view, enter_view
    from dsdb.sql.bind.writes.updatable_views import why_read_only


class _Layer(NamedTuple):
    """The table, or a view above it.  access: the rights of the role that references it.  condition: a view's WHERE."""

    table: TableDescriptor
    access: Access | None
    columns: tuple[RelationColumn, ...]
    condition: Scalar | None = None


class WrittenRelation:
    """The relation that a statement writes.  verb: for errors about views, as in `insert into`; command: as in `insert`."""

    source: BaseSource
    """The table, under the rights that it is written with."""

    def __init__(self, state: QueryState, node: exp.Expr, verb: str, command: str) -> None:
        """Raises UndefinedTableError, FeatureNotSupportedError, WrongObjectTypeError, ObjectNotInStateError."""
        if type(node) is not exp.Table or isinstance(node.this, exp.Func | exp.Parameter):
            raise FeatureNotSupportedError("only a table can be written to", position=position_of(node))
        allow_clauses(node, "this", "db", "catalog", "alias", "only")
        if not node.db and transition_key(node.name) in state.context.given:
            raise FeatureNotSupportedError(f'relation "{node.name}" cannot be the target of a modifying statement')
        self._state, self._verb, self._command, self._position = state, verb, command, position_of(node)
        self._layers: list[_Layer] = []
        """From the table upwards."""
        self.computed: dict[str, Scalar] = {}
        """The expressions of virtual columns and of the views' other columns, by DuckDB name."""
        reference = reference_of(node)
        referenced = None if reference is None else state.catalog.table_by_id(reference.table_id)
        self.named = referenced or find_relation([part.name for part in node.parts], state.names, verb, position=self._position)
        columns, alias = self._open(self.named, node), node.alias
        if SHOWS_HIDDEN.is_on(node):
            columns = with_hidden(columns, self.named)
        if state.is_definition:
            ids = {found.duckdb_name: each.column_id for found, each in zip(columns, self.named.columns)}
            state.named[self._position or 0] = NamedTable(self.named, ids)
        if reference is not None:
            columns, alias = as_referenced(columns, self.named, reference), alias or reference.name
        qualifier = () if alias else (state.database, schema_name(state.catalog, self.named))
        stored, alias = None if self.named.is_view or reference is not None else self.named, alias or self.named.name
        returned = "OLD" if command == DELETE else "NEW"
        self.relation = Relation(alias=alias, columns=columns, qualifier=qualifier, row_type=self.named, table=stored, returned=returned)
        if self.source.tree is not None:
            self.relation = self.source.with_tree(self.relation)
        self.table = self.source.table
        state.note_names(self.relation)

    def _open(self, table: TableDescriptor, node: exp.Expr) -> tuple[RelationColumn, ...]:
        """Add the layers of a table or view, and return its columns.  node: names it."""
        condition = None
        if table.is_view and not replaces_writes(table.triggers, self._command):
            columns, condition = self._open_view(table)
            columns = columns_of(table, columns)
        else:
            is_only = bool(node.args.get("only")) or (self._command == INSERT and table.partition_key is None)
            self.source = base_source(self._state, table, is_only=is_only)
            columns, self.computed = self._state.with_virtual(self.source, self.source.columns)
        self._layers.append(_Layer(table, self._state.row_access, columns, condition))
        return columns

    def _open_view(self, view: TableDescriptor) -> tuple[tuple[RelationColumn, ...], Scalar | None]:
        state, query = self._state, view_query(view, self._state.names).unnest()
        reason = why_read_only(query, state.catalog)
        if self._command == MERGE and (reason or any(replaces_writes(view.triggers, each) for each in (INSERT, UPDATE, DELETE))):
            detail = reason or "It has an INSTEAD OF trigger."
            raise FeatureNotSupportedError(f'cannot execute MERGE on relation "{view.name}"', detail=detail)
        if reason is not None:
            hint = f"To enable writing, provide an INSTEAD OF {self._command.upper()} trigger."
            raise ObjectNotInStateError(f'cannot {self._verb} view "{view.name}"', detail=reason, hint=hint, position=self._position)
        node = query.args["from_"].this
        reference = reference_of(node)
        assert reference is not None, "the view is simple"
        below = state.catalog.table_by_id(reference.table_id)
        assert below is not None, "the view is simple"
        with enter_view(state, view):
            columns = rename_columns(as_referenced(self._open(below, node), below, reference), node.args.get("alias"), node.name)
            qualifier = () if node.alias else (state.database, reference.schema)
            scope = QueryScope((Relation(alias=node.alias or node.name, columns=columns, qualifier=qualifier),), columns)
            where = query.args.get("where")
            condition = None if where is None else self.expanded(state.condition(where.this, scope, Clause.WHERE))
            outputs = bind_outputs(state, query.expressions, scope, Clause.SELECT)
        own = []
        for (found, value), declared in zip(outputs, view.columns, strict=True):
            is_virtual = isinstance(value, ColumnRef) and value.name in self.source.virtual
            value = value if is_virtual else self.expanded(coerce(value, TEXT) if value.type == UNKNOWN else value)
            name = value.name if isinstance(value, ColumnRef) else found.duckdb_name
            if name not in self.source.positions and not is_virtual:
                self.computed[name] = value
            own.append(msgspec.structs.replace(found, name=declared.name, duckdb_name=name, type=value.type))
        return tuple(own), condition

    def expanded(self, tree: Scalar) -> Scalar:
        """Return a bound tree with expressions in place of the views' computed columns."""
        return with_columns(tree, self.computed) if self.computed else tree

    def item(self) -> FromItem:
        """Return the relation as the first item of a FROM, and note that the statement reads its table."""
        if self.table.is_view:
            return self._view_item()
        self._state.sources.append(self.source)
        return FromItem(tree=self.source.item(), relations=(self.relation,), visible=self.relation.columns, filterable=(self.source,))

    def _view_item(self) -> FromItem:
        """Return the rows of a view with INSTEAD OF triggers, under the DuckDB names that the write has for them."""
        state = self._state
        outside, state.row_access = state.row_access, self.source.access
        bound = bind_view(state, self.table)
        state.row_access = outside
        values = list(map(as_view_column, bound.values(), [each.type for each in self.table.columns]))
        rows = Select(tuple(map(Output, self.source.positions, values)), state.derived(bound.tree))
        passed = {name: value.name for name, value in rows.outputs if isinstance(value, ColumnRef)}
        filterable = [
            PushdownSource(table, {name: own for name, own in passed.items() if own in table.positions}) for table in bound.filterable
        ]
        tree = state.derived(rows)
        return FromItem(tree=tree, relations=(self.relation,), visible=self.relation.columns, filterable=tuple(filterable))

    # ---- Columns ----

    def column(self, node: exp.Expr) -> RelationColumn:
        """Return the column that SET or a column list names.  Raises UndefinedColumnError."""
        name = node.name
        found = next((each for each in self.relation.columns if each.name == name and not each.hidden), None)
        if found is None:
            raise UndefinedColumnError(f'column "{name}" of relation "{self.named.name}" does not exist', position=position_of(node))
        return found

    def columns(self, nodes: Sequence[exp.Expr]) -> list[RelationColumn]:
        """Return the columns of INSERT's list; without a list, all.  Raises UndefinedColumnError, DuplicateColumnError."""
        found: dict[str, RelationColumn] = {}
        for node in nodes:
            if node.name in found:
                raise DuplicateColumnError(f'column "{node.name}" specified more than once', position=position_of(node))
            found[node.name] = self.column(node)
        return list(found.values()) or [each for each in self.relation.columns if not each.hidden]

    def positions(self, columns: Iterable[RelationColumn]) -> list[int]:
        """Return the positions in the table of columns that get values.  Raises FeatureNotSupportedError, SqlSyntaxError."""
        found: dict[int, None] = {}
        for each in columns:
            name = each.duckdb_name
            position = self.source.virtual[name] if name in self.source.virtual else self.source.positions.get(name)
            if position is None:
                detail = "View columns that are not columns of their base relation are not updatable."
                raise FeatureNotSupportedError(f'cannot {self._verb} column "{each.name}" of view "{self.named.name}"', detail=detail)
            if position in found:
                raise SqlSyntaxError(f'multiple assignments to same column "{self.table.columns[position].name}"')
            found[position] = None
        return list(found)

    # ---- Rights and policies ----

    def check(self, right: Right, positions: Collection[int] = ()) -> None:
        """Check a right on the relation, or on the columns at some positions of its table.  Raises InsufficientPrivilegeError."""
        self._check(right, {self._layers[0].columns[position].duckdb_name for position in positions})

    def check_reads(self, names: Collection[str]) -> bool:
        """Check the right to read the relation's columns among some DuckDB names.  Return whether there are any."""
        own = {name for name in names if name in self.source.positions or name in self.computed}
        if own:
            self._check(Right.SELECT, own)
        return bool(own)

    def _check(self, right: Right, names: set[str]) -> None:
        for table, access, columns, _ in reversed(self._layers):
            if access is not None and not access.may(table, right):
                ids = [column.column_id for column, found in zip(table.columns, columns) if found.duckdb_name in names]
                (access.check if table is self.named else access.check_reached)(table, right, ids)
            names = names | column_names(
                [
                    self.computed[each.duckdb_name]
                    for each in columns
                    if each.duckdb_name in names & {*self.computed} - {*self.source.virtual}
                ]
            )

    def restrict(self, commands: Sequence[str]) -> list[Scalar]:
        """Apply the policies for some commands, and the conditions of security barriers.  Return the conditions of the other views."""
        if self.table.is_view:
            return [part for layer in self._layers for part in conjuncts_of(layer.condition)]
        policy, conditions = self._state.row_policy(self.source, commands), list[Scalar]()
        for layer in self._layers:
            conditions += conjuncts_of(layer.condition)
            # The join of a MERGE may be an outer one, so every view must hide its rows before it.
            if layer.table.is_view and (self._command == MERGE or is_on(layer.table.parameters, SECURITY_BARRIER)):
                policy, conditions = conjunction(guarded(policy, conditions)), []
        self.source.policy = policy
        return conditions

    def policies(self, commands: Sequence[str], *, of_new_rows: bool) -> list[Scalar]:
        """Bind the policies for some commands, as conditions on a row of the table."""
        found = [self._state.row_policy(self.source, (each,), of_new_rows=of_new_rows and each != SELECT) for each in commands]
        return [policy for policy in found if policy is not None]

    def checked_views(self) -> list[tuple[TableDescriptor, Scalar]]:
        """Return the views whose conditions new rows must satisfy, from the table upwards, each with its condition."""
        found, is_cascaded = [], False
        for view, _, _, condition in reversed(self._layers[1:]):
            option = check_option_of(view.parameters)
            is_cascaded = is_cascaded or option == "cascaded"
            if condition is not None and (is_cascaded or option is not None):
                found.append((view, condition))
        return found[::-1]
