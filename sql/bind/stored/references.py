"""Finds the tables in stored queries, and what they refer to."""

from sqlglot import exp

from dsdb.sql.bind.facts import REFERENCE
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.parse.trees import START, find_all


def named_tables(tree: exp.Expr) -> list[exp.Table]:
    """Return the tables in a stored query that have references, in the order of the text.  They are the ones with a schema."""
    found = [node for node in find_all(tree, exp.Table) if isinstance(node.this, exp.Identifier) and node.db not in ("", *VIRTUAL_SCHEMAS)]
    return sorted(found, key=lambda node: START.of(node.parts[0]))


def reference_of(node: exp.Expr) -> ViewReference | None:
    """Return the reference of a table in a stored query; None for a table in a statement."""
    return REFERENCE.get(node)
