"""Which statements `system.slow_statements` keeps."""

import json

import trio
import trio.testing

from dsdb.session.slow_statements import ENTRIES_MAX, KEPT_S, PARAMETER_CHARS_MAX, SlowStatements
from dsdb.sql.ports.cluster import SlowStatementInfo
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.types.sql_type import INT, TEXT
from dsdb.timeline import Times

HOUR_US = 3_600_000_000


def record(slow: SlowStatements, text: str, seconds: float, *values: int | str | None) -> None:
    parameters = [Parameter(TEXT if isinstance(value, str) else INT, value) for value in values]
    slow.record(user="ada", database="d", text=text, parameters=parameters, seconds=seconds, times=lambda: Times(computing_s=seconds))


def test_runs_of_a_statement_are_one_entry_with_the_parameters_of_the_slowest() -> None:
    async def main() -> list[SlowStatementInfo]:
        slow = SlowStatements()
        for at in range(2 * ENTRIES_MAX):
            record(slow, f"SELECT {at}", 0.2 + at / 1000)
        record(slow, "SELECT ?", 1.0, 1)
        record(slow, "SELECT ?", 3.0, "x" * 1000, None)
        record(slow, "SELECT ?", 2.0, 3)
        return slow.describe(7, HOUR_US)

    found = trio.run(main)
    assert len(found) == ENTRIES_MAX
    first = found[0]
    assert (first.node_id, first.user, first.database, first.statement, first.runs) == (7, "ada", "d", "SELECT ?", 3)
    assert (first.worst_ms, first.mean_ms, first.times) == (3000, 2000, Times(computing_s=3.0))
    assert json.loads(first.parameters) == ["x" * PARAMETER_CHARS_MAX, None]
    assert HOUR_US - 10_000_000 < first.last_us <= HOUR_US
    # The fastest have made room for the others.
    assert [entry.statement for entry in found[1:3]] == [f"SELECT {2 * ENTRIES_MAX - 1}", f"SELECT {2 * ENTRIES_MAX - 2}"]


def test_a_faster_statement_enters_a_full_list_only_when_others_have_expired() -> None:
    async def main() -> None:
        slow = SlowStatements()
        for at in range(ENTRIES_MAX):
            record(slow, f"SELECT {at}", 1.0)
        for expected in ({1000}, {200}):
            record(slow, "SELECT 'faster'", 0.2)
            assert {entry.worst_ms for entry in slow.describe(1, HOUR_US)} == expected
            await trio.sleep(KEPT_S + 1)

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
