"""Operations on numerics are exact even if no type of 38 digits holds their operands or their result."""

from contextlib import closing

import pytest

from tests.differential.peers import EXECUTORS, Dsdb

NINES = "9" * 38
ANSWERS = {
    "huge % 99.99": "99.00",
    "mod(large, 99.99)": "73.72",
    "one % near": "1." + "0" * 25,
    "one IN (SELECT near FROM t)": "false",
    "one < ALL (SELECT near FROM t)": "true",
    "(SELECT count(*) FROM t WHERE one NOT IN (SELECT near FROM t))": "2",
    "large::numeric(20,0) IN (SELECT near FROM t)": "false",
    "CASE huge WHEN near THEN 1 ELSE 2 END": "2",
    "round(huge, -1)": "1" + "0" * 38,
    "trunc(huge, 2)": f"{NINES}.00",
    f"round({NINES}, 2)": f"{NINES}.00",
    "fraction": f"0.{NINES}",
    "(-fraction)::numeric": f"-0.{NINES}",
    "sum(fraction)": f"1.{NINES[1:]}8",
    "avg(fraction) OVER ()": f"0.{NINES}",
}
"""Expressions, and PostgreSQL's values."""


@pytest.mark.parametrize("executor", EXECUTORS)
def test_results_are_those_of_postgres(executor):
    with closing(Dsdb()) as ours:
        ours.run("CREATE TABLE t (huge numeric(38), large numeric(38), one numeric(38), near numeric(30,25), fraction numeric(38,38))")
        ours.run(f"INSERT INTO t SELECT {NINES}, 12345678901234567891, 1, 1 + 1e-25, 0.{NINES} FROM generate_series(1, 2)")
        ours.use(executor)
        for at, (text, answer) in enumerate(ANSWERS.items()):
            assert not ours.run(f"CREATE TABLE made{at} AS SELECT {text} AS x FROM t").message, text
            for query in (f"SELECT ({text})::text FROM t", f"SELECT x::text FROM made{at}"):
                assert set(ours.run(query).rows) == {(answer,)}, text
