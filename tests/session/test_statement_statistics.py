"""The forms of statements, under which `system.statement_statistics` counts them."""

import pytest
import trio

from dsdb.session.statement_statistics import ENTRIES_MAX, StatementStatistics, form_of


@pytest.mark.parametrize(
    ("text", "form"),
    [
        ("SELECT * FROM t WHERE id = 7;", "SELECT * FROM t WHERE id = ?"),
        ("select a1, \"b 2\" from t1 -- 3\nwhere x = 'it''s' /* 4 */ and y > -1.5e3", 'select a1, "b 2" from t1 where x = ? and y > -?'),
        ("SELECT 1 FROM t WHERE a IN (1, 2, 3)", "SELECT ? FROM t WHERE a IN (?, …)"),
        ("INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')", "INSERT INTO t VALUES (?, …), …"),
        ("SELECT $1, $$ text $$, E'\\n'", "SELECT $1, ?, …"),
        ("INSERT INTO t VALUES ('" + "x" * 5000, "INSERT INTO t VALUES (?"),
    ],
)
def test_the_form_has_no_constants(text: str, form: str) -> None:
    assert form_of(text) == form


def test_runs_are_counted_and_old_forms_make_room() -> None:
    async def main() -> None:
        counted = StatementStatistics()
        for number in range(ENTRIES_MAX + 1):
            counted.record(user="root", database="d", text=f"SELECT c{number}", seconds=0.001, has_failed=False, now=trio.current_time())
        counted.record(user="root", database="d", text="SELECT c5", seconds=0.003, has_failed=True, now=trio.current_time())
        found = counted.describe(1, 0)
        assert len(found) == ENTRIES_MAX
        assert (found[0].statement, found[0].runs, found[0].errors, found[0].mean_ms, found[0].worst_ms) == ("SELECT c5", 2, 1, 2.0, 3.0)
        assert "SELECT c0" not in {each.statement for each in found}

    trio.run(main)
