"""Finds the inputs of a query that must stand in its WITH, because DuckDB would read them again for each outer row.

    FROM a, LATERAL (SELECT … FROM (SELECT … FROM b WHERE at < $1 + interval '1 day' GROUP BY k) g WHERE g.k = a.k …) s

The printed sum checks its range by `error()` in a lambda, which DuckDB takes for a volatile call.  In a correlated query it then joins all
rows of `b` with all outer rows before it groups them.  A query of the outermost WITH runs once.
"""

from collections.abc import Mapping

from dsdb.sql.ir.relational import Query, TableInput
from dsdb.sql.ir.rewriting import find_relations, free_columns, relations_in


def repeated_inputs(query: Query, inputs: Mapping[str, str]) -> list[str]:
    """Return the names of these inputs.  inputs: the queries without volatile calls that take the place of some tables."""
    checked = {name for name, text in inputs.items() if "lambda" in text and "error(" in text}
    correlated = [node for node in relations_in(query) if isinstance(node, Query) and free_columns(node)] if checked else []
    return sorted(checked.intersection([table.name for node in correlated for table in find_relations(node, TableInput)]))
