"""The counters behind the pg_stat views do not grow with objects that were dropped."""

from dsdb.sql.ports.counters import OBJECTS_MIN, Counters, CountsRequest


def test_dropped_databases_without_tables_are_forgotten() -> None:
    counters = Counters(lambda: 0)
    for number in range(OBJECTS_MIN + 1):
        counters.of_database(number).commits += 1
    assert counters.is_crowded
    counters.forget_dropped(lambda _: False, lambda number: number == 7)
    assert [(each.database_id, each.commits) for each in counters.report(CountsRequest()).databases] == [(7, 1)]
