"""Binds the parts that all writes share: the values of their actions, the checks of rows, RETURNING, and the `Modify`.

Invariants:
- Stored expressions are bound with the statement, so an invalid one fails before any row is written.
"""

import dataclasses
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import VARIABLE
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, Relation, RelationColumn, check_aliases
from dsdb.sql.bind.queries.select import bind_outputs
from dsdb.sql.bind.queries.state import Clause, QueryState, allow_clauses
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.rewritten_calls import MERGE_ACTION
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.bind.stored.reading import stored_tree
from dsdb.sql.bind.writes.assignments import assigned, assignments, generated_always, is_default
from dsdb.sql.bind.writes.bound_write import Action, Check, SequenceDefault, Write
from dsdb.sql.bind.writes.partition_keys import bind_bounds, bind_partitions
from dsdb.sql.bind.writes.replica_identity import check_replica_identity
from dsdb.sql.bind.writes.sequence_order import in_sequence_order
from dsdb.sql.bind.writes.target_table import RowConstraints, TableBinder, WriteTarget, bind_writer, check_default, policy_violation
from dsdb.sql.bind.writes.triggers import bind_triggers
from dsdb.sql.bind.writes.written_relation import WrittenRelation
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.inheritance import with_root_identities
from dsdb.sql.catalog.policies import DELETE, INSERT, SELECT, UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.catalog.stored.domain_defaults import with_domain_defaults
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import InsufficientPrivilegeError, SqlError
from dsdb.sql.ir.relational import Modify, Output, Query, Select, TableInput, ValuesList
from dsdb.sql.ir.rewriting import Tree, column_names, with_columns, with_scalars_rewritten
from dsdb.sql.ir.scalars import Comparator, Parameter, Scalar, call_by_key, case_of, column, constant
from dsdb.sql.parse.dialect.nodes import ROW_VERSIONS
from dsdb.sql.parse.trees import find_all
from dsdb.sql.types.builtin.numeric import with_nan
from dsdb.sql.types.sql_type import BIGINT, TEXT
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.writes.carried_columns import carried_columns
    from dsdb.sql.bind.writes.rules import with_rules

_NO_COLUMNS = QueryScope((), ())


class ViewCheckError(SqlError):
    """A new row does not satisfy the condition of a view WITH CHECK OPTION."""

    sqlstate = "44000"


class WriteBinder:
    """Binds the parts of one INSERT, UPDATE, DELETE or MERGE.  node: the statement; table: its target; verb: see `WrittenRelation`."""

    def __init__(self, state: QueryState, binder: TableBinder, node: exp.Expr, table: exp.Expr, verb: str) -> None:
        self.state = state
        self.binder = binder
        self.relation = WrittenRelation(state, table, verb, node.key)
        self.table = with_domain_defaults(self.relation.table, binder.catalog)
        if self.table.partition_of is not None:
            self.table = with_root_identities(self.table, binder.catalog, binder.context.postgres)
        self.target = WriteTarget(self.relation.table, state.database, schema=schema_name(state.catalog, self.table))
        self.writer = bind_writer(self.target, binder)
        self.scalars: list[Scalar] = []
        self.outputs: list[tuple[RelationColumn, Scalar]] = []
        """Those of RETURNING."""
        self._versions: tuple[str, ...] = ()
        """The columns of `RowVersions`, if RETURNING uses any."""
        self._read_versions: set[str] = set()
        self._node = node

    def add(self, scalar: Scalar) -> int:
        """Add a bound scalar to the write, and return its number."""
        self.scalars.append(scalar)
        return len(self.scalars) - 1

    def bind_returning(self, scope: QueryScope) -> None:
        """Bind RETURNING, if the statement has it."""
        returning = self._node.args.get("returning")
        if returning is None:
            return
        allow_clauses(returning, "expressions", *ROW_VERSIONS)
        versions = RowVersions(self.state, self.relation, returning) if may_use_versions(returning) else None
        self.outputs = bind_outputs(self.state, returning.expressions, versions.scope(scope) if versions else scope, Clause.RETURNING)
        if versions is not None:
            self._read_versions = versions.read([value for _, value in self.outputs])
            self.outputs = [(column, versions.expanded(value)) for column, value in self.outputs]
            self._versions = versions.columns([value for _, value in self.outputs])

    def used_names(self) -> set[str]:
        """Return the DuckDB names of the columns that RETURNING and the scalars so far use."""
        return column_names([*self.scalars, *[value for _, value in self.outputs]]) | self._read_versions

    # ---- Values ----

    def assigned(self, value: Scalar, node: exp.Expr | None, column: ColumnDescriptor) -> Scalar:
        """Cast a value to the type of a column.  With allow_nan, the error for a NaN tells the column.  Raises DatatypeMismatchError."""
        if type(node) is exp.Parameter and type(value) is Parameter:
            self.state.context.parameters.assigned[value.number] = column.type
        if self.state.context.allows_nan and (wide := with_nan(column.type)) != column.type:
            value = assigned(value, node, msgspec.structs.replace(column, type=wide), self.state.context)
            place = constant(self.table.table_id, BIGINT), constant(column.name, TEXT)
            value = call_by_key("NOT_NAN(each,int8,text)", [value, *place], wide.evaluated, nullable=True)
            return assigned(value, node, column)
        return assigned(value, node, column, self.state.context)

    def default(self, column: ColumnDescriptor) -> Scalar:
        """Bind the DEFAULT of a column that has no sequence."""
        if column.default is None:
            return constant(None, column.type)
        # Unlike `bind_stored`, this fails for a default that does not fit, even if no row is written.
        tree = stored_tree(column.default, Use.DEFAULT, self.table, self.binder.names)
        return self.binder.bind_assignment(tree, _NO_COLUMNS, column, Use.DEFAULT.value)

    def numbered(self, position: int, rows: frozenset[int] | None = None) -> SequenceDefault:
        """Return the DEFAULT of a column that has a sequence.  Raises InsufficientPrivilegeError."""
        column = self.table.columns[position]
        sequence = None if column.identity is None else self.state.catalog.sequence_by_id(column.identity.sequence_id)
        assert sequence is not None, column
        check_default(self.binder, column)
        # The order of row ids is invisible, so each node caches a block of them.
        return SequenceDefault(position, msgspec.structs.replace(sequence, is_cache_asked=True) if column.hidden else sequence, rows)

    def insertion(self, given: dict[int, Scalar], numbered: Sequence[SequenceDefault] = ()) -> Action:
        """Return the action that inserts rows with bound values at some positions, and defaults at the others."""
        columns = self.table.columns
        absent = [self.numbered(at) for at, column in enumerate(columns) if column.identity is not None and at not in given]
        values = [given[at] if at in given else self.default(column) for at, column in enumerate(columns)]
        return Action(
            command=INSERT, positions=tuple(range(len(columns))), values=tuple(map(self.add, values)), numbered=(*numbered, *absent)
        )

    def update(self, nodes: Sequence[exp.Expr], scope: QueryScope) -> Action:
        """Bind SET, and check the right to change its columns."""
        pairs = assignments(nodes, self.relation, lambda row: self.state.scalar(row, scope, Clause.UPDATE))
        values: dict[int, int] = {}
        numbered: list[SequenceDefault] = []
        for position, node in pairs:
            column = self.table.columns[position]
            if not is_default(node):
                if column.generated is not None or (column.identity is not None and column.identity.always):
                    raise generated_always(column, "update")
                values[position] = self.add(self.assigned(self.state.scalar(node, scope, Clause.UPDATE), node, column))
            elif column.identity is not None:
                numbered.append(self.numbered(position))
            else:
                values[position] = self.add(self.default(column))
        self.relation.check(Right.UPDATE, [position for position, _ in pairs])
        # Volatile calls run in the order of the table's columns, as in PostgreSQL.
        values = dict(sorted(values.items()))
        return Action(command=UPDATE, positions=tuple(values), values=tuple(values.values()), numbered=tuple(numbered))

    # ---- Checks ----

    def checked(self, action: Action, *, is_read: bool) -> Action:
        """Add the checks of an action's new rows.  is_read: the statement reads the table, so the user must be able to see them."""
        policies = self.relation.policies((action.command, SELECT) if is_read else (action.command,), of_new_rows=True)
        of_views = [
            Check(self.add(condition), partial(ViewCheckError, f'new row violates check option for view "{view.name}"'))
            for view, condition in self.relation.checked_views()
        ]
        of_policies = [Check(self.add(policy), policy_violation(self.table)) for policy in policies]
        return msgspec.structs.replace(action, new_checks=tuple(of_policies), view_checks=tuple(of_views))

    def guarded(self, action: Action, commands: Sequence[str], row: str) -> Action:
        """Make an action refuse the old rows that the policies for some commands hide.  row: their name in the error."""
        message = f'{row} row violates row-level security policy (USING expression) for table "{self.table.name}"'
        policies = self.relation.policies(commands, of_new_rows=False)
        checks = [Check(self.add(policy), partial(InsufficientPrivilegeError, message)) for policy in policies]
        return msgspec.structs.replace(action, old_checks=tuple(checks))

    # ---- The result ----

    def query(
        self, command: str, source: Query | ValuesList, actions: Sequence[Action], others: Sequence[str] = (), **more: Any
    ) -> BoundQuery:
        """Return the query over the written rows.  others: the columns that follow the table's; more: further fields of `Write`."""
        names, conflict = tuple(self.relation.source.positions), more.get("conflict")
        performed = [*actions, *([conflict.update] if conflict is not None and conflict.update is not None else [])]
        positions = [position for action in performed if action.command == UPDATE for position in action.assigned]
        check_replica_identity(self.table, [action.command for action in performed], self.binder.catalog)
        write = Write(
            command=command,
            target=self.target,
            writer=self.writer,
            rules=RowConstraints(self.target, self.binder, {position for action in actions for position in action.assigned}),
            names=names,
            actions=tuple(actions),
            is_returning=bool(self._node.args.get("returning")),
            returns_versions=bool(self._versions),
            is_statement=not isinstance(self._node.parent, exp.CTE),
            triggers=bind_triggers(self.table, self.binder, {action.command for action in performed}, positions),
            partitions=bind_partitions(self.target, self.binder, self.relation.source.tree),
            bounds=None if command == DELETE else bind_bounds(self.target, self.binder),
            **more,
        )
        if self.table.rules and not self.state.is_definition:
            write = with_rules(write, self.binder)
        if (command != INSERT or positions) and not self.table.is_view and self.target.rows.detachable:
            self.relation.source.carried = carried_columns(write, self._read_names(None if command == INSERT else source))
            write = msgspec.structs.replace(write, carried=self.relation.source.carried)
        outputs = tuple([Output(column.duckdb_name, value) for column, value in self.outputs])
        modify = Modify(write, source, tuple(self.scalars), (*names, *others, *self._versions))
        modify, outputs = in_sequence_order(modify, outputs, self.binder.names)
        tree = Select(outputs, modify, is_star=not outputs)
        if self.relation.computed:
            tree = with_scalars_rewritten(tree, self.relation.expanded)
        return BoundQuery(tree=tree, columns=tuple([column for column, _ in self.outputs]))

    def _read_names(self, source: Query | ValuesList | None) -> set[str]:
        """Return the DuckDB names that any expression of the statement reads.  source: gives the old rows; None for an INSERT."""
        own = self.relation.source
        trees: list[Tree] = [scalar for each in self.state.sources if each is not own for scalar in each.scalars()]
        trees += filter(None, (own.policy, *own.filters))
        if source is not None:
            assert isinstance(source, Select), source
            further = source.outputs[len(own.columns) :]
            if further or source.joins or source.where or not isinstance(source.first, TableInput):
                trees.append(dataclasses.replace(source, outputs=further))
        used = self.used_names() | column_names(trees)
        return used | column_names([value for name, value in self.relation.computed.items() if name in used])


# ---- OLD and NEW in RETURNING ----


_WITHOUT = {"old": "INSERT", "new": "DELETE"}
"""The action that lacks each row."""


class RowVersions:
    """The names that only RETURNING has: `old`, `new`, and the action, for merge_action() and xmax.  returning: the parsed clause.

        a row of `Modify`     the written row, other columns │ old row │ new row │ action          the last three only if they are used

    Invariants:
    - A table, an alias or a routine's variable that is called `old` or `new` hides that row, as it did before these existed.
    - Reading a column of either row needs the right to read that column of the table.
    """

    def __init__(self, state: QueryState, relation: WrittenRelation, returning: exp.Expr) -> None:
        self._relation, self._returning = relation, returning
        self._names = {
            word: {name: state.duckdb_name() for name in (*relation.source.positions, *relation.computed)} for word in ROW_VERSIONS
        }
        """For each row, its DuckDB names by those of the written one."""
        self._action = RelationColumn(name=MERGE_ACTION, duckdb_name=state.duckdb_name(), type=TEXT, nullable=False)

    def scope(self, scope: QueryScope) -> QueryScope:
        """Add the names to a scope.  Raises DuplicateAliasError."""
        relations = [*scope.relations, *self._rows(scope)]
        if isinstance(self._returning.parent, exp.Insert):
            relations[0] = msgspec.structs.replace(relations[0], action=self._action)
        if isinstance(self._returning.parent, exp.Merge):
            relations.append(Relation(alias=MERGE_ACTION, columns=(self._action,)))
        check_aliases(relations)
        return QueryScope(relations, scope.visible, scope.parent, scope.ctes)

    def _rows(self, scope: QueryScope) -> Iterator[Relation]:
        written = self._relation.relation
        given = {word: self._returning.args[word].name for word in ROW_VERSIONS if self._returning.args.get(word)}
        taken = {*given.values(), *(each.alias for each in scope.relations)}
        taken |= {node.parts[0].name for node in find_all(self._returning, exp.Column) if VARIABLE.is_on(node)}
        for word, names in self._names.items():
            if word in given or word not in taken:
                own = [each for each in written.columns if each.duckdb_name in names]
                columns = tuple([msgspec.structs.replace(each, duckdb_name=names[each.duckdb_name], nullable=True) for each in own])
                yield msgspec.structs.replace(
                    written,
                    alias=given.get(word, word),
                    qualifier=(),
                    columns=columns,
                    is_extended=True,
                    is_version=True,
                    returned=word.upper(),
                )

    def columns(self, outputs: Sequence[Scalar]) -> tuple[str, ...]:
        """Return the further columns of `Modify`; none if some outputs use none."""
        names = (*[own[name] for own in self._names.values() for name in self._relation.source.positions], self._action.duckdb_name)
        return () if column_names(outputs).isdisjoint(names) else names

    def read(self, outputs: Sequence[Scalar]) -> set[str]:
        """Return the DuckDB names of the written row whose old or new values some outputs use."""
        used = column_names(outputs)
        found = {name for own in self._names.values() for name, other in own.items() if other in used}
        if (notes := current_notes()) is not None:
            notes.used |= found
        return found

    def expanded(self, output: Scalar) -> Scalar:
        """Return an output with expressions in place of the computed columns of views."""
        values, action = dict[str, Scalar](), column(self._action.duckdb_name, TEXT, nullable=False)
        for word, names in self._names.items() if self._relation.computed else ():
            row = {each.duckdb_name: column(names[each.duckdb_name], each.type, nullable=True) for each in self._relation.source.columns}
            for name, value in self._relation.computed.items():
                exists = compare(Comparator.NE, action, constant(_WITHOUT[word], TEXT))
                values[names[name]] = case_of([(exists, with_columns(value, row))], constant(None, value.type), value.type)
        return with_columns(output, values) if values else output


def may_use_versions(returning: exp.Expr) -> bool:
    """Tell whether a parsed RETURNING may name `old`, `new` or the action.  Most do not, and are bound without them."""
    if isinstance(returning.parent, exp.Merge) or any(map(returning.args.get, ROW_VERSIONS)):
        return True
    return any(node.parts[0].name in ROW_VERSIONS or node.name == "xmax" for node in find_all(returning, exp.Column))
