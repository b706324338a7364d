"""Reads stored texts into trees for the binder.

Invariants:
- The trees have no positions, which would be wrong in the statement that uses them.
- Their types and tables are those of the definition, whatever they are called and whatever search_path is.
"""

from collections.abc import Sequence
from functools import lru_cache

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import HAS_IDS, HAS_POSITIONS, NAMED_COLUMNS, REFERENCE, REFERENCE_PLACE, SELECTION, TAKES_ZONE
from dsdb.sql.bind.stored.expression_printer import is_keyword_value
from dsdb.sql.bind.stored.object_names import resolve_types, stored_types, used_types
from dsdb.sql.bind.stored.printer import parse_query
from dsdb.sql.bind.stored.routine_names import mark_stored_calls
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import POLICY_ROW, PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.texts import StoredText, Use, ids_in
from dsdb.sql.catalog.virtual.pg_catalog import CALLABLE_TABLES, CATALOG_TABLES, NEWER_TABLES, PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.parse.parser import ParsedStatement, parse_body, parse_expression, parse_general
from dsdb.sql.parse.trees import START, copy_of, find_all, walk
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.parse.stored_escapes import with_stored_escapes


def stored_tree(
    text: str, use: Use, table: TableDescriptor | None, names: Names | None, references: Sequence[ViewReference] = ()
) -> exp.Expr:
    """Return the tree of a text of a table.  names: None if only the types of the columns are known.  Raises UndefinedObjectError."""
    tree = marked_tree(text, use, references)
    resolve_types(tree, stored_types(table, names))
    return tree


def marked_tree(text: str, use: Use, references: Sequence[ViewReference]) -> exp.Expr:
    """Return the tree of a stored text, in which the tables have their references.  Its types are not resolved."""
    tree = copy_of(_parsed(text, use))
    for node in find_all(tree, exp.Table) if references else ():
        if REFERENCE_PLACE.is_on(node):
            REFERENCE.set(node, references[REFERENCE_PLACE.of(node)])
    return tree


def default_tree(text: str, names: Names) -> exp.Expr:
    """Return the tree of the default of a routine's argument."""
    return stored_tree(text, Use.DEFAULT, None, names)


def body_statements(body: str, references: Sequence[ViewReference] | None) -> list[ParsedStatement]:
    """Parse the body of a routine in SQL.  references: of a standard body, whose trees then need `with_current_types`; else None."""
    if references is None:
        return parse_body(body)
    statements, left = parse_general(with_stored_escapes(body), is_stored=True), iter(references)
    trees = [statement.tree for statement in statements if isinstance(statement.tree, exp.Expr)]
    _mark_selections(body, trees)
    for tree in trees:
        for node in named_tables(tree):
            REFERENCE.set(node, next(left))
        mark_stored_calls(tree)
        _mark_catalog_tables(tree)
        HAS_IDS.put(tree)
    return statements


def with_current_types(tree: exp.Expr, names: Names | None) -> exp.Expr:
    """Return a statement of a standard body with types in place of their ids; any other tree as it is."""
    if not HAS_IDS.is_on(tree):
        return tree
    tree = copy_of(tree)
    resolve_types(tree, stored_types(None, names))
    return tree


def view_query(view: TableDescriptor, names: Names) -> exp.Expr:
    """Return the query of a view, in which the tables have their references."""
    assert view.query is not None, view.name
    return stored_tree(view.query, Use.QUERY, view, names, view.references)


def policy_condition(table: TableDescriptor, policy: PolicyDescriptor, names: Names, *, of_new_rows: bool) -> exp.Expr:
    """Return a condition of a policy, with the current names of the table's columns."""
    text, references = policy.condition(of_new_rows=of_new_rows), policy.condition_references(of_new_rows=of_new_rows)
    assert text is not None, policy.name
    tree = stored_tree(text, Use.POLICY, table, names, references)
    present = {name: table.column_by_id(column_id).name for column_id, name in policy.columns}
    for column in own_columns(tree):
        if present[column.name] != column.name:
            column.set("this", exp.Identifier(this=present[column.name], quoted=False))
    return tree


def trigger_condition(table: TableDescriptor, trigger: TriggerDescriptor, names: Names) -> exp.Expr:
    """Return WHEN of a trigger, with the current names of the table's columns."""
    assert trigger.condition is not None, trigger.name
    return _with_current_columns(stored_tree(trigger.condition, Use.TRIGGER, table, names), table, trigger.condition_columns)


def rule_tree(text: str, table: TableDescriptor, rule: RuleDescriptor, names: Names) -> exp.Expr:
    """Do the same for the condition or a value of a rule."""
    return _with_current_columns(stored_tree(text, Use.RULE, table, names), table, rule.columns)


def _with_current_columns(tree: exp.Expr, table: TableDescriptor, columns: Sequence[tuple[int, str]]) -> exp.Expr:
    present = {name: table.column_by_id(column_id).name for column_id, name in columns}
    for column in own_columns(tree):
        if column.table and present.get(column.name, column.name) != column.name:
            column.set("this", exp.Identifier(this=present[column.name], quoted=False))
    return tree


def own_columns(tree: exp.Expr) -> list[exp.Column]:
    """Return the columns of the expression's table: those outside sub-queries, and in those of a policy the `row_columns`."""
    found = list(tree.dfs(prune=lambda node: isinstance(node, exp.Query)))
    inner = [each for node in found if isinstance(node, exp.Query) for each in row_columns(node)]
    return [node for node in found if isinstance(node, exp.Column) and not is_keyword_value(node)] + inner


def row_columns(tree: exp.Expr) -> list[exp.Column]:
    """Return the columns by which the sub-queries of a policy use its row."""
    return [node for node in find_all(tree, exp.Column) if node.table == POLICY_ROW]


def field_selections(trees: Sequence[exp.Expr]) -> list[exp.Dot]:
    """Return each `(row).field` in the parsed statements of a text."""
    dots = [node for tree in trees for node in find_all(tree, exp.Dot)]
    return [node for node in dots if isinstance(node.expression, exp.Identifier) and not isinstance(node.this, exp.Identifier)]


def function_items(trees: Sequence[exp.Expr]) -> list[exp.Expr]:
    """Return the functions in FROM in the parsed statements of a text."""
    items = [node for tree in trees for node in find_all(tree, exp.Table, exp.Lateral)]
    return [node for node in items if not isinstance(node.this, exp.Identifier | exp.Subquery)]


def row_constructors(trees: Sequence[exp.Expr]) -> list[exp.Expr]:
    """Return each ROW(a, b) and (a, b) in the parsed statements of a text."""
    nodes = [node for tree in trees for node in find_all(tree, exp.Tuple, exp.Anonymous)]
    return [node for node in nodes if isinstance(node, exp.Tuple) or node.name == "row"]


def _mark_selections(text: str, trees: Sequence[exp.Expr]) -> None:
    for number, node in (*enumerate(field_selections(trees)), *enumerate(function_items(trees)), *enumerate(row_constructors(trees))):
        SELECTION.set(node, (text, number))


def catalog_table_of(node: exp.Table) -> str:
    """Return the name of the table of pg_catalog that an item of FROM may mean, also by a call; an empty text if there is none."""
    name = CALLABLE_TABLES.get(node.this.name, "") if isinstance(node.this, exp.Anonymous) else node.name
    return name if name in NEWER_TABLES and node.db in ("", PG_CATALOG) else ""


def is_renamed_by_position(node: exp.Expr) -> bool:
    """Tell whether the alias of an item of FROM, or that of a join around it, lists columns."""
    above = node.find_ancestor(exp.Subquery, exp.Select)
    return bool(node.alias_column_names) or (isinstance(above, exp.Subquery) and is_renamed_by_position(above))


def _mark_catalog_tables(tree: exp.Expr) -> None:
    for node in find_all(tree, exp.Table):
        if (name := catalog_table_of(node)) in CATALOG_TABLES and is_renamed_by_position(node):
            # Positions are those of PostgreSQL 15.  Other versions store names (`stored_texts.for_all_versions`).
            HAS_POSITIONS.put(node)
        elif name:
            query, above = node.parent_select or tree, node.find_ancestor(exp.Subquery, exp.Select)
            aliases = (node.alias or node.this.name, above and above.alias)  # the second is that of a join
            columns = [each.name for each in find_all(query, exp.Column) if each.table and each.table in aliases]
            fields = [each.name for each in find_all(query, exp.Dot) if not columns]
            NAMED_COLUMNS.set(node, frozenset([*columns, *fields]))


def uses_type(stored: StoredText, table: TableDescriptor, labels: EnumLabels, names: Names) -> bool:
    """Tell whether a stored text has a type, by its id or by its name."""
    if labels.type_id in ids_in(stored.text):
        return True
    may_name = labels.name.split('"')[0].lower() in stored.text.lower()
    return may_name and any(each.type_id == labels.type_id for each in used_types(stored_tree(stored.text, stored.use, table, names)))


@lru_cache(1_024)
def _parsed(text: str, use: Use) -> exp.Expr:
    tree = parse_query(text) if use is Use.QUERY else parse_expression(text)
    tables = named_tables(tree)
    _mark_selections(text, [tree])
    mark_stored_calls(tree)
    if "pg_" in text:
        _mark_catalog_tables(tree)
    for node in walk(tree):
        START.remove(node)
        if node.is_string:
            # Released versions stored literals as they were written, and read the times of these clauses in UTC.
            TAKES_ZONE.set(node, use not in (Use.CHECK, Use.POLICY))
    for place, node in enumerate(tables):
        REFERENCE_PLACE.set(node, place)
    return tree


def named_tables(tree: exp.Expr) -> list[exp.Table]:
    """Return the tables in a stored query that have references, in the order of the text.  They are the ones with a schema."""
    found = [node for node in find_all(tree, exp.Table) if isinstance(node.this, exp.Identifier) and node.db not in ("", *VIRTUAL_SCHEMAS)]
    return sorted(found, key=lambda node: START.of(node.parts[0]))


def reference_of(node: exp.Expr) -> ViewReference | None:
    """Return the reference of a table in a stored query; None for a table in a statement."""
    return REFERENCE.get(node)
