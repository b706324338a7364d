"""Stores a body that is written as RETURN or BEGIN ATOMIC: resolved, as the query of a view is, so that it follows renames.

    f(a int) BEGIN ATOMIC UPDATE t SET b = a WHERE g(c); END
        ─▶  UPDATE public.t SET b = $1 WHERE pg_proc."58".g(t.c)          references: t = table 57 with columns 2 (b), 3 (c)

Not here: reading it (`dsdb.sql.bind.stored.reading`), and showing it (`dsdb.sql.bind.definitions.deparse.display`).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.effects import catalog_change
from dsdb.sql.bind.definitions.expressions import with_sequence_ids
from dsdb.sql.bind.definitions.queries import check_sources, references_in
from dsdb.sql.bind.definitions.stored_texts import for_all_versions, identifier, resolved, stored_text
from dsdb.sql.bind.queries.query import bind_query
from dsdb.sql.bind.queries.state import Environment, NamedTable, QueryState
from dsdb.sql.bind.queries.whole_query import query_state, used_columns
from dsdb.sql.bind.scalars.binder import parameter_node
from dsdb.sql.bind.scalars.routines.bodies import input_named, is_star_of_input
from dsdb.sql.bind.scalars.routines.calls import ResolvedCall
from dsdb.sql.bind.scalars.routines.inlining import with_arguments
from dsdb.sql.bind.stored.notes import noting
from dsdb.sql.bind.stored.object_names import resolve_types, stored_types
from dsdb.sql.bind.stored.printer import exact_text, parse_query
from dsdb.sql.bind.stored.reading import body_statements, reference_of, with_current_types
from dsdb.sql.bind.stored.routine_names import mark_stored_calls
from dsdb.sql.bind.writes.statement import bind_writing
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.parse.parser import ParsedStatement, parse_general, position_of
from dsdb.sql.parse.stored_escapes import with_stored_escapes
from dsdb.sql.parse.trees import copy_of, find_all
from dsdb.sql.parse.writes import WRITES, target_of, writes_in
from dsdb.sqlglot_copy import exp


def with_stored_body(routine: RoutineDescriptor, binder: StatementBinder) -> RoutineDescriptor:
    """Return a new routine with the stored form of its standard body.  Raises SqlErrors."""
    body = _Body(routine, binder)
    try:
        with binder.formats():
            stored = [body.stored(statement) for statement in parse_general(routine.body)]
    except SqlError as error:
        error.position = None  # it refers to another text
        raise
    references = tuple([reference for _, own in stored for reference in own])
    for table in [binder.catalog.table_by_id(reference.table_id) for reference in references]:
        if table is not None and table.schema_id == binder.catalog.temporary_schema_id != routine.schema_id:
            raise FeatureNotSupportedError(
                f'an unquoted body cannot use temporary table "{table.name}"', hint="Write the body as a string."
            )
    return msgspec.structs.replace(routine, body=";\n".join([text for text, _ in stored]), references=references)


def bind_stored_body(routine: RoutineDescriptor, binder: StatementBinder) -> None:
    """Check that a stored body binds.  Raises SqlErrors."""
    with binder.formats():
        for statement in body_statements(routine.body, routine.references):
            assert isinstance(statement.tree, exp.Expr), statement.text
            _Body(routine, binder).bind(with_current_types(statement.tree, binder.names))


def with_changed_body(routine: RoutineDescriptor, change: Callable[[list[exp.Expr]], object]) -> RoutineDescriptor:
    """Return a routine after a function has changed the parsed statements of its stored body, but not their tables."""
    trees = [each.tree for each in parse_general(with_stored_escapes(routine.body), is_stored=True) if isinstance(each.tree, exp.Expr)]
    change(trees)
    return msgspec.structs.replace(routine, body=";\n".join([exact_text(tree, is_query=True) for tree in trees]))


def bind_body_statement(tree: exp.Expr, routine: RoutineDescriptor, binder: StatementBinder) -> None:
    """Bind a statement of a standard body, without rights and policies.  Raises SqlErrors."""
    _Body(routine, binder).bind(tree)


class _Body:
    """Binds the statements of one body."""

    def __init__(self, routine: RoutineDescriptor, binder: StatementBinder) -> None:
        self._binder = binder
        self._call = RoutineCall(routine, tuple([argument.type for argument in routine.arguments]), routine.result)

    def stored(self, statement: ParsedStatement) -> tuple[str, tuple[ViewReference, ...]]:
        """Return the text of a statement, and its references."""
        tree, names = statement.tree, self._binder.names
        if not isinstance(tree, (exp.Query, exp.Values, *WRITES)) or statement.as_of is not None:
            words = catalog_change(statement) or statement.text.split()[0].upper()
            raise FeatureNotSupportedError(f"{words} is not yet supported in unquoted SQL function body")
        tree = with_sequence_ids(tree)
        tree = for_all_versions(tree, self._binder.context.postgres)
        tree = resolved(self._with_parameters(tree), self._named_tables, names, self._binder.session.now, is_query=True)
        for conflict in find_all(tree, exp.OnConflict):
            for part in filter(None, [*(conflict.args.get("conflict_keys") or ()), conflict.args.get("index_predicate")]):
                for column in find_all(part, exp.Column):
                    column.set("table", None)
        text = stored_text(tree, is_query=True)
        tree = parse_query(text)
        resolve_types(tree, stored_types(None, names))
        mark_stored_calls(tree)
        with noting() as notes:
            state, used = self.bind(tree)
        # A write reads the hidden key of its table, but does not depend on it: ADD PRIMARY KEY may replace it.
        named = map(msgspec.structs.astuple, state.named.values())
        used -= {name for table, ids in named for name, number in ids.items() if table.column_by_id(number).hidden}
        return text, references_in(tree, state, used | notes.used | _written_columns(tree, state), self._binder)

    def bind(self, tree: exp.Expr) -> tuple[QueryState, set[str]]:
        """Bind a statement without rights and policies.  Also return the DuckDB names of the columns that it reads."""
        binder = self._binder.as_root()
        context = binder.context.within("this clause")
        context.access, context.is_validating = None, True
        state = query_state(binder.catalog, binder.database.database_id, context)
        state.is_definition = state.is_body = True
        inputs = enumerate(self._call.routine.inputs, start=1)
        tree, _ = with_arguments(
            tree, ResolvedCall(self._call, [parameter_node(at, each.type.base, context.parameters) for at, each in inputs])
        )
        bound = (
            bind_writing(ParsedStatement(text="", tree=tree), state, binder) if writes_in(tree) else bind_query(state, tree, Environment())
        )
        check_sources(state, "an unquoted body")
        return state, used_columns(state, bound)

    def _named_tables(self, tree: exp.Expr) -> Mapping[int, NamedTable]:
        return self.bind(tree)[0].named

    def _with_parameters(self, tree: exp.Expr) -> exp.Expr:
        """Replace the names that stand for arguments by positional parameters."""
        with noting() as notes:
            self.bind(tree)
        for node in list(find_all(tree, exp.Column)):
            found = input_named(self._call, [part.name for part in node.parts])
            if found is None or not (position_of(node) in notes.variables or is_star_of_input(node)):
                continue
            value: exp.Expr = exp.Parameter(this=exp.Literal.number(found.place + 1))
            if found.field is not None or node.is_star:
                value = exp.Dot(this=exp.Paren(this=value), expression=copy_of(node.this))
            is_output = isinstance(node.parent, exp.Select | exp.Returning) and node.arg_key == "expressions" and not node.is_star
            node.replace(exp.Alias(this=value, alias=identifier(node.name)) if is_output else value)
        return tree


def _written_columns(tree: exp.Expr, state: QueryState) -> set[str]:
    """Return the DuckDB names of the columns of written tables that a statement may name, or fills without a list."""
    found: set[str] = set()
    for write in writes_in(tree):
        table, ids = msgspec.structs.astuple(state.named[position_of(target_of(write)) or 0])
        names = {each.name for each in find_all(write, exp.Identifier)}
        takes_all = any(not isinstance(each.this, exp.Schema | exp.Tuple) for each in find_all(write, exp.Insert))
        columns = {name: table.column_by_id(number) for name, number in ids.items()}
        found.update(name for name, column in columns.items() if not column.hidden and (takes_all or column.name in names))
    return found


# ---- ON CONFLICT ON CONSTRAINT ----


NamedConstraint = tuple[int, str]
"""The id of a table, and the name of its constraint."""


def conflict_targets(routine: RoutineDescriptor) -> list[NamedConstraint]:
    """Return the constraints that a body names, in its order."""
    if not routine.is_standard_body or "ON CONSTRAINT" not in routine.body:
        return []
    trees = [each.tree for each in body_statements(routine.body, routine.references) if isinstance(each.tree, exp.Expr)]
    found = []
    for clause in _constraint_clauses(trees):
        reference = reference_of(target_of(clause.parent or clause))
        assert reference is not None, "a stored body has one for each table"
        found.append((reference.table_id, clause.args["constraint"].name))
    return found


def _constraint_clauses(trees: Sequence[exp.Expr]) -> Iterator[exp.OnConflict]:
    return (clause for tree in trees for clause in find_all(tree, exp.OnConflict) if clause.args.get("constraint"))


def follow_constraint(table: TableDescriptor, old: str, new: str, editor: CatalogEditor) -> None:
    """Give a constraint its new name in all bodies."""
    for routine in editor.catalog.members_using(table.table_id):
        if isinstance(routine, RoutineDescriptor) and (table.table_id, old) in conflict_targets(routine):
            editor.put(_with_renamed_constraint(routine, (table.table_id, old), new))
            editor.excused.add((routine.KIND, routine.routine_id))


def _with_renamed_constraint(routine: RoutineDescriptor, target: NamedConstraint, new: str) -> RoutineDescriptor:
    def rename(trees: list[exp.Expr]) -> None:
        for clause, named in zip(list(_constraint_clauses(trees)), conflict_targets(routine)):
            if named == target:
                clause.set("constraint", identifier(new))

    return with_changed_body(routine, rename)
