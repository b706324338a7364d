"""The tables of `bench.background`, each kind with its disturbances, its clients and its goal.

narrow   integers and short names, and all disturbances; clients at all nodes read the large table and update a small one
text     an index on random text; one connection uses a small table, so it falls behind whenever a statement waits
wide     the same connection, beside the orders and documents of `bench.wide_schema`
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from bench.disturbances import DISTURBANCES, SMALL_ROWS, SPARED, Database, Disturbance, fill
from bench.paced import Mix
from bench.wide_schema import WideSchema, create_table, indexes

ORDERS_PER_DOCUMENT = 100


class Schema(NamedTuple):
    """Large tables, and the work beside each other.  mix: takes the rows.  p99_times: the goal, in times the quiet p99."""

    fill: Callable[[Database], None]
    disturbances: Mapping[str, Disturbance]
    rows: int
    mix: Callable[[int], Mix] = lambda _: Mix(table="small", rows=SMALL_ROWS, value_bytes=12, write_part=0.5)
    clients: int = 1
    p99_times: float = 15.0
    label: str = ""
    """Ends the names of its figures."""


def _fill_wide(database: Database) -> None:
    data = WideSchema(orders=database.rows, documents=database.rows // ORDERS_PER_DOCUMENT)
    for table in ("orders", "documents"):
        database.run(f"DROP TABLE IF EXISTS {table}", create_table(table))
        data.load(database.url, table)
        database.run(*indexes(table), f"ANALYZE {table}")


def _change(title: str, text: str, *before: str) -> Disturbance:
    return Disturbance(title, lambda database: database.run(text), before, spoils_table=text.startswith("DELETE"))


def _changes(table: str, text: str, number: str) -> dict[str, Disturbance]:
    """Return the changes of a table that has a column of random text, and one that numbers its rows."""
    index = f"{table}_{text} ON {table} ({text})"
    without_index, with_index = f"DROP INDEX IF EXISTS {table}_{text}", f"CREATE INDEX IF NOT EXISTS {index}"
    return {
        "index": _change("CREATE INDEX", f"CREATE INDEX {index}", without_index),
        "concurrently": _change("CREATE INDEX CONCURRENTLY", f"CREATE INDEX CONCURRENTLY {index}", without_index),
        "update": _change("UPDATE of a tenth", f"UPDATE {table} SET {text} = md5({text}) WHERE {number} % 10 = 1", with_index),
        "delete": _change("DELETE of a third", f"DELETE FROM {table} WHERE {number} % 3 = 1", with_index),
    }


SCHEMAS = {
    "narrow": Schema(
        lambda database: database.run(*fill(database.rows)),
        DISTURBANCES,
        1_000_000,
        lambda rows: Mix(table="loaded", rows=rows, key_step=SPARED, value_bytes=12, updated=("small", SMALL_ROWS)),
        clients=3,
        p99_times=10.0,
    ),
    "text": Schema(
        lambda database: database.run(*fill(database.rows, "md5(n::TEXT)")), _changes("loaded", "v", "id"), 1_000_000, label=", random text"
    ),
    "wide": Schema(
        _fill_wide,
        {
            "documents": _change(
                "UPDATE of documents", """UPDATE documents SET body = body || jsonb_build_object('seen', views), views = views + 1"""
            )
        }
        | _changes("orders", "token", "number"),
        100_000,
        label=", wide rows",
    ),
}
