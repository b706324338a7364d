"""Binds FROM: tables, sub-queries, common table expressions, functions, and the joins between them.

    FROM a JOIN b ON …, c LEFT JOIN d USING (id)
         └── item 1 ──┘  └───── item 2 ───────┘        items are cross-joined from left to right

Conditions of ON are pushed down to the table that they filter (`push_down`).

Invariants:
- Each conjunct of an ON is used once: as a filter of one table, or in the join.
- A condition is pushed down only if the join cannot return a row that fails it, not even NULL-extended.

Not here: WHERE (`select`), how the filters of a table are run (`dsdb.sql.plan`).
"""

import itertools
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import EXACT_COLUMNS, SHOWS_HIDDEN
from dsdb.sql.bind.queries.change_functions import bind_changes, is_change_function
from dsdb.sql.bind.queries.scope import (
    BaseSource,
    FromItem,
    QueryScope,
    Relation,
    RelationColumn,
    check_aliases,
    columns_of,
    exposed_by_both,
    table_columns,
)
from dsdb.sql.bind.queries.state import Clause, Cte, Environment, NamedTable, QueryState, allow_clauses
from dsdb.sql.bind.scalars.calls import catalog_calls
from dsdb.sql.bind.scalars.coerce import coerce, common_type
from dsdb.sql.bind.scalars.collations import current_locale
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.stored.notes import JoinedColumn, UsingPair, annotation_of, current_notes
from dsdb.sql.bind.stored.reading import reference_of, stored_tree
from dsdb.sql.catalog import large_objects
from dsdb.sql.catalog.dependencies import whole_database
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import SELECT
from dsdb.sql.catalog.predefined_roles import READ_ALL_DATA
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names, schema_name
from dsdb.sql.catalog.stored.indexed_routines import has_indexed_ids
from dsdb.sql.catalog.stored.texts import Use, ids_in
from dsdb.sql.catalog.virtual.system_tables import is_virtual, virtual_schema
from dsdb.sql.errors import (
    AmbiguousColumnError,
    DuplicateColumnError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidColumnReferenceError,
    InvalidSampleError,
    ObjectNotInStateError,
    SqlError,
    SqlSyntaxError,
    UndefinedColumnError,
    UndefinedObjectError,
    UndefinedTableError,
)
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.functions.row_ids import ROW_ID
from dsdb.sql.ir.properties import has_volatile, is_effect, is_same
from dsdb.sql.ir.relational import CteReference, Derived, Item, Join, JoinSide, Output, Select, SubQuery, own_nodes
from dsdb.sql.ir.rewriting import column_names, running_for
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    Comparator,
    Scalar,
    call_by_key,
    conjunction,
    conjuncts_of,
    constant,
    constant_of,
    is_constant,
)
from dsdb.sql.ir.scalars import column as column_node
from dsdb.sql.parse.dialect.nodes import is_from_item
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.table.partitions.tree import PartitionTree, partition_tree
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.tid import TID
from dsdb.sql.types.modifiers import is_limited
from dsdb.sql.types.sql_type import DOUBLE, SqlType
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.queries import arrow_decimals
    from dsdb.sql.bind.queries.table_functions import bind_table_function, named_table
    from dsdb.sql.bind.queries.views import as_referenced, bind_view
    from dsdb.sql.table.partitions.inheritance import inheritance_tree

_OPPOSITE_FORMATS = (Formats("Etc/GMT+12"), Formats("Etc/GMT-14", "escape", "German, DMY", "iso_8601", "0"))
"""Those of two sessions that never agree on the date."""

NAMINGS_MAX = 4
"""Sets of DuckDB names under which a table's columns are cached."""

NO_FROM = FromItem(tree=None, relations=(), visible=(), filterable=())
"""The item of a query without FROM."""


def bind_from(state: QueryState, first: exp.Expr | None, joins: Sequence[exp.Join], environment: Environment) -> FromItem:
    """Bind a FROM list and its joins.

    Raises: UndefinedTableError, DuplicateAliasError, FeatureNotSupportedError, and the errors of the join conditions.
    """
    return NO_FROM if first is None else bind_joins(state, _bind_item(state, first, NO_FROM, environment), joins, environment)


def bind_joins(state: QueryState, item: FromItem, joins: Sequence[exp.Join], environment: Environment) -> FromItem:
    """Bind the joins and items after the first item of a FROM list.  Raises as `bind_from` does."""
    done: FromItem = NO_FROM
    for join in joins:
        if _is_comma(join):
            done = _cross_join(state, done, item)
            item = _bind_item(state, join.this, done, environment)
        else:
            item = _join(state, done, item, join, environment)
    result = _cross_join(state, done, item)
    check_aliases(result.relations)
    return result


def _is_comma(join: exp.Join) -> bool:
    return not any(join.args.get(name) for name in ("side", "kind", "method", "on", "using"))


def scope_of(item: FromItem, environment: Environment) -> QueryScope:
    """Return the scope that resolves names to an item's columns, then to those of the outer queries."""
    return QueryScope(item.relations, item.visible, environment.parent, environment.ctes)


def _cross_join(state: QueryState, left: FromItem, right: FromItem) -> FromItem:
    if left.tree is None:
        return right
    repeated = _function_join(state, left, right, [], is_outer=False)
    return FromItem(
        tree=repeated or left.tree,
        joins=() if repeated else (*left.joins, Join(_operand(state, right))),
        relations=left.relations + right.relations,
        visible=left.visible + right.visible,
        filterable=left.filterable + right.filterable,
    )


def _names(left: FromItem, right: FromItem) -> FromItem:
    """Return an item with the names of two others, but without rows."""
    return FromItem(tree=None, relations=left.relations + right.relations, visible=left.visible + right.visible, filterable=())


def _function_join(state: QueryState, left: FromItem, right: FromItem, conditions: Sequence[Scalar], *, is_outer: bool) -> Item | None:
    """Return the join of a function to the rows that its arguments refer to, or None for other joins.

    It keeps the order of the function's rows.  DuckDB runs LATERAL joins as hash joins, which lose it.
    """
    conditions = [condition for condition in conditions if not (is_constant(condition) and constant_of(condition))]
    if right.tree is None or right.repetition is None or (is_outer and conditions):
        return None
    names = {column.duckdb_name for relation in left.relations for column in relation.columns}
    if names.isdisjoint(column_names([right.tree])):
        return None
    rows = state.derived(right.repetition(left, is_outer))
    return state.derived(Select(first=rows, is_star=True, where=conjunction(conditions))) if conditions else rows


def _operand(state: QueryState, item: FromItem) -> Item:
    """Return an item as one operand of a join.  A nested join becomes a sub-query, which works because DuckDB names are unique."""
    assert item.tree is not None, "an operand of a join has a tree"
    return state.derived(Select((), item.tree, item.joins, is_star=True)) if item.joins else item.tree


def _bind_item(state: QueryState, node: exp.Expr, before: FromItem, environment: Environment) -> FromItem:
    """Bind one operand of FROM.  before: the items to its left, which LATERAL and functions can refer to."""
    item = _bind_operand(state, node, before, environment)
    for relation in item.relations:
        state.note_names(relation)
    return item


def _bind_operand(state: QueryState, node: exp.Expr, before: FromItem, environment: Environment) -> FromItem:
    nested = node.args.get("joins") or []
    match node:
        case exp.Lateral():
            allow_clauses(node, "this", "alias", "ordinality", "view", "outer", "cross_apply")
            return _bind_lateral(state, node, before, environment)
        case exp.Table() if is_change_function(node):
            item = bind_changes(state, node)
        case exp.Table() if isinstance(node.this, exp.Func) and (named := named_table(node)) is not None:
            item = _bind_table(state, named, environment)
        case exp.Table() if isinstance(node.this, exp.Func) or node.args.get("rows_from"):
            item = _bind_lateral(state, node, before, environment)
        case exp.Table():
            item = _bind_table(state, node, environment)
        case exp.Subquery() if is_from_item(node.this):
            allow_clauses(node, "this", "alias", "joins")
            item = _with_alias(bind_from(state, node.this, [], environment), node)
        case exp.Subquery():
            item = _bind_derived(state, node, environment)
        case exp.Values():
            item = _derived(state, node, environment)
        case _:
            raise FeatureNotSupportedError(f"{node.key} in FROM is not supported", position=position_of(node))
    for join in nested:
        item = _join(state, NO_FROM, item, join, environment)
    return item


def _bind_table(state: QueryState, node: exp.Table, environment: Environment) -> FromItem:
    allow_clauses(node, "this", "db", "catalog", "alias", "joins", "only", "sample")
    # A parameter that stands for a table has no name.
    name = "" if isinstance(node.this, exp.Parameter) else node.name
    cte = environment.ctes.get(name) if not node.args.get("db") else None
    if cte is not None:
        return _bind_cte_reference(state, node, name, cte)
    reference = reference_of(node)
    table = state.table(node) if reference is None else _referenced(state, reference)
    if table.is_view or is_given(table) or is_virtual(table):
        allow_clauses(node, "this", "db", "catalog", "alias", "joins", "only")
    if is_virtual(table) and not node.args.get("only"):
        table = large_objects.as_view(table, state.catalog, state.database_id) or table
    if table.is_view:
        return _bind_view(state, node, table, reference)
    return _bind_base_table(state, node, table, reference)


def _bind_cte_reference(state: QueryState, node: exp.Table, name: str, cte: Cte) -> FromItem:
    allow_clauses(node, "this", "alias", "joins", "only")
    if not cte.has_rows:
        raise FeatureNotSupportedError(f'WITH query "{name}" does not have a RETURNING clause', position=position_of(node))
    alias = node.args.get("alias")
    columns = tuple(msgspec.structs.replace(column, duckdb_name=state.duckdb_name()) for column in cte.columns)
    tree = CteReference(cte.duckdb_name, state.query_name(), tuple([column.duckdb_name for column in columns]))
    relation = Relation(alias=alias.name if alias else name, columns=rename_columns(columns, alias, name), is_cte=True)
    return FromItem(tree=tree, relations=(relation,), visible=relation.columns, filterable=())


def _bind_base_table(state: QueryState, node: exp.Table, table: TableDescriptor, reference: ViewReference | None) -> FromItem:
    """Bind a table or a materialized view, with its policy, its sample and its virtual columns."""
    if not table.is_populated and not state.is_definition:
        raise ObjectNotInStateError(
            f'materialized view "{table.name}" has not been populated', hint="Use the REFRESH MATERIALIZED VIEW command."
        )
    source = base_source(state, table, is_only=bool(node.args.get("only")))
    source.policy = state.row_policy(source, (SELECT,))
    state.sources.append(source)
    if node.args.get("sample") is not None:
        source.add_filter(_in_sample(state, node.args["sample"], source))
    columns, virtual = state.with_virtual(source, source.columns)
    if table.is_materialized:
        columns = arrow_decimals.of_materialized(state, table, columns)
    if SHOWS_HIDDEN.is_on(node):
        columns = columns_of(table, with_hidden(columns, table))
    relation = _named_relation(state, node, table, columns, reference)
    relation = relation if source.tree is None else source.with_tree(relation)
    # The gateway has all rows of tables from the client, so there is no stage to push a condition down to.
    filterable = () if is_given(table) else (source,)
    rows = state.extended(source.item(), virtual) if virtual else source.item()
    return FromItem(tree=rows, relations=(relation,), visible=relation.columns, filterable=filterable)


def show_hidden_columns(tree: object) -> None:
    """Let a background job's parsed statement name the hidden columns of its tables, under their `hidden_name`."""
    for table in tree.find_all(exp.Table) if isinstance(tree, exp.Expr) else ():
        SHOWS_HIDDEN.put(table)


def hidden_name(column: ColumnDescriptor) -> str:
    """Return the name of a column under SHOWS_HIDDEN.  The blanks keep a hidden one apart from the names in statements."""
    return f"row id of {column.name}" if column.hidden else column.name


def with_hidden(columns: Sequence[RelationColumn], table: TableDescriptor) -> tuple[RelationColumn, ...]:
    """Return the columns of a table under SHOWS_HIDDEN."""
    return tuple([msgspec.structs.replace(each, name=hidden_name(own), hidden=False) for each, own in zip(columns, table.columns)])


class _TableColumns:
    """The columns of a table.  Many statements give them the same DuckDB names, such as all that name it first, and so share them."""

    def __init__(self, table: TableDescriptor, *, is_in_c: bool = False) -> None:
        self._unnamed = table_columns(table, is_in_c=is_in_c)
        self._named: dict[str, tuple[RelationColumn, ...]] = {}
        """By the first name."""

    def named(self, names: Sequence[str]) -> tuple[RelationColumn, ...]:
        """Return them with consecutive DuckDB names."""
        if (columns := self._named.get(first := "".join(names[:1]))) is None:
            columns = tuple([msgspec.structs.replace(each, duckdb_name=name) for each, name in zip(self._unnamed, names)])
            if len(self._named) < NAMINGS_MAX:
                self._named[first] = columns
        return columns


def base_source(state: QueryState, table: TableDescriptor, *, is_only: bool = False) -> BaseSource:
    """Make a new use of a table, with DuckDB names for all its columns.  is_only: without its partitions or children."""
    inherited = inheritance_tree(table, state.catalog) if table.child_generation and not is_only else None
    table = table if inherited is None else inherited.table
    if table.is_view or table.partition_key is not None or is_given(table) or is_virtual(table):
        # The texts of the catalogue keep their order in all databases.
        own, has_ids = _TableColumns(table, is_in_c=current_locale() is not None and is_virtual(table)), has_indexed_ids(table)
    else:
        rows = rows_of(table)
        own, has_ids = rows.memo(_TableColumns), rows.memo(has_indexed_ids)
    names = state.duckdb_names(len(table.columns))
    columns = own.named(names)
    source = BaseSource(state.input_name(), table, dict(zip(names, itertools.count())))
    source.columns, source.access, source.is_in_policy = columns, state.row_access, bool(state.policy_tables)
    if inherited is not None:
        oid = columns[len(inherited.members[0].columns)]
        source.tree, source.operands = inherited, [column_node(oid.duckdb_name, oid.type, nullable=False)]
        source.checks = None if state.is_definition else _bound_checks(state, inherited)
    elif not is_only and (tree := partition_tree(table, state.catalog)) is not None:
        source.tree, source.operands = tree, _bound_operands(state, tree, columns)
    if has_ids or (source.tree is not None and source.tree.memo(_has_indexed_ids)):
        source.names = Names(whole_database(state.catalog, table.database_id), state.database_id, state.database, ())
    return source


def _has_indexed_ids(tree: PartitionTree) -> bool:
    return any(map(has_indexed_ids, tree.leaves))


def _bound_operands(state: QueryState, tree: PartitionTree, columns: tuple[RelationColumn, ...]) -> list[Scalar]:
    """Bind partition keys like index keys: independently of the session, and without checks of rights."""
    scope, context = QueryScope((Relation(alias=tree.table.name, columns=columns),), columns), state.context.within(Use.INDEX_KEY.value)
    context.is_fixed, context.access = True, None
    with in_formats(DEFAULT_FORMATS):
        texts = [quoted_name(operand.text) if operand.is_column else operand.text for operand in tree.operands]
        return [bind_scalar(stored_tree(text, Use.INDEX_KEY, tree.table, state.names), scope, context) for text in texts]


def _bound_checks(state: QueryState, tree: PartitionTree) -> dict[int, list[Scalar]]:
    """Return `BaseSource.checks`.  All sessions share them, so they leave out those that depend on a session or name users' objects."""
    known = tree.memo(_check_cache)
    for leaf in tree.leaves if len(known) < len(tree.leaves) else ():
        columns = tuple([msgspec.structs.replace(each, duckdb_name=str(at)) for each, at in zip(table_columns(leaf), tree.places(leaf))])
        scope = QueryScope((Relation(alias=leaf.name, columns=columns),), columns)
        bound: list[Scalar] = []
        for text in [each.expression for each in leaf.checks if each.is_valid and not ids_in(each.expression)]:
            # It may name a column that is still being added.
            with suppress(SqlError):
                bound += _common_conjuncts(state, stored_tree(text, Use.CHECK, leaf, state.names), scope)
        known[leaf.table_id] = bound
    return known


def _common_conjuncts(state: QueryState, check: exp.Expr, scope: QueryScope) -> list[Scalar]:
    """Bind the parts of a CHECK that mean the same in all sessions.  The binder folds the user and the time zone into constants."""
    context, versions = state.context.within(Use.CHECK.value), list[Sequence[Scalar]]()
    context.now = None  # a check that uses the time must not look immutable
    context.session_values = []
    for formats in _OPPOSITE_FORMATS:
        with in_formats(formats):
            versions.append(list(conjuncts_of(bind_scalar(copy_of(check), scope, context))))
    return [] if context.session_values else [one for one, other in zip(*versions) if is_same(one, other)]


def _check_cache(_: PartitionTree) -> dict[int, list[Scalar]]:
    return {}


def _in_sample(state: QueryState, sample: exp.Expr, source: BaseSource) -> Scalar:
    """Return the condition that chooses the rows of TABLESAMPLE: at random, or with REPEATABLE by a hash of its key."""
    allow_clauses(sample, "method", "percent", "seed")
    if sample.args["method"].name.upper() not in ("SYSTEM", "BERNOULLI"):
        raise UndefinedObjectError(f"tablesample method {sample.args['method'].name} does not exist", position=position_of(sample))
    percent = coerce(state.scalar(sample.args["percent"], QueryScope((), ()), Clause.FUNCTION), DOUBLE)
    value = constant_of(percent) if is_constant(percent) else None
    if isinstance(value, float) and not 0 <= value <= 100:
        raise InvalidSampleError("sample percentage must be between 0 and 100", position=position_of(sample))
    if sample.args.get("seed") is None:
        return compare(Comparator.LT, make_call("*", [make_call("random", [], None), constant(100.0, DOUBLE)], None), percent)
    seed = coerce(state.scalar(sample.args["seed"], QueryScope((), ()), Clause.FUNCTION), DOUBLE)
    key = [source.columns[at] for at in (source.tree or rows_of(source.table)).key_positions]
    row_id: Scalar = call_by_key(ROW_ID, [column_node(each.duckdb_name, each.type, nullable=False) for each in key], TID, nullable=False)
    if any(each.nullable for each in key):
        # The leaves have different keys.
        relation = source.with_tree(
            Relation(alias="", columns=tuple([msgspec.structs.replace(each, hidden=True) for each in source.columns]), table=source.table)
        )
        row_id = state.scalar(exp.column("ctid"), QueryScope((relation,), ()), Clause.WHERE)
    return compare(Comparator.LT, make_call("SAMPLE_PERCENT", [row_id, seed], None), percent)


def _referenced(state: QueryState, reference: ViewReference) -> TableDescriptor:
    """Return the table that a view names."""
    table = state.catalog.table_by_id(reference.table_id)
    if table is None:
        raise UndefinedTableError(f'relation "{reference.schema}.{reference.name}" does not exist')
    return table


def _bind_view(state: QueryState, node: exp.Table, view: TableDescriptor, reference: ViewReference | None) -> FromItem:
    bound = bind_view(state, view)
    columns = list(map(_view_column, bound.columns, view.columns, arrow_decimals.of_view(bound)))
    relation = _named_relation(state, node, view, columns_of(view, columns), reference)
    return FromItem(tree=state.derived(bound.tree), relations=(relation,), visible=relation.columns, filterable=bound.filterable)


def _view_column(found: RelationColumn, own: ColumnDescriptor, decimal: SqlType | None) -> RelationColumn:
    """Return an output of a view's query as the view's column, which exposes a modifier only if both have one."""
    if decimal is not None and found.type.has_plain_decimals:
        found = msgspec.structs.replace(found, arrow_decimal=decimal)
    if found.exposed is not None and not is_limited(own.type):
        found = msgspec.structs.replace(found, exposed=own.type)
    return msgspec.structs.replace(found, is_system=True) if own.hidden else found


def _named_relation(
    state: QueryState, node: exp.Table, table: TableDescriptor, columns: tuple[RelationColumn, ...], reference: ViewReference | None
) -> Relation:
    """Return the relation for a table or view of the catalogue, under its alias or name."""
    alias = node.args.get("alias")
    name = "" if isinstance(node.this, exp.Parameter) else node.name
    # An outer join reads the hidden key to tell whether a whole row is NULL.  That needs no right, and no view depends on it.
    ids = {found.duckdb_name: column.column_id for found, column in zip(columns, table.columns) if not found.hidden}
    _check_catalog_table(table, state.row_access)
    if reference is not None:
        columns, schema = as_referenced(columns, table, reference), reference.schema
        # A whole row also has the columns that were added later.
        state.stored_reads.append((NamedTable(table, ids), state.row_access))
    else:
        schema = _schema_of(state, table)
        if not is_given(table) and not is_virtual(table):
            named = NamedTable(table, ids)
            state.reads.append(named)
            if (position := position_of(node)) is not None:
                state.named[position] = named
    qualifier = () if alias or is_given(table) else (state.database, schema)
    columns, name = rename_columns(columns, alias, name), alias.name if alias else name
    is_stored = reference is None and not (table.is_view or is_given(table) or is_virtual(table))
    return Relation(alias=name, columns=columns, qualifier=qualifier, row_type=table, table=table if is_stored else None)


_OF_SUPERUSERS = {"pg_authid": "table", "pg_largeobject": "table", "pg_shadow": "view"}
"""Relations of pg_catalog that PostgreSQL shows only to superusers and pg_read_all_data."""


def _check_catalog_table(table: TableDescriptor, access: Access | None) -> None:
    """Check that a reader may name a table, if it is one of pg_catalog.  Raises InsufficientPrivilegeError."""
    is_closed = table.name in _OF_SUPERUSERS and is_virtual(table) and virtual_schema(table) == "pg_catalog"
    if is_closed and access is not None and not access.has_role(READ_ALL_DATA):
        raise InsufficientPrivilegeError(f"permission denied for {_OF_SUPERUSERS[table.name]} {table.name}")


def _schema_of(state: QueryState, table: TableDescriptor) -> str:
    return virtual_schema(table) if is_virtual(table) else schema_name(state.catalog, table)


def _bind_lateral(state: QueryState, node: exp.Expr, before: FromItem, environment: Environment) -> FromItem:
    """Bind a LATERAL sub-query, or a function."""
    scope = scope_of(before, environment)
    if isinstance(node.this, exp.Subquery):
        item = _with_alias(_bind_derived(state, node.this, environment.inside(scope)), node)
    else:
        item = bind_table_function(state, node, environment.inside(scope))
    if scope.named and isinstance(item.tree, Derived) and has_volatile(item.tree):
        # Binding may have dropped a name, as the argument of an inlined function.  The item still runs for each row.
        named = [column_node(name, each.type, nullable=True) for name, each in scope.named.items()]
        item.tree = replace(item.tree, query=running_for(item.tree.query, named))
    return item


def _bind_derived(state: QueryState, node: exp.Subquery, environment: Environment) -> FromItem:
    allow_clauses(node, "this", "alias", "joins", "with_", "order", "limit", "offset")
    return _derived(state, node, environment)


def _derived(state: QueryState, node: exp.Expr, environment: Environment) -> FromItem:
    alias = node.args.get("alias")
    if node.args.get("joins"):
        node = copy_of(node)
        node.set("joins", None)
    bound = state.bind_query(node, environment)
    name = alias.name if alias else ""
    relation = Relation(alias=name, columns=rename_columns(bound.columns, alias, name))
    return FromItem(tree=state.derived(bound.tree), relations=(relation,), visible=relation.columns, filterable=bound.filterable)


def _with_alias(item: FromItem, node: exp.Expr) -> FromItem:
    """Apply the alias of a join in parentheses or of LATERAL, which hides the names inside."""
    alias = node.args.get("alias")
    if alias is None:
        return item
    if (notes := current_notes()) is not None:
        # The alias names columns by their places, so a stored query needs even those that it does not read.
        notes.used.update([each.duckdb_name for each in item.visible if not each.hidden][: len(alias.columns)])
    # Unlike the row of a table, that of a join in a stored query does not gain the columns that were added later.
    columns = [msgspec.structs.replace(each, row_name=None) if each.hidden else each for each in item.visible]
    relation = Relation(alias=alias.name, columns=rename_columns(columns, alias, alias.name))
    return msgspec.structs.replace(item, relations=(relation,), visible=relation.columns)


def rename_columns(columns: Sequence[RelationColumn], alias: exp.TableAlias | None, name: str) -> tuple[RelationColumn, ...]:
    """Apply the list of columns in the alias of a relation, if there is one."""
    names = [column.name for column in alias.columns] if alias is not None else []
    is_exact = alias is not None and EXACT_COLUMNS.is_on(alias)
    if not names and not is_exact:
        return tuple(columns)
    shown = [column for column in columns if not column.hidden]
    if is_exact and len(names) != len(shown):
        raise SqlSyntaxError(f"subquery has too {'few' if len(names) > len(shown) else 'many'} columns")
    if len(names) > len(shown):
        raise InvalidColumnReferenceError(
            f'table "{name}" has {len(shown)} columns available but {len(names)} columns specified', position=position_of(alias)
        )
    renamed = {column.duckdb_name: msgspec.structs.replace(column, name=new) for column, new in zip(shown, names)}
    return tuple([renamed.get(column.duckdb_name, column) for column in columns])


_SIDES = ("", "LEFT", "RIGHT", "FULL")


def _join(state: QueryState, before: FromItem, left: FromItem, join: exp.Join, environment: Environment) -> FromItem:
    allow_clauses(join, "this", "on", "side", "kind", "method", "using", "alias")
    side, kind, method = _join_words(join)
    visible_to_lateral = left if side in ("", "LEFT") else NO_FROM
    right = _bind_item(state, join.this, _names(before, visible_to_lateral), environment)
    names = _using_names(join, left, right, method)
    if len(set(names)) < len(names):
        raise DuplicateColumnError("a column name appears more than once in USING clause", position=position_of(join))
    pairs = [(_using_column(left, name, "left"), _using_column(right, name, "right")) for name in names]
    if not names and not join.args.get("on") and kind != "CROSS" and method != "NATURAL":
        raise SqlSyntaxError("a JOIN needs ON or USING", position=position_of(join))
    conditions = [state.equality(a, b) for a, b in pairs]
    if join.args.get("on") is not None:
        check_aliases(left.relations + right.relations)
        conditions += conjuncts_of(state.condition(join.args["on"], scope_of(_names(left, right), environment), Clause.JOIN))
    left_filterable, right_filterable = _filterable(side, left, right)
    conditions = push_down(conditions, (*left_filterable[0], *right_filterable[0]))
    repeated = _function_join(state, left, right, conditions, is_outer=side == "LEFT") if side in ("", "LEFT") else None
    joins = () if repeated else (*left.joins, Join(_operand(state, right), JoinSide(side), conjunction(conditions)))
    relations = (*_null_extended(left.relations, side in ("RIGHT", "FULL")), *_null_extended(right.relations, side in ("LEFT", "FULL")))
    item = FromItem(
        tree=repeated or left.tree,
        joins=joins,
        relations=relations,
        visible=(),
        filterable=(*left_filterable[1], *right_filterable[1]),
    )
    item = _with_visible(state, item, left, right, side, pairs)
    if (annotation := annotation_of(join)) is not None:
        annotation.using = [_using_pair(pair, merged, relations, side) for pair, merged in zip(pairs, item.visible)]
    if join.alias:
        # USING (…) AS alias names the merged columns, and hides nothing.
        columns = tuple([msgspec.structs.replace(each, row_name=None) for each in item.visible[: len(pairs)]])
        item.relations += (Relation(alias=join.alias, columns=columns, is_join=True),)
    return item


def _join_words(join: exp.Join) -> tuple[str, str, str]:
    """Return the side, the kind and the method of a join, each empty if it has none.  Raises FeatureNotSupportedError."""
    side, kind, method = (str(join.args.get(name) or "") for name in ("side", "kind", "method"))
    if side not in _SIDES or kind not in ("", "INNER", "OUTER", "CROSS") or method not in ("", "NATURAL"):
        raise FeatureNotSupportedError(f"a {' '.join(word for word in (method, side, kind) if word)} JOIN is not supported")
    return side, kind, method


def _using_pair(pair: tuple[RelationColumn, RelationColumn], merged: RelationColumn, relations: Sequence[Relation], side: str) -> UsingPair:
    aliases = {column.duckdb_name: (relation.alias,) for relation in relations if relation.alias for column in relation.columns}
    left, right = [JoinedColumn((*aliases.get(each.duckdb_name, ()), each.name), each.duckdb_name, each.type) for each in pair]
    is_kept = merged.duckdb_name in (left.duckdb_name, right.duckdb_name)
    return UsingPair(left, right, "" if is_kept else merged.duckdb_name, side == "RIGHT")


def _filterable(side: str, left: FromItem, right: FromItem) -> tuple[tuple[tuple[BaseSource, ...], ...], ...]:
    """Return for each side of a join the tables that its ON can filter, and the tables that later conditions (WHERE) can filter."""
    match side:
        case "LEFT":
            return ((), left.filterable), (right.filterable, ())
        case "RIGHT":
            return (left.filterable, ()), ((), right.filterable)
        case "FULL":
            return ((), ()), ((), ())
        case _:
            return (left.filterable, left.filterable), (right.filterable, right.filterable)


def push_down(conditions: Sequence[Scalar], sources: Sequence[BaseSource]) -> list[Scalar]:
    """Add each condition on the columns of a single source to that source's filters.  Return the other conditions.

    Virtual tables take none, because DuckDB gets all their rows.
    """
    kept = []
    for condition in conditions:
        names = column_names([condition])
        holder = next((source for source in sources if names and names <= source.positions.keys()), None)
        if holder is None or is_virtual(holder.table) or _needs_gateway(condition) or not holder.takes(condition):
            kept.append(condition)
        else:
            holder.add_filter(condition)
    return kept


def _needs_gateway(condition: Scalar) -> bool:
    nodes = own_nodes(condition)
    if {Call, AggregateCall, SubQuery}.isdisjoint(map(type, nodes)):
        return False
    return SubQuery in map(type, nodes) or any(map(is_effect, nodes)) or bool(catalog_calls(condition))


def _null_extended(relations: Sequence[Relation], is_null_extended: bool) -> tuple[Relation, ...]:
    if not is_null_extended:
        return tuple(relations)
    return tuple(msgspec.structs.replace(relation, columns=_nullable(relation.columns), is_extended=True) for relation in relations)


def _nullable(columns: Sequence[RelationColumn]) -> tuple[RelationColumn, ...]:
    return tuple(msgspec.structs.replace(column, nullable=True) for column in columns)


def _using_names(join: exp.Join, left: FromItem, right: FromItem, method: str) -> list[str]:
    if method == "NATURAL":
        others = {column.name for column in right.visible if not column.hidden}
        return [column.name for column in left.visible if column.name in others and not column.hidden]
    return [identifier.name for identifier in join.args.get("using") or ()]


def _using_column(item: FromItem, name: str, side: str) -> RelationColumn:
    found = [column for column in item.visible if column.name == name and not column.hidden]
    if not found:
        raise UndefinedColumnError(f'column "{name}" specified in USING clause does not exist in {side} table')
    if len(found) > 1:
        raise AmbiguousColumnError(f'common column name "{name}" appears more than once in {side} table')
    return found[0]


def _with_visible(
    state: QueryState, item: FromItem, left: FromItem, right: FromItem, side: str, pairs: Sequence[tuple[RelationColumn, RelationColumn]]
) -> FromItem:
    """Set the visible columns of a join, those that `*` returns: the columns of USING once, then the others from left to right."""
    left_visible = _nullable(left.visible) if side in ("RIGHT", "FULL") else left.visible
    right_visible = _nullable(right.visible) if side in ("LEFT", "FULL") else right.visible
    merged_names = {column.duckdb_name for pair in pairs for column in pair}
    rest = tuple([column for column in (*left_visible, *right_visible) if column.duckdb_name not in merged_names])
    if not pairs:
        return msgspec.structs.replace(item, visible=rest)
    merged = []
    projections: list[Output] = []
    for pair in pairs:
        kept, exposed = _kept_column(pair, side), exposed_by_both(*pair)
        if kept is not None:
            merged.append(msgspec.structs.replace(kept, exposed=exposed))
            continue
        value = state.merge_using_columns(*pair, side)
        decimal = pair[0].arrow_decimal or pair[1].arrow_decimal
        column = RelationColumn(name=pair[0].name, duckdb_name=state.duckdb_name(), type=value.type, exposed=exposed, arrow_decimal=decimal)
        merged.append(column)
        projections.append(Output(column.duckdb_name, value))
    if not projections:
        return msgspec.structs.replace(item, visible=(*merged, *rest))
    tree = state.derived(Select(tuple(projections), item.tree, item.joins, is_star=True))
    return FromItem(tree=tree, relations=item.relations, visible=(*merged, *rest), filterable=item.filterable)


def _kept_column(pair: tuple[RelationColumn, RelationColumn], side: str) -> RelationColumn | None:
    """Return the column of a USING pair that can replace both, or None.  It must have the common type and not be NULL-extended."""
    if side == "FULL":
        return None
    common = common_type([column.type for column in pair], "JOIN/USING")
    candidates = (pair[1],) if side == "RIGHT" else (pair[0],) if side == "LEFT" else pair
    return next((column for column in candidates if column.type == common), None)
