"""Our walks and copies of trees agree with sqlglot's, and facts belong to single nodes."""

from collections.abc import Callable

import pytest

from dsdb.sql.bind.facts import FIELD_PLACE
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.parse.trees import START, copy_of, walk
from dsdb.sql.parse.type_names import KNOWN_TYPE
from dsdb.sql.types.sql_type import BIGINT, INT
from dsdb.sqlglot_copy import exp

TEXT = "CASE WHEN a IN (1, 2) THEN sum(b ORDER BY c) ELSE (SELECT d::int FROM t JOIN u USING (e)) END"


@pytest.mark.parametrize("prune", [None, lambda node: isinstance(node, exp.Query)])
def test_a_walk_has_the_order_of_sqlglot(prune: Callable[[exp.Expr], bool] | None) -> None:
    tree = parse_expression(TEXT)
    assert list(map(id, walk(tree, prune))) == list(map(id, tree.walk(prune=prune)))


def test_a_copy_has_its_own_nodes_at_the_same_places() -> None:
    tree = parse_expression(TEXT)
    copies = dict(zip(map(id, walk(tree)), walk(copy_of(tree)), strict=True))
    for node in walk(tree):
        made = copies[id(node)]
        assert made is not node
        assert made.parent is copies.get(id(node.parent))
        assert (made, made.arg_key, made.index, START.get(made)) == (node, node.arg_key, node.index, START.get(node))
        # A new version of sqlglot may add fields.
        assert all(hasattr(made, field) for field in (*exp.Expression.__slots__, *vars(node)))


@pytest.mark.parametrize("copy", [copy_of, exp.Expression.copy])
def test_changing_the_facts_of_a_copy_leaves_the_original(copy: Callable[[exp.Expr], exp.Expr]) -> None:
    node = FIELD_PLACE.set(KNOWN_TYPE.set(parse_expression("a"), INT), 1)
    made = KNOWN_TYPE.set(copy(node), BIGINT)
    assert [(KNOWN_TYPE.get(each), FIELD_PLACE.get(each)) for each in (node, made)] == [(INT, 1), (BIGINT, 1)]


def test_bound_operators_differ_by_their_symbols() -> None:
    one, other = (bind_scalar(parse_expression(f"ARRAY[1] {each} ARRAY[2]"), QueryScope((), ()), BindContext()) for each in ("@>", "<@"))
    assert one != other
