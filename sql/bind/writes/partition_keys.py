"""Compiles the partition keys of a written table: its own to route rows, and its ancestors' to check its partition constraint."""

from dsdb.sql.bind.writes.target_table import SHOWN_CHARS_MAX, CompiledExpression, TableBinder, WriteTarget
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import CheckViolationError, concerning
from dsdb.sql.ir.evaluate import row_maker
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.table.partitions.tree import PartitionTree, partition_tree, path_to
from dsdb.sql.table.references import references_of
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.text_format import format_text


class PartitionKeys:
    """The partition keys of a tree, compiled over the rows of one of its tables."""

    def __init__(self, tree: PartitionTree, target: WriteTarget, binder: TableBinder) -> None:
        self.tree, self._table = tree, target.table
        texts = [quoted_name(each.text) if each.is_column else each.text for each in tree.operands]
        bound = [binder.bind_stored(text, Use.INDEX_KEY, target.table, target.stored_scope) for text in texts]
        self.rules = [CompiledExpression(each, binder.compile(each, target.columns)) for each in bound]
        self.positions = frozenset([target.columns[name] for name in column_names(bound)])
        """Of the columns that the operands read."""
        self.values = row_maker([rule.compiled for rule in self.rules])
        self._is_shown = binder.access.may_read(target.table, [target.table.columns[at].column_id for at in sorted(self.positions)])

    def leaf_of(self, row: Row) -> TableDescriptor:
        """Return the leaf for a row.  Raises CheckViolationError if there is none."""
        values = self.values(row, ())
        found = self.tree.descend(values)
        if found.partition_key is None:
            return found
        key = [(self.tree.operands[at], values[at]) for at in self.tree.parts[found.table_id]]
        names = ", ".join([quoted_name(each.text) if each.is_column else each.text for each, _ in key])
        texts = ", ".join(["null" if value is None else format_text(value, each.type)[:SHOWN_CHARS_MAX] for each, value in key])
        detail = f"Partition key of the failing row contains ({names}) = ({texts})." if self._is_shown else None
        raise concerning(CheckViolationError(f'no partition of relation "{found.name}" found for row', detail=detail), found)

    def key_of(self, row: Row) -> bytes:
        """Return the key of a stored row."""
        return self.tree.key_of((*self.values(row, ()), *[row[at] for at in self.tree.key_positions]))

    def admits(self, row: Row) -> bool:
        """Tell whether a row lies within the bounds of the table, if the tree is the path from the root to it."""
        return self.tree.descend(self.values(row, ()), self._table.table_id).table_id == self._table.table_id


def bind_partitions(target: WriteTarget, binder: TableBinder, tree: PartitionTree | None = None) -> PartitionKeys | None:
    """Bind the keys that route a row of a partitioned table to its leaf; None for another table.  tree: its own, if known."""
    tree = tree or partition_tree(target.table, binder.catalog)
    if tree is None:
        return None
    # The plan must depend on all tables that the foreign keys of any leaf reach.
    for leaf in tree.memo(_with_distinct_references):
        references_of(leaf, binder.catalog, is_replica=binder.is_replica)
    return PartitionKeys(tree, target, binder)


def _with_distinct_references(tree: PartitionTree) -> list[TableDescriptor]:
    return list({(leaf.referenced_by, *[key.parent_id for key in leaf.foreign_keys]): leaf for leaf in tree.leaves}.values())


def bind_bounds(target: WriteTarget, binder: TableBinder) -> PartitionKeys | None:
    """Bind the keys that decide whether a partition admits a row; None for another table."""
    path = path_to(target.table, binder.catalog)
    return None if path is None else PartitionKeys(path, target, binder)
