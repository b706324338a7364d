"""Records the statements that the ORMs send for their operations on the shop."""

import itertools
from collections.abc import Iterator, Sequence

from bench.everyday import shop, tools, with_django, with_sqlalchemy
from bench.everyday.replay import Run, Statement

ORMS = {"django": with_django, "sqlalchemy": with_sqlalchemy}
NAMES = [f"{name}: {operation}" for name, orm in ORMS.items() for operation in orm.OPERATIONS]


def shop_script(url: str, sizes: dict[str, int]) -> list[str]:
    """Return the statements that create, fill and at last analyze the shop.  url: of a PostgreSQL."""
    with with_django.connected(url):
        schema = with_django.schema()
    # Indexes and foreign keys follow the rows, which is quicker.
    tables = [sql for sql in schema if sql.startswith("CREATE TABLE")]
    return [*tables, *shop.fill(sizes), *schema[len(tables) :], "VACUUM ANALYZE"]


def record(url: str, names: Sequence[str], sizes: dict[str, int], count: int) -> Iterator[tuple[str, list[Run]]]:
    """Run each operation some times on a copy of PostgreSQL's shop, and yield the statements of these runs."""
    tools.execute(url, ["CREATE DATABASE recorded TEMPLATE postgres"])
    numbers, sent = itertools.count(1), list[Statement]()
    for orm, module in ORMS.items():
        with module.recording(f"{url.rpartition('/')[0]}/recorded", lambda *parts: sent.append(Statement(*parts))) as operations:
            for name in [name for name in operations if f"{orm}: {name}" in names]:
                runs: list[Run] = []
                for _ in range(count):
                    sent.clear()
                    operations[name](shop.wanted(next(numbers), sizes))
                    runs.append(tuple(sent))
                yield f"{orm}: {name}", runs
