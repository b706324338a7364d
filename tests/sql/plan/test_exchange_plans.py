"""Where the planner puts exchanges: testdata/exchanges.txt.  DSDB_REWRITE=1 writes the plans anew; read them before you commit.

A block has prose, `rows` with the sizes of the tables, perhaps `replicated`, and a query.  Its plan has a line for each stage, with the
operators of its SQL, and below it the inputs.  Three nodes work.
"""

import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import trio

from dsdb.sql.plan.explain.stages import explain_stages
from dsdb.sql.plan.strategy import RunGraph, Strategist
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.keys import Span
from tests.sql.select_session import CATALOG, NOW, SESSION, SelectSession

SCRIPT = Path(__file__).parent / "testdata" / "exchanges.txt"
_OPERATORS = re.compile(
    r"\b((?:LEFT |RIGHT |FULL )?JOIN|(?:NOT )?EXISTS|IN(?= \(SELECT)|GROUP BY|OVER|DISTINCT(?! FROM)|ORDER BY|LIMIT"
    r"|UNION(?: ALL)?|INTERSECT|EXCEPT|RECURSIVE|count|sum|max|string_agg)\b"
)


def test_exchanges_stand_where_the_script_says() -> None:
    text = SCRIPT.read_text()
    blocks = [block.partition("\n---")[0] for block in text.strip("\n").split("\n\n")]
    found = "\n\n".join(["\n".join([block, "---", *trio.run(_plan, block)]) for block in blocks]) + "\n"
    if os.environ.get("DSDB_REWRITE"):
        SCRIPT.write_text(found)
    assert found == text


async def _plan(block: str) -> list[str]:
    sizes, *lines = [line for line in block.splitlines() if not line.startswith("#")]
    rows = {name: int(count) for name, count in re.findall(r"(\w+)=(\w+)", sizes)}

    def seen_rows(spans: Sequence[Span]) -> int:
        return next(rows[table.name] for table in CATALOG.tables(1) if rows_of(table).span.contains(spans[0].start))

    async with SelectSession(has_all=sizes.endswith("replicated")) as session:
        session.runner.seen_rows, session.runner.machines = seen_rows, lambda: 3  # type: ignore[method-assign]
        strategy = await Strategist([NOW, SESSION], session.runner).choose(session.plan("\n".join(lines)))  # type: ignore[arg-type]
        if not isinstance(strategy, RunGraph):
            return [type(strategy).__name__]
        stages = await explain_stages(strategy, [NOW, SESSION], session.runner)  # type: ignore[arg-type]
    tables = {stage.name: stage.table for stage in stages if stage.table}
    columns = {name: column for stage in stages for name, column in (stage.columns or {}).items()}

    def named(line: str) -> str:
        return re.sub(r"\w+", lambda word: (tables | columns).get(word[0], word[0]), line.partition(": ")[2])

    def shown() -> Iterator[str]:
        for stage in reversed([stage for stage in stages if not stage.table]):
            yield f"{stage.name}: {', '.join(dict.fromkeys(_OPERATORS.findall(stage.sql or ''))) or 'rows'}"
            yield from [f"  {named(each)}" for each in stage.inputs]

    return list(shown())
