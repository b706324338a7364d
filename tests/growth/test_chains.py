"""Flat chains of a thousand links run, and statements that are too deep fail with 54001."""

from collections.abc import Iterator
from typing import Any

import pytest

import dsdb


def _in_parentheses(first: str, link: str, count: int) -> str:
    return "(" * count + first + "".join(f" {link.format(at)})" for at in range(count))


def _joined(first: str, link: str, count: int) -> str:
    return " ".join([first, *[link.format(at, at + 1) for at in range(count)]])


def chains(count: int) -> dict[str, tuple[str, object]]:
    """Return queries of one value, each with that value."""
    first, start, total = "SELECT k FROM t", "WITH w0 AS (SELECT k FROM t)", count * (count - 1) // 2
    summed, of_t = "SELECT sum(k) FROM ({}) q".format, "SELECT {} AS x FROM t".format
    return {
        "union all": (summed(_joined(first, "UNION ALL SELECT {}", count)), total + 7),
        "or in parentheses": (f"{first} WHERE {_in_parentheses('k < 0', 'OR k = {}', count)}", 7),
        "texts": (of_t(_joined("s", "|| t.s", count)), "a" * (count + 1)),
        "with": (f"{_joined(start, ', w{1} AS (SELECT k + 1 AS k FROM w{0})', count)} SELECT k FROM w{count}", count + 7),
        "union of decimals": (summed(_joined("SELECT k::numeric FROM t", "UNION SELECT {}", count)), total),
        "union in parentheses": (summed(_in_parentheses(first, "UNION SELECT {}", count)), total),
        "except": (summed(_joined(f"SELECT generate_series(0, {count}) AS k", "EXCEPT SELECT {}", count)), count),
        "intersect": (summed(_joined(first, "INTERSECT SELECT 7", count)), 7),
        "sum in parentheses": (of_t(_in_parentheses("k", "+ {}", count)), total + 7),
        "sum of floats": (of_t(_joined("k::float8", "- k + {}", count // 2)), 7 + sum(at - 7 for at in range(count // 2))),
        "sum of aggregates": (of_t(_joined("(SELECT 0)", "+ max(k)", count)), 7 * count),
        "materialized": (f"{_joined(start, ', w{1} AS MATERIALIZED (SELECT k FROM w{0})', count)} SELECT k FROM w{count}", 7),
    }


@pytest.fixture(scope="module")
def connection() -> Iterator[Any]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (k int PRIMARY KEY, s text)")
        opened.execute("INSERT INTO t VALUES (7, 'a')")
        yield opened


def _cases() -> list[object]:
    """The first four kinds are the common ones."""
    kinds = list(chains(0))
    return [
        *[(kind, 210) for kind in kinds[:4]],
        *[pytest.param(kind, 1_000 if at < 4 else 340, marks=pytest.mark.long) for at, kind in enumerate(kinds)],
    ]


@pytest.mark.parametrize(("kind", "count"), _cases())
def test_a_flat_chain_runs_on_both_executors(connection: Any, kind: str, count: int) -> None:
    query, value = chains(count)[kind]
    for executor in ("engine", "rows"):
        connection.execute(f"SET executor = '{executor}'")
        assert connection.execute(query).fetchall() == [(value,)]


@pytest.mark.long
@pytest.mark.parametrize(("kind", "count"), [("union in parentheses", 1_000), ("texts", 1_000), ("with", 200)])
def test_a_view_with_a_chain_is_shown_as_sql_that_runs(connection: Any, kind: str, count: int) -> None:
    query, value = chains(count)[kind]
    connection.execute("RESET executor")
    connection.execute(f'CREATE VIEW "{kind}" AS {query}')
    [(shown,)] = connection.execute(f"""SELECT pg_get_viewdef('"{kind}"')""").fetchall()
    assert connection.execute(f'TABLE "{kind}"').fetchall() == connection.execute(shown).fetchall() == [(value,)]


def test_an_error_deep_in_a_chain_of_with_queries_reaches_the_client(connection: Any) -> None:
    connection.execute("SET executor = 'rows'")
    with pytest.raises(dsdb.DataError, match="division by zero"):
        connection.execute(chains(20)["materialized"][0].replace("SELECT k FROM t", "SELECT 1 / (k - 7) AS k FROM t"))


@pytest.mark.parametrize("value", ["NOT " * 3_000 + "true", "k" + "::text::int" * 1_000, "k" + " + 1" * 5_000], ids=["not", "casts", "sum"])
def test_a_statement_that_is_too_deep_fails_alone(connection: Any, value: str) -> None:
    with pytest.raises(dsdb.Error) as caught:
        connection.execute(f"SELECT {value} FROM t")
    assert caught.value.sqlstate == "54001"
    assert connection.execute("SELECT k FROM t").fetchall() == [(7,)]
