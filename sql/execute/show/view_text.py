"""The query of a view, or of a policy, as SQL text with the present names of its tables and columns.

stored            SELECT a FROM public.t
t renamed         SELECT a FROM public.u AS t
a renamed, too    SELECT a FROM (SELECT b AS a FROM public.u) AS t
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.queries.references import named_tables
from dsdb.sql.bind.queries.row_security import rename_columns
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.names import quoted_name
from dsdb.sql.parse.parser import parse_expression, parse_stored


def create_view_text(view: TableDescriptor, catalog: Catalog) -> str:
    """Return the CREATE statement for an equal view."""
    kind = "MATERIALIZED VIEW" if view.is_materialized else "VIEW"
    columns = ", ".join([quoted_name(column.name) for column in view.columns if not column.hidden])
    ending = "" if view.is_populated else " WITH NO DATA"
    return f"CREATE {kind} {relation_name(view, catalog)} ({columns}) AS {view_text(view, catalog)}{ending}"


def relation_name(table: TableDescriptor | SequenceDescriptor, catalog: Catalog) -> str:
    """Return the name of a table, view or sequence, with its schema unless that is `public`."""
    schema = schema_name(catalog, table)
    return quoted_name(table.name) if schema == PUBLIC_SCHEMA else f"{quoted_name(schema)}.{quoted_name(table.name)}"


def view_text(view: TableDescriptor, catalog: Catalog) -> str:
    """Return the query of a view."""
    return _with_present_names(view.query or "", view.references, catalog)


def policy_text(table: TableDescriptor, policy: PolicyDescriptor, catalog: Catalog, *, of_new_rows: bool) -> str | None:
    """Return USING or WITH CHECK of a policy as PostgreSQL shows it; None without the clause."""
    condition = policy.check if of_new_rows else policy.using
    if condition is None:
        return None
    begin = "SELECT "
    references = policy.condition_references(of_new_rows=of_new_rows)
    tree = parse_expression(_with_present_names(begin + condition, references, catalog).removeprefix(begin)).unnest()
    rename_columns(tree, table, policy)
    text = tree.sql(dialect="postgres")
    return text.lower() if isinstance(tree, exp.Boolean) else f"({text})"


def _with_present_names(text: str, references: Sequence[ViewReference], catalog: Catalog) -> str:
    tree = parse_stored(text).tree
    assert isinstance(tree, exp.Expr), text
    for node, reference in reversed(list(zip(named_tables(tree), references, strict=True))):
        table = catalog.table_by_id(reference.table_id)
        if table is not None:
            select = node.find_ancestor(exp.Select)
            has_star = select is not None and any(item.is_star for item in select.expressions)
            begin, end = node.parts[0].meta["start"], node.parts[-1].meta["end"] + 1
            shown = _reference_text(table, reference, catalog, has_star=has_star, has_alias=bool(node.alias))
            text = text[:begin] + shown + text[end:]
    return text


def _reference_text(table: TableDescriptor, reference: ViewReference, catalog: Catalog, *, has_star: bool, has_alias: bool) -> str:
    name = f"{quoted_name(schema_name(catalog, table))}.{quoted_name(table.name)}"
    names = {column.column_id: column.name for column in table.columns if not column.hidden}
    is_same = all(names.get(column_id) == used for column_id, used in reference.columns)
    if is_same and not (has_star and len(names) > len(reference.columns)):
        return name if has_alias or table.name == reference.name else f"{name} AS {quoted_name(reference.name)}"
    columns = [
        quoted_name(used) if names[column_id] == used else f"{quoted_name(names[column_id])} AS {quoted_name(used)}"
        for column_id, used in reference.columns
    ]
    return f"(SELECT {', '.join(columns)} FROM {name})" + ("" if has_alias else f" AS {quoted_name(reference.name)}")
