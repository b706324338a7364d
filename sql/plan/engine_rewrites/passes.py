"""The rewrites of a query for the engine, in their order."""

import itertools

from dsdb.sql.ir.relational import Query
from dsdb.sql.ir.rewriting import transformed
from dsdb.sql.plan.engine_rewrites.draws import draw_below, draw_beside, write_out_keys
from dsdb.sql.plan.engine_rewrites.fences import fence_conditions
from dsdb.sql.plan.engine_rewrites.input_order import keep_input_order
from dsdb.sql.plan.engine_rewrites.outer_spellings import pass_spellings


def rewrite_for_engine(tree: Query) -> Query:
    """Rewrite a bound query."""
    names = (f"r{number}" for number in itertools.count(1))
    # First, because it follows the order of rows through the SELECTs that the binder has made, and adds sort keys that may be volatile.
    tree = keep_input_order(tree, names)
    tree = transformed(tree, lambda node: draw_below(draw_beside(node, names), names))
    # It copies expressions, so their draws must be columns by now.
    tree = transformed(tree, write_out_keys)
    return fence_conditions(pass_spellings(tree, names), names)
