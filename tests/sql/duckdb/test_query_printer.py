"""DuckDB's SQL for the clauses of a query."""

from dsdb.sql.duckdb.printer import DUCKDB
from dsdb.sql.ir.relational import Output, Select, TableInput
from dsdb.sql.ir.scalars import SortKey, column
from dsdb.sql.types.sql_type import SqlType, TypeName


def test_distinct_on_needs_no_key_for_texts_that_are_padded_to_one_length() -> None:
    def clauses(length: int | None) -> list[str]:
        key = column("c1", SqlType(TypeName.CHAR, length=length), nullable=True)
        select = Select((Output("c2", key),), TableInput("t1", ("c1",)), is_distinct=True, distinct_on=(key,), order=(SortKey(key),))
        return DUCKDB.query(select).split("ORDER BY")

    assert ["rtrim" in each for each in clauses(5)] == [False, True]
    assert ["rtrim" in each for each in clauses(None)] == [True, True]
