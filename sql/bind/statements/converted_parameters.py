"""Finds the parameters of a write whose declared types decide nothing but their own conversion."""

import re
from collections import Counter
from collections.abc import Iterator

from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.trees import find_all
from dsdb.sql.parse.values_cells import CELLS
from dsdb.sqlglot_copy import exp

_PARAMETER = re.compile(r"\$([0-9]{1,9})(::)?")


def assigns_columns(statement: ParsedStatement) -> bool:
    """Tell whether a statement is an INSERT or an UPDATE."""
    return isinstance(statement.tree, exp.Insert | exp.Update)


def converted_places(statement: ParsedStatement) -> set[int]:
    """Return the places, from 0, of the parameters whose only use is as the value of a column or of a cast."""
    assert isinstance(statement.tree, exp.Expr), "it assigns columns"
    uses = list(_uses(statement.tree))
    counts = Counter(number for number, _ in uses)
    return {number - 1 for number, is_converted in uses if is_converted and counts[number] == 1}


def _uses(tree: exp.Expr) -> Iterator[tuple[int, bool]]:
    """Yield the number of each parameter in a statement, and whether that use only converts it to a known type."""
    inserted = tree.expression if isinstance(tree, exp.Insert) and isinstance(tree.expression, exp.Values) else None
    for node in find_all(tree, exp.Parameter, exp.Values):
        parent = node.parent
        if isinstance(node, exp.Parameter):
            is_cell = isinstance(parent, exp.Tuple) and parent.parent is inserted
            yield int(node.name), type(parent) is exp.Cast or is_cell or _sets_column(parent)
        elif (cells := CELLS.get(node)) is not None:
            for found in [found for text in cells.texts for found in _PARAMETER.finditer(text.strip())]:
                yield int(found[1]), not found.start() and (bool(found[2]) or (node is inserted and found[0] == found.string))


def _sets_column(node: exp.Expr | None) -> bool:
    if not (isinstance(node, exp.EQ) and isinstance(node.parent, exp.Update) and node.arg_key == "expressions"):
        return False
    return isinstance(node.this, exp.Column) and len(node.this.parts) == 1
