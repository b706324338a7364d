"""The shell draws EXPLAIN's output with bars at a terminal."""

import io

from dsdb.cli.shell.result_formats import bar, write_plan, write_table
from dsdb.protocol.messages import Column
from dsdb.sql.types.sql_type import TEXT

LINES = [
    "Nested Loop (actual time=1.000..21.000 rows=4 loops=1)",
    "  ->  Custom Scan (Engine) (actual time=6.000..6.000 rows=4 loops=1)",
    "        t1: scan of users here, node 1 (2 ranges)",
    "          node 1: read 9000 rows, gave 4, in 5.0 ms",
    "  ->  Seq Scan on cities (actual time=1.000..2.000 rows=1 loops=4)",
    "Execution Time: 21.500 ms",
]


class Plan:
    """A result that contains a plan."""

    columns = (Column("QUERY PLAN", TEXT),)

    def rows(self) -> object:
        yield [(line,) for line in LINES]


def test_times_have_bars() -> None:
    out = io.StringIO()
    assert write_table(Plan(), out, is_terminal=True) == len(LINES)  # type: ignore[arg-type]
    lines = out.getvalue().splitlines()
    bars = [shown.removeprefix(line).strip() for shown, line in zip(lines, LINES, strict=True)]
    assert bars == ["█" * 12, bar(6 / 21), "", bar(5 / 21), bar(8 / 21), ""]
    piped = io.StringIO()
    write_table(Plan(), piped, is_terminal=False)  # type: ignore[arg-type]
    assert "█" not in piped.getvalue()


def test_bars_have_between_one_and_twelve_blocks() -> None:
    assert [bar(share) for share in (0, 0.5, 1)] == ["▏", "█" * 6, "█" * 12]
    write_plan([], io.StringIO())
