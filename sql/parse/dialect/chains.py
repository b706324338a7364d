"""Lists the links of flat chains, such as `a || b || c` and `a UNION b UNION c`.

The tree of a chain is as deep on its left side as the chain is long.  Code that walks it takes the links in a loop, from the innermost.
"""

from dsdb.sql.parse.dialect.nodes import UserOperator, symbol_of
from dsdb.sqlglot_copy import exp

_CLAUSES = ("with_", "order", "limit", "offset", "locks", "alias")


def operator_chain(node: exp.Expr) -> list[exp.Expr]:
    """Return the infix operators of the chain that ends with a node, other than AND and OR; none if the node is no such operator."""
    chain: list[exp.Expr] = []
    while isinstance(node, UserOperator) or (isinstance(node, exp.Binary) and not isinstance(node, exp.Connector) and symbol_of(node)):
        chain.append(node)
        node = node.this
    return chain[::-1]


def set_operation_chain(node: exp.SetOperation) -> list[exp.SetOperation]:
    """Return the set operations of the chain that ends with one.  Only that one may have clauses of its own."""
    chain, left = [node], node.this
    while isinstance(left, exp.SetOperation | exp.Subquery) and not any(map(left.args.get, _CLAUSES)):
        if isinstance(left, exp.SetOperation):
            chain.append(left)
        left = left.this
    return chain[::-1]
