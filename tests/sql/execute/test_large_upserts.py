"""INSERT … ON CONFLICT on Arrow columns: the rows whose order matters, and other transactions.

Not here: random statements, each beside its run by rows (`tests/sql/execute/test_changes_both_ways.py`).
"""

import itertools
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.errors import SerializationFailure
from tests.differential.small_sizes import small_bulk_limits

_numbers = itertools.count(1)


@pytest.fixture(scope="module")
def sessions(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Connection, Connection]]:
    directory: Path = tmp_path_factory.mktemp("large_upserts")
    with dsdb.connect(directory, autocommit=True) as one, dsdb.connect(directory, autocommit=True) as other, small_bulk_limits(2):
        yield one, other


@pytest.fixture
def t(sessions: tuple[Connection, Connection]) -> str:
    name = f"t{next(_numbers)}"
    sessions[0].execute(f"CREATE TABLE {name} (k int PRIMARY KEY, u int UNIQUE, n int DEFAULT 1); INSERT INTO {name} VALUES (2, 2), (4, 4)")
    return name


def test_proposed_rows_count_in_their_order(sessions: tuple[Connection, Connection], t: str) -> None:
    def upsert(values: str, clause: str) -> list[tuple[int, ...]]:
        return sessions[0].execute(f"INSERT INTO {t} AS t VALUES {values} ON CONFLICT {clause} RETURNING *").fetchall()

    # A skipped row takes none of its keys.
    assert upsert("(7, 2, 0), (7, 7, 1), (8, 7, 2), (8, NULL, 3), (1, NULL, 4)", "DO NOTHING") == [(7, 7, 1), (8, None, 3), (1, None, 4)]
    larger = "(k) DO UPDATE SET n = excluded.n WHERE excluded.n > t.n"
    assert upsert("(9, 9, 9), (2, 0, 0), (2, 0, 5)", larger) == [(9, 9, 9), (2, 2, 5)]
    with pytest.raises(dsdb.DatabaseError, match="cannot affect row a second time"):
        upsert("(4, 0, 5), (2, 0, 0), (4, 0, 0)", larger)
    with pytest.raises(dsdb.IntegrityError, match="_pkey"):
        upsert("(4, 50, 0), (51, 4, 0)", "(u) DO UPDATE SET n = 0")
    # The first row frees the key of the last.
    assert upsert("(4, 0, 0), (3, 3, 3), (4, 5, 5)", "(k) DO UPDATE SET k = 40") == [(40, 4, 1), (3, 3, 3), (4, 5, 5)]


@pytest.mark.parametrize("last", [pytest.param(3, marks=pytest.mark.long), 9], ids=["looked up", "scanned"])
@pytest.mark.parametrize(
    ("change", "inserted"),
    [("DELETE FROM {0} WHERE k = 2 AND", [1, 2, 3]), ("INSERT INTO {0} SELECT 3 WHERE", [1])],
    ids=["present", "absent"],
)
def test_keys_count_as_read(sessions: tuple[Connection, Connection], t: str, last: int, change: str, inserted: list[int]) -> None:
    one, other = sessions
    one.execute(f"BEGIN; SELECT FROM {t} WHERE k = 100")
    # This misses a row of the upsert, which must therefore come later.
    assert other.execute(f"{change} NOT EXISTS (SELECT FROM {{0}} WHERE k = 1)".format(t)).rowcount == 1
    try:
        found = one.execute(f"INSERT INTO {t} SELECT generate_series(1, {last}) ON CONFLICT (k) DO NOTHING RETURNING k").fetchall()
        one.execute("COMMIT")
    except SerializationFailure:
        one.execute("ROLLBACK")
    else:
        assert [key for (key,) in found if key <= 3] == inserted


@pytest.mark.parametrize("target", ["k", pytest.param("u", marks=pytest.mark.long)])
@pytest.mark.parametrize("level", ["READ COMMITTED", pytest.param("SERIALIZABLE", marks=pytest.mark.long)])
def test_upserts_of_the_same_keys_add_up(sessions: tuple[Connection, Connection], t: str, level: str, target: str) -> None:
    one, other = sessions
    upsert = f"INSERT INTO {t} AS t SELECT i, i FROM generate_series(1, 20) AS s (i) ON CONFLICT ({target}) DO UPDATE SET n = t.n + 1"
    for session in sessions:
        session.execute(f"BEGIN ISOLATION LEVEL {level}")
    one.execute(upsert)
    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(other.execute, f"{upsert}; COMMIT")
        time.sleep(0.05)  # either order must work, but this one is the harder
        one.execute("COMMIT")
        waiting.result()
    assert one.execute(f"SELECT n, count(*) FROM {t} GROUP BY n ORDER BY n").fetchall() == [(2, 18), (3, 2)]


def test_values_keep_their_own_digits_and_lengths(sessions: tuple[Connection, Connection]) -> None:
    sessions[0].execute("CREATE TABLE mixed (k bigint PRIMARY KEY, x numeric, s text, a numeric[])")
    rows = "(1, 0.125, NULL, NULL), (5000000000, -2.25, 'a'::varchar(1), ARRAY[1.5]), (3, 1 + 1, 'bcd', ARRAY[20.25])"
    sessions[0].execute(f"INSERT INTO mixed VALUES {rows} ON CONFLICT DO NOTHING")
    found = sessions[0].execute("SELECT k, x::text, s, a::text FROM mixed ORDER BY k").fetchall()
    assert found == [(1, "0.125", None, None), (3, "2", "bcd", "{20.25}"), (5000000000, "-2.25", "a", "{1.5}")]
