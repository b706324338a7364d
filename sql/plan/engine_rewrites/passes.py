"""The rewrites of a query for the engine, in their order."""

import itertools
from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.plan.engine_rewrites.draws import draw_below, write_out_keys
from dsdb.sql.plan.engine_rewrites.input_order import keep_input_order
from dsdb.sql.plan.engine_rewrites.outer_spellings import pass_spellings
from dsdb.sql.plan.engine_rewrites.unnesting import write_expansions


def rewrite_for_engine(tree: exp.Query, sources: Sequence[BaseSource]) -> None:
    """Rewrite a bound query in place."""
    names = (f"r{number}" for number in itertools.count(1))
    # First, because it follows the order of rows through the SELECTs that the binder has made, and adds sort keys that may be volatile.
    keep_input_order(tree, names)
    draw_below(tree, names)
    # It copies expressions, so their draws must be columns by now.
    write_out_keys(tree)
    pass_spellings(tree, {source.input_name: source for source in sources}, names)
    # Last, because its SELECTs have no bound outputs.
    write_expansions(tree)
