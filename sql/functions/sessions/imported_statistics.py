"""The functions by which the dumps of PostgreSQL 18 set the planner's statistics.  They change nothing, because dsdb gathers its own."""

from dsdb.sql.functions.registry import Volatility, define

for _kind, _cleared in (("relation", "text, text"), ("attribute", "text, text, text, bool")):
    for _signature, _sql, _result in (
        (f"pg_restore_{_kind}_stats(each...) -> bool", "TRUE", True),
        (f"pg_clear_{_kind}_stats({_cleared}) -> void", "''", ""),
    ):
        define(_signature, duckdb=_sql, evaluate=lambda *_, result=_result: result, strict=False, volatility=Volatility.STABLE, since=6)
