"""Compares dsdb with PostgreSQL 15, split tables with whole ones, and the row executor with DuckDB, on generated queries.

`make differential ARGS="--minutes 10"` runs longer, with other seeds.
"""

from __future__ import annotations

import random
from collections.abc import Iterator

import pytest

from tests.differential.compare_queries import Differences, compare_generated, run_databases
from tests.differential.edges import STATEMENTS, constant_queries, row_queries
from tests.differential.laterals import AS_OF, OTHERS
from tests.differential.pitfalls import KINDS, compare_kind, compare_threaded, make_tables
from tests.differential.postgres import NoPostgresError
from tests.differential.queries import Query

GENERATED = 30
EDGES = 200
PITFALLS = [pytest.param(range(12), id="few"), pytest.param(range(12, 60), id="many", marks=pytest.mark.long)]
THREADED = [pytest.param(range(3), id="few"), pytest.param(range(3, 8), id="many", marks=pytest.mark.long)]
REFUSED_SHARE_MAX = 0.12


@pytest.fixture(scope="module")
def databases() -> Iterator[Differences]:
    try:
        running = run_databases()
        differences = running.__enter__()
    except NoPostgresError as error:
        pytest.skip(str(error))
    make_tables(differences)
    yield differences
    running.__exit__(None, None, None)


@pytest.fixture(params=["one executor", pytest.param("both executors", marks=pytest.mark.long)])
def differences(databases: Differences, request: pytest.FixtureRequest) -> Differences:
    return Differences(databases.postgres, databases.ours, is_sample=request.param == "one executor")


@pytest.mark.long
def test_generated_queries_return_the_same(differences: Differences) -> None:
    for seed in range(GENERATED):
        compare_generated(differences, seed)
    assert not differences.found, "\n".join(differences.found)
    assert differences.counts["refused"] < REFUSED_SHARE_MAX * differences.counts.total()


def test_listed_statements_return_the_same(differences: Differences) -> None:
    for text in STATEMENTS:
        differences.with_postgres(Query(text))
    assert not differences.found, "\n".join(differences.found)
    assert not differences.counts["refused"]


@pytest.mark.long
@pytest.mark.parametrize("queries", [constant_queries, row_queries], ids=["constants", "rows"])
def test_edge_values_return_the_same(differences: Differences, queries: type[Iterator[Query]]) -> None:
    for query in random.Random(7).sample(list(queries()), EDGES):
        differences.with_postgres(query)
    assert not differences.found, "\n".join(differences.found)


@pytest.mark.parametrize("seeds", PITFALLS)
@pytest.mark.parametrize("kind", KINDS)
def test_both_executors_avoid_the_pitfalls(databases: Differences, kind: str, seeds: range) -> None:
    differences = Differences(databases.postgres, databases.ours)
    for seed in seeds:
        compare_kind(differences, kind, seed)
    assert not differences.found, "\n".join(differences.found)
    assert not differences.counts["refused"]


@pytest.mark.parametrize(
    "text",
    [
        "SELECT count(*) FROM thirds WHERE (id % 3 > 0 AND id > 0 AND ((10.0 / k)::int > 1 OR (10.0 / k)::int < 0)) IS TRUE",
        "SELECT count(*) FROM thirds WHERE id % 3 > 0 AND (s::int > 1 OR s::int < 0)",
        "SELECT count(*) FROM (TABLE thirds LIMIT 300) q WHERE k > 0 AND s::int IN (1, 5)",
        "SELECT id FROM thirds GROUP BY id HAVING max(k) > 0 AND max(s)::int IN (1, 5)",
    ],
)
def test_a_comparison_guards_the_later_conjuncts(databases: Differences, text: str) -> None:
    differences = Differences(databases.postgres, databases.ours)
    differences.with_postgres(Query(text))
    assert differences.counts == {"same": 2}, differences.found


@pytest.mark.parametrize(("text", "is_as_of"), [*[(each, True) for each in AS_OF], *[(each, False) for each in OTHERS]])
def test_laterals_return_the_same(databases: Differences, text: str, is_as_of: bool) -> None:
    differences = Differences(databases.postgres, databases.ours)
    differences.with_postgres(Query(text))
    assert ("ASOF" in str(databases.ours.run(f"EXPLAIN {Query(text).over()}").rows)) == is_as_of
    databases.ours.run("SET distribute = always")
    differences.split_and_whole(Query(text))
    databases.ours.run("RESET distribute")
    assert differences.counts == {"same": 4}, differences.found


@pytest.mark.parametrize(
    "seed",
    [703153983, 703154241, 703154605, 1025237531, 434845378],
    ids=["order of conditions", "constant spread", "rounded double", "skipped side", "unused cast"],
)
def test_what_is_open_or_released_is_no_difference(databases: Differences, seed: int) -> None:
    differences = Differences(databases.postgres, databases.ours)
    compare_generated(differences, seed)
    assert not differences.found


def test_a_wrong_spread_is_still_a_difference(databases: Differences) -> None:
    differences = Differences(databases.postgres, databases.ours)
    differences.with_postgres(Query("SELECT stddev(length(version()) * id::float8) FROM blobs"))
    assert differences.counts == {"different": 2}


def test_generated_choices_do_not_mix_varchar_and_text(databases: Differences) -> None:
    differences = Differences(databases.postgres, databases.ours)
    compare_generated(differences, 997267059)
    assert not differences.found


@pytest.mark.parametrize("seeds", THREADED)
def test_the_threads_of_duckdb_keep_the_order_of_rows(databases: Differences, seeds: range) -> None:
    differences = Differences(databases.postgres, databases.ours)
    for seed in seeds:
        compare_threaded(differences, seed)
    assert not differences.found, "\n".join(differences.found)
    assert not differences.counts["refused"]


def test_a_wrong_answer_is_detected(differences: Differences) -> None:
    for ours in ("SELECT 1.50", "SELECT 1 AS a", "SELECT 2", "SELECT 1 WHERE false", "SELECT 1/0", "SELECT 1::bigint"):
        differences.two_texts("SELECT 1", ours)
    differences.two_texts("SELECT id FROM blobs", "SELECT id FROM blobs ORDER BY id DESC")
    assert (differences.counts["different"], differences.counts["same"]) == (6, 1)
