"""No statement, job or output runs many lines without a yield, nor more of them for a larger input."""

import contextlib

import pytest

from bench.disturbances import Database, fill, schema
from bench.stalls.cases import CASES, FORMS
from bench.stalls.counted import LINES_PER_MS, CountedWatch
from bench.stalls.nodes import Nodes, Stall
from dsdb.sql.resources import planning_work

pytestmark = pytest.mark.long

LINES_MAX = 10 * LINES_PER_MS
LINES_FREE = 5 * LINES_PER_MS
"""A step may grow up to here, as a batch that fills."""
ROWS, FORM_ROWS, TIMES = 1_000, 40_000, 4
"""The smaller sizes, and the factor to the larger ones."""
OF_FORMS = ("keys", "literals", "array", "case", "columns", "values", "bytes", "regexp")
OF_TABLE = ("new-joins", "views", "arrow", "binary", "cursor", "json", "lock-rows", "copy-out", "analyze", "backup", "index")
OF_SHAPES = {"correlated": 4_000, "wide": 4_000}
"""Cases with their rows.  A step of theirs passes all deleted rows of one scan, or all columns of one batch."""


@pytest.fixture(scope="module")
def watched():
    watch = CountedWatch(LINES_PER_MS)
    with contextlib.ExitStack() as stack:
        database = Nodes(stack, watch.watch).database(ROWS)
        database.run(*schema())
        yield database, watch


def longest(name: str, database: Database, watch: CountedWatch) -> Stall:
    case = CASES[name]
    database.run(*case.before)
    watch.stalls.clear()
    with watch.watching():
        case.run(database)
    database.run(*case.after, *(fill(database.rows) if case.spoils_table else ()))
    # A module is imported only once.
    return max([each for each in watch.stalls if "import " not in each.place], default=Stall(0, "lines", ""))


def test_no_step_is_long_or_grows_with_the_input(watched) -> None:
    database, watch = watched
    found = {name: [] for name in (*OF_FORMS, *OF_TABLE)}
    for times in (1, TIMES):
        database.run(*fill(times * ROWS))
        for name, stalls in found.items():
            stalls.append(longest(name, database._replace(rows=times * (FORM_ROWS if name in FORMS else ROWS)), watch))
    assert not {name: stalls for name, stalls in found.items() if max(stalls).size > LINES_MAX}
    assert not {name: large for name, (small, large) in found.items() if large.size > max(LINES_FREE, small.size * TIMES / 2)}


def test_no_other_case_has_a_long_step(watched) -> None:
    """Their batches still fill at these sizes, so growth proves nothing."""
    database, watch = watched
    database.run(*fill(TIMES * ROWS))
    rows = {name: TIMES * (FORM_ROWS if name in FORMS else ROWS) for name in CASES if name not in (*OF_FORMS, *OF_TABLE, *OF_SHAPES)}
    found = {name: longest(name, database._replace(rows=count), watch) for name, count in rows.items()}
    assert not {name: stall for name, stall in found.items() if stall.size > LINES_MAX + LINES_FREE}


@pytest.mark.parametrize("name", OF_SHAPES)
def test_many_scans_and_many_columns_take_steps(watched, name: str) -> None:
    database, watch = watched
    stall = longest(name, database._replace(rows=OF_SHAPES[name]), watch)
    assert stall.size <= 4 * LINES_MAX, stall


def test_the_search_names_a_planted_stall(watched, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planning_work, "LOOP_TOKENS_MAX", 10_000)
    stall = longest("new-joins", *watched)
    assert stall.size > LINES_FREE
    assert "joins:" in stall.place or "plan" in stall.place
