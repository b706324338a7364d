"""Visiting and replacing reach all fields of the relational nodes, and change no tree."""

import dataclasses
import typing
from collections import Counter
from collections.abc import Iterator

import pytest
import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.bound_statement import bind_statement
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.ir.relational import DuckdbRows, Query, Relational, SubQuery, TableInput
from dsdb.sql.ir.rewriting import (
    column_names,
    find_nodes,
    find_relations,
    nodes_in,
    relations_in,
    rewritten,
    transformed,
    with_scalars_rewritten,
)
from dsdb.sql.ir.scalars import AggregateCall, ColumnRef, Scalar, column_for
from dsdb.sql.parse.parser import parse_statements
from dsdb.sqlglot_copy import exp
from tests.sql.bind.small_database import with_table

TEXTS = (
    "SELECT DISTINCT ON (a.id + 1) count(*) FROM p a LEFT JOIN p b ON a.id < b.id WHERE a.id IN (SELECT id FROM p) "
    "GROUP BY ROLLUP (a.id, b.id) HAVING sum(b.id) > 0 ORDER BY a.id + 1 LIMIT (SELECT max(id) FROM p) OFFSET (SELECT min(id) FROM p)",
    "WITH RECURSIVE r(n) AS (SELECT id FROM p UNION SELECT n + 1 FROM r) SELECT n FROM r EXCEPT SELECT g FROM p, generate_series(1, id) g",
    "SELECT ARRAY(SELECT (SELECT v) FROM (VALUES (id), (id + 1)) t(v)) FROM p FOR UPDATE",
    "SELECT sum(id) FILTER (WHERE id > 1) OVER (PARTITION BY id % 2 ORDER BY id ROWS 1 PRECEDING) FROM p",
    "WITH d AS (DELETE FROM p RETURNING id) UPDATE p SET id = id + 1 WHERE EXISTS (SELECT FROM d WHERE d.id = p.id) RETURNING id",
)


@pytest.fixture(scope="module")
def trees() -> list[Query]:
    async def main() -> list[Query]:
        database, session = await with_table()
        catalog = await load_catalog(database.services.begin())
        bound = [bind_statement(parse_statements(text)[0], StatementBinder(catalog, session, never_run)) for text in TEXTS]
        database.close()
        return [each.tree for each in bound if isinstance(each, WholeQuery)]

    return trio.run(main)


def contents(value: object) -> Iterator[object]:
    """Yield all that a tree holds, by its declared fields and without its methods."""
    yield value
    if isinstance(value, Relational):
        value = [getattr(value, field.name) for field in dataclasses.fields(value)]
    elif isinstance(value, Scalar):
        value = [value.query] if isinstance(value, SubQuery) else value.operands
    for part in value if isinstance(value, list | tuple) else ():
        yield from contents(part)


def names(parts: typing.Iterable[object], class_: type[ColumnRef | TableInput] = ColumnRef) -> list[str]:
    return sorted(part.name for part in parts if isinstance(part, class_))


def test_the_statements_have_each_node_of_the_binder_and_no_parsed_node(trees: list[Query]) -> None:
    classes = set(map(type, contents(trees)))
    assert set(typing.get_args(Relational)) - classes == {DuckdbRows}
    assert not [each for each in classes if issubclass(each, exp.Expr)]


def test_visits_find_all_parts(trees: list[Query]) -> None:
    for tree in trees:
        assert Counter(relations_in(tree)) == Counter(part for part in contents(tree) if isinstance(part, Relational))
        assert names(nodes_in(tree)) == names(contents(tree))
        # The checks of rights count on all walks entering sub-queries.
        for scalar in tree.scalars():
            assert names(find_nodes(scalar, ColumnRef)) == names(nodes_in(scalar)) == names(contents(scalar))


def test_all_scalars_are_replaced(trees: list[Query]) -> None:
    for tree in trees:
        before = names(contents(tree))
        changed = with_scalars_rewritten(tree, lambda node: column_for(f"x{node.name}", node) if isinstance(node, ColumnRef) else None)
        assert names(contents(changed)) == [f"x{name}" for name in before]
        assert column_names([changed]).isdisjoint(before)
        assert names(contents(tree)) == before
        assert with_scalars_rewritten(tree, lambda _: None) is tree


def test_all_tables_are_replaced(trees: list[Query]) -> None:
    for tree in trees:
        before = names(find_relations(tree, TableInput), TableInput)
        changed = transformed(tree, lambda node: TableInput(f"x{node.name}", node.columns) if isinstance(node, TableInput) else node)
        assert names(contents(changed), TableInput) == [f"x{name}" for name in before]
        assert names(contents(tree), TableInput) == before
        assert transformed(tree, lambda node: node) is tree


def test_the_clauses_of_an_aggregate_are_among_its_operands(trees: list[Query]) -> None:
    (call,) = [node for tree in trees for node in find_nodes(tree, AggregateCall) if node.over is not None]
    changed = rewritten(call, lambda node: column_for(f"x{node.name}", node) if isinstance(node, ColumnRef) else None)
    assert isinstance(changed, AggregateCall)
    for each in (call, changed):
        assert names(nodes_in(each)) == names(contents([each.arguments, each.order, each.condition, each.over]))
    assert names(nodes_in(changed)) == [f"x{name}" for name in names(nodes_in(call))]
