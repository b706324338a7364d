"""Gives the tables that a stored statement writes, and their columns, their present names.

    stored     UPDATE public.t SET a = t.a + 1          after renames     UPDATE u AS t SET b = t.b + 1

Not here: the tables that it only reads (`showing`).
"""

from collections.abc import Iterator

from sqlglot import exp

from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.facts import REFERENCE
from dsdb.sql.bind.stored.references import reference_of
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.parse.dialect.nodes import ROW_VERSIONS
from dsdb.sql.parse.trees import copy_of, find_all
from dsdb.sql.parse.writes import target_of, writes_in


def put_written_names(tree: exp.Expr, names: Names) -> None:
    """Change a tree in place.  The written tables lose their references."""
    for write in writes_in(tree):
        node = target_of(write)
        reference = reference_of(node)
        table = None if reference is None else names.catalog.table_by_id(reference.table_id)
        if reference is None or table is None:
            continue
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


def _column_names(write: exp.Expr, alias: str) -> Iterator[exp.Identifier]:
    """Yield the names of the written table's columns in a statement."""
    for part in find_all(write, exp.Insert, exp.Update, exp.OnConflict):
        if part.find_ancestor(exp.CTE) is not write.find_ancestor(exp.CTE):
            continue
        if isinstance(part, exp.Insert):
            listed = part.this.expressions if isinstance(part.this, exp.Schema | exp.Tuple) else []
        else:
            sides = [each.this for each in part.expressions]
            listed = [item for side in sides for item in (side.expressions if isinstance(side, exp.Tuple) else [side])]
        yield from [first for item in listed if (first := item.find(exp.Identifier, bfs=False)) is not None]
        for key in filter(None, [*(part.args.get("conflict_keys") or ()), part.args.get("index_predicate")]):
            yield from [column.this for column in find_all(key, exp.Column)]
    returning, others = write.args.get("returning"), {each.alias_or_name for each in find_all(write, exp.Table, exp.Subquery)}
    versions = {returning.text(word) or word for word in ROW_VERSIONS} - others if returning else set()
    for column in find_all(write, exp.Column):
        if column.table in (alias, "excluded", *versions) and not column.is_star and _owner(column) is write and not _is_assigned(column):
            yield column.this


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
