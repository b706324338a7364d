"""The manual's page about the optimiser shows the plans that dsdb makes."""

import re
from pathlib import Path

import dsdb

PAGE = Path(__file__).parents[3] / "docs" / "internals" / "optimiser.md"


def test_each_query_has_the_plan_that_follows_it() -> None:
    schema, *blocks = re.findall(r"^```\w+\n(.*?)\n```", PAGE.read_text(), re.DOTALL | re.MULTILINE)
    assert blocks
    with dsdb.connect(autocommit=True) as connection:
        for statement in schema.splitlines():
            connection.execute(statement)
        for query, plan in zip(blocks[::2], blocks[1::2], strict=True):
            assert [line for (line,) in connection.execute(f"EXPLAIN (COSTS OFF) {query}").fetchall()] == plan.splitlines(), query
