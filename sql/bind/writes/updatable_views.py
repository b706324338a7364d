"""Tells whether a view is automatically updatable: each of its rows must be one row of a table."""

from dsdb.sql.bind.scalars.set_functions import is_set_returning
from dsdb.sql.bind.stored.expression_printer import is_keyword_value
from dsdb.sql.bind.stored.reading import marked_tree, reference_of
from dsdb.sql.bind.stored.routine_names import routine_id_of
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import check_option_of
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.parse.dialect.json_nodes import JSON_AGGREGATE_CALLS
from dsdb.sql.parse.trees import outside_queries
from dsdb.sqlglot_copy import exp

_CLAUSES = {
    "distinct": "DISTINCT",
    "group": "GROUP BY",
    "having": "HAVING",
    "with_": "WITH",
    "limit": "LIMIT or OFFSET",
    "offset": "LIMIT or OFFSET",
}


def why_read_only(query: exp.Expr, catalog: CatalogSnapshot) -> str | None:
    """Return the reason why a view with a stored query is not updatable; None if it passes writes to its base relation."""
    reason = _reason(query, catalog)
    return None if reason is None else f"Views {reason} are not automatically updatable."


def check_options(view: TableDescriptor, catalog: CatalogSnapshot) -> None:
    """Check that a view WITH CHECK OPTION is updatable.  Raises FeatureNotSupportedError."""
    reason = check_option_of(view.parameters) and why_read_only(_query_of(view), catalog)
    if reason:
        raise FeatureNotSupportedError("WITH CHECK OPTION is supported only on automatically updatable views", hint=reason)


def writable_columns(table: TableDescriptor, catalog: CatalogSnapshot) -> list[bool] | None:
    """Tell for each column of a table or view whether it can be assigned to.  Return None if not even its rows can be deleted."""
    if table.query is None:
        return [True] * len(table.columns)
    query = _query_of(table)
    reference = None if table.is_materialized or why_read_only(query, catalog) else reference_of(query.args["from_"].this)
    below = None if reference is None else catalog.table_by_id(reference.table_id)
    found = None if below is None else writable_columns(below, catalog)
    if reference is None or below is None or found is None:
        return None
    computed = {dict(reference.columns).get(column.column_id) for column, is_writable in zip(below.columns, found) if not is_writable}
    values = [output.unalias().unnest() for output in query.expressions]
    return [isinstance(value, exp.Column) and not is_keyword_value(value) and value.name not in computed for value in values]


def _query_of(view: TableDescriptor) -> exp.Expr:
    assert view.query is not None, view.name
    return marked_tree(view.query, Use.QUERY, view.references).unnest()


def _reason(query: exp.Expr, catalog: CatalogSnapshot) -> str | None:
    if isinstance(query, exp.SetOperation):
        return "containing UNION, INTERSECT, or EXCEPT"
    for name, words in _CLAUSES.items():
        if query.args.get(name):
            return f"containing {words}"
    if (kind := _kind_of_blocking_call(query, catalog)) is not None:
        return f"that return {kind} functions"
    if not _has_single_base(query, catalog):
        return "that do not select from a single table or view"
    return "containing TABLESAMPLE" if query.args["from_"].this.args.get("sample") else None


def _kind_of_blocking_call(query: exp.Expr, catalog: CatalogSnapshot) -> str | None:
    """Return the kind of a call in the outputs or ORDER BY that does not map one row to one value; None if there is none."""
    computed = [*query.expressions, *([query.args["order"]] if query.args.get("order") else [])]
    nodes = [node for part in computed for node in outside_queries(part)]
    if any(isinstance(node, exp.Window) for node in nodes):
        return "window"
    calls = [node for node in nodes if isinstance(node, exp.Anonymous)]
    routines = list(filter(None, [catalog.routine_by_id(routine_id_of(call) or 0) for call in calls]))
    if _has_built_in_aggregate(calls) or any(each.aggregate for each in routines):
        return "aggregate"
    if any(map(is_set_returning, nodes)) or any(each.returns_set for each in routines):
        return "set-returning"
    return None


def _has_built_in_aggregate(calls: list[exp.Anonymous]) -> bool:
    called = {call.name.lower() for call in calls if routine_id_of(call) is None}
    kinds = {each.kind for each in OVERLOADS.values() if each.name.lower() in called} if called else set()
    return FunctionKind.AGGREGATE in kinds or not called.isdisjoint(JSON_AGGREGATE_CALLS)


def _has_single_base(query: exp.Expr, catalog: CatalogSnapshot) -> bool:
    """Tell whether FROM is one table, or one view that is not materialized."""
    first = query.args.get("from_")
    if first is None or query.args.get("joins") or first.this.args.get("joins"):
        return False
    reference = reference_of(first.this)
    below = None if reference is None else catalog.table_by_id(reference.table_id)
    return below is not None and not below.is_materialized
