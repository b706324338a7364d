"""Gives the tables that a stored statement reads or writes, and their columns, their current names.

stored            SELECT t.a FROM public.t
t renamed         SELECT u.a FROM public.u
a renamed, too    SELECT u.b AS a FROM public.u
the same with USING, NATURAL, or a text of a released version:     SELECT a FROM (SELECT u.b AS a FROM public.u) AS t

stored            UPDATE public.t SET a = t.a + 1
both renamed      UPDATE u SET b = u.b + 1
the same if either name also means something else:     UPDATE u AS t SET b = t.b + 1
"""

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.facts import REFERENCE
from dsdb.sql.bind.queries.output_names import output_name
from dsdb.sql.bind.stored.reading import own_columns, reference_of
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.parse.dialect.nodes import ROW_VERSIONS
from dsdb.sql.parse.trees import copy_of, find_all
from dsdb.sql.parse.writes import WRITES, target_of, writes_in
from dsdb.sqlglot_copy import exp


class _StoredItem(NamedTuple):
    """An item of FROM, the names that its table had when the tree was stored, and that table today."""

    node: exp.Table
    reference: ViewReference
    table: TableDescriptor


class TableRenamer:
    """Gives the tables of a stored tree, and their columns, their current names."""

    def __init__(self, tree: exp.Expr, names: Names) -> None:
        self._tree = tree
        self._names = names
        self._own = set() if isinstance(tree, (exp.Query, exp.Values, *WRITES)) else set(map(id, own_columns(tree)))
        self._columns = [node for node in find_all(tree, exp.Column) if id(node) not in self._own]
        self._bare = self._bare_names(tree)
        self._ctes = {cte.alias for cte in find_all(tree, exp.CTE)}
        self._aliases = Counter(alias.name for alias in find_all(tree, exp.TableAlias))

    def put_names(self) -> None:
        """Change the tree in place."""
        by_name: dict[str, list[exp.Table]] = {}
        for node in find_all(self._tree, exp.Table):
            by_name.setdefault(node.alias_or_name, []).append(node)
        taken = {*by_name, *self._aliases, *self._bare}
        for name, nodes in by_name.items():
            found = [_StoredItem(node, each, table) for node in nodes if (each := reference_of(node)) and (table := self._table_of(each))]
            if found and self._names_one_table(name, nodes) and not any(self._is_misread(*each) for each in found):
                self._rename_in_place(name, nodes, found, taken)
            else:
                for each_found in found:
                    self._put_columns(*each_found)

    def _names_one_table(self, name: str, nodes: list[exp.Table]) -> bool:
        """Tell whether `name.column` certainly is a column of one table.  nodes: the tables that have this name or alias."""
        other_items = self._aliases[name] - sum(bool(node.alias) for node in nodes)
        return not other_items and len({each and each.table_id for each in map(reference_of, nodes)}) == 1

    def _rename_in_place(self, name: str, nodes: list[exp.Table], found: list[_StoredItem], taken: set[str]) -> None:
        """Rename a table and its qualified columns.  It keeps `name` as an alias if its own name is among `taken`, to which it is added."""
        table = found[0].table
        is_free = not any(node.alias for node in nodes) and table.name not in taken and name not in self._bare
        taken.add(table.name)
        renames = {old: table.column_by_id(number).name for each in found for number, old in each.reference.columns}
        for column in [column for column in self._columns if column.table == name and not column.is_star]:
            _rename(column, table.name if is_free else name, renames.get(column.name, column.name))
        for node in nodes:
            self._put_name(node, table, alias=None if is_free else name)

    def _table_of(self, reference: ViewReference) -> TableDescriptor | None:
        return self._names.catalog.table_by_id(reference.table_id)

    def _bare_names(self, tree: exp.Expr) -> set[str]:
        """Return the names without a table, which could stand for the column of any table."""
        names = {node.name for node in find_all(tree, exp.Column) if not node.table and id(node) not in self._own}
        return names | {name.name for join in find_all(tree, exp.Join) for name in join.args.get("using") or ()}

    def _is_misread(self, node: exp.Table, reference: ViewReference, table: TableDescriptor) -> bool:
        """Tell whether renamed or unused columns may change the meaning of a query, even if its qualified names follow them."""
        present = {(column.column_id, column.name) for column in table.columns if not column.hidden}
        changed = {name for _, name in present.symmetric_difference(reference.columns)}
        reader = node.find_ancestor(exp.Select) or self._tree
        takes_all = any(join.args.get("method") for join in find_all(reader, exp.Join)) or any(
            item.is_star for select in find_all(reader, exp.Select) for item in select.expressions
        )
        return bool(changed and (takes_all or node.alias_column_names or changed & self._bare_names(reader)))

    def _put_name(self, node: exp.Table, table: TableDescriptor, *, alias: str | None) -> None:
        if alias not in (None, table.name) and not node.alias:
            node.set("alias", exp.TableAlias(this=copy_of(node.this)))
        if node.name != table.name:
            node.set("this", identifier(table.name))
        is_visible = self._names.relation((table.name,)) == table and table.name not in self._ctes
        node.set("db", None if is_visible else identifier(self._names.schema_of(table)))

    def _put_columns(self, node: exp.Table, reference: ViewReference, table: TableDescriptor) -> None:
        """Name a table, in a sub-query that has its columns under their stored names if these have changed."""
        is_renamed = any(table.column_by_id(number).name != old for number, old in reference.columns)
        if not is_renamed and not self._is_misread(node, reference, table):
            self._put_name(node, table, alias=node.alias_or_name)
            return
        alias, joins = node.args.get("alias") or exp.TableAlias(this=copy_of(node.this)), node.args.get("joins")
        inner = exp.Table(this=copy_of(node.this), sample=node.args.get("sample"), only=node.args.get("only"))
        self._put_name(inner, table, alias=None)
        outputs = [aliased(qualified_column(table.name, table.column_by_id(number).name), old) for number, old in reference.columns]
        select = exp.Select(expressions=outputs or [exp.Literal.number(1)], from_=exp.From(this=inner))
        node.replace(exp.Subquery(this=select, alias=alias, joins=joins))


def _rename(column: exp.Column, table: str, name: str) -> None:
    """Give a column other names.  As an output of a query it keeps its old one."""
    old = column.name
    if column.table != table:
        column.set("table", identifier(table))
    column.set("db", None)
    column.set("catalog", None)
    if name == old:
        return
    item: exp.Expr = column
    while item.parent is not None and not isinstance(item.parent, exp.Select):
        item = item.parent
    before = output_name(item, None) if item.arg_key == "expressions" else None
    column.set("this", identifier(name))
    if before is not None and output_name(item, None) != before:
        item.replace(aliased(copy_of(item), before))


def qualified_column(table: str, name: str) -> exp.Column:
    """Make the node `table.name`."""
    return exp.Column(this=identifier(name), table=identifier(table))


def aliased(item: exp.Expr, name: str) -> exp.Expr:
    """Give an output an alias, unless it is a column of that name."""
    return item if isinstance(item, exp.Column) and item.name == name else exp.Alias(this=item, alias=identifier(name))


# ---- Written tables ----


def put_written_names(tree: exp.Expr, names: Names) -> None:
    """Change a tree in place.  The written tables lose their references."""
    written = [
        (write, target_of(write), stored, current)
        for write in writes_in(tree)
        if (stored := reference_of(target_of(write))) and (current := names.catalog.table_by_id(stored.table_id))
    ]
    # On the left of SET, `t.f` is a field of the column t.
    assignable = {old for _, _, reference, _ in written for _, old in reference.columns}
    for write, node, reference, table in written:
        if node.name != table.name and not node.alias and node.name not in assignable:
            _rename_everywhere(tree, node.name, table)
        present = {old: table.column_by_id(number).name for number, old in reference.columns}
        for name in [name for name in _column_names(write, node.alias_or_name) if present.get(name.name, name.name) != name.name]:
            if isinstance(name.parent, exp.Column) and isinstance(name.parent.parent, exp.Returning | exp.Select):
                column = name.parent
                column.replace(exp.Alias(alias=identifier(name.name))).set("this", column)
            name.replace(identifier(present[name.name]))
        if node.name != table.name:
            node.set("alias", node.args.get("alias") or exp.TableAlias(this=copy_of(node.this)))
            node.set("this", identifier(table.name))
        node.set("db", None if names.relation((table.name,)) == table else identifier(names.schema_of(table)))
        REFERENCE.remove(node)


def _rename_everywhere(tree: exp.Expr, old: str, table: TableDescriptor) -> None:
    """Give a table its current name in all items and qualifiers, unless either name has another meaning in the statement."""
    items, columns = [node for node in find_all(tree, exp.Table) if not node.alias], list(find_all(tree, exp.Column))
    own = {id(node): node for node in items if node.name == old and (found := reference_of(node)) and found.table_id == table.table_id}
    others = {"excluded", *ROW_VERSIONS, *[alias.name for alias in find_all(tree, exp.TableAlias)]}
    others.update(node.this.name for node in items if id(node) not in own and node.this is not None)
    others.update(returning.text(word) for returning in find_all(tree, exp.Returning) for word in ROW_VERSIONS)
    others.update(column.table or column.name for column in columns if column.table != old)
    if others.isdisjoint((old, table.name)):
        for node in own.values():
            node.set("this", identifier(table.name))
        for column in [column for column in columns if column.table == old]:
            _rename(column, table.name, column.name)


def _column_names(write: exp.Expr, alias: str) -> Iterator[exp.Identifier]:
    """Yield the names of the written table's columns in a statement."""
    for part in find_all(write, exp.Insert, exp.Update, exp.OnConflict):
        if part.find_ancestor(exp.CTE) is write.find_ancestor(exp.CTE):
            yield from _unqualified_names(part)
    returning, others = write.args.get("returning"), {each.alias_or_name for each in find_all(write, exp.Table, exp.Subquery)}
    versions = {returning.text(word) or word for word in ROW_VERSIONS} - others if returning else set()
    for column in find_all(write, exp.Column):
        if column.table in (alias, "excluded", *versions) and not column.is_star and _owner(column) is write and not _is_assigned(column):
            yield column.this


def _unqualified_names(part: exp.Expr) -> Iterator[exp.Identifier]:
    """Yield the names of columns in the list of an INSERT, on the left of SET, and in the target of ON CONFLICT."""
    if isinstance(part, exp.Insert):
        listed = part.this.expressions if isinstance(part.this, exp.Schema | exp.Tuple) else []
    else:
        sides = [each.this for each in part.expressions]
        listed = [item for side in sides for item in (side.expressions if isinstance(side, exp.Tuple) else [side])]
    yield from [first for item in listed if (first := item.find(exp.Identifier, bfs=False)) is not None]
    for key in filter(None, [*(part.args.get("conflict_keys") or ()), part.args.get("index_predicate")]):
        yield from [column.this for column in find_all(key, exp.Column)]


def _owner(column: exp.Column) -> exp.Expr | None:
    """Return the innermost query with an item that a column's qualifier names, or else the write around it."""
    around = column.find_ancestor(exp.Select, exp.CTE)
    while isinstance(around, exp.Select):
        if any(each.parent_select is around and each.alias_or_name == column.table for each in find_all(around, exp.Table, exp.Subquery)):
            return around
        around = around.find_ancestor(exp.Select, exp.CTE)
    return column.root() if around is None else around.this


def _is_assigned(column: exp.Column) -> bool:
    """Tell whether a dotted name is a field on the left of SET, and no qualified column."""
    pair = column.parent
    return (
        column.arg_key == "this"
        and pair is not None
        and pair.arg_key == "expressions"
        and isinstance(pair.parent, exp.Update | exp.OnConflict)
    )
