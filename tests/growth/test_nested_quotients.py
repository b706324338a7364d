"""The macro for a quotient is short in the printed SQL but slow to plan, so nested calls must not repeat it (seed 563153188)."""

from decimal import Decimal

from dsdb.sql.functions.short_decimals import DIVIDE, by_rounding, constant_operand, duckdb_plain_call, with_short_division
from dsdb.sql.types.sql_type import NUMERIC


def test_nested_calls_have_each_division_at_most_once():
    text, three = "x", constant_operand(Decimal(3), NUMERIC)
    for depth in range(1, 6):
        quotient = with_short_division(duckdb_plain_call(DIVIDE, None, [text, three]))
        assert "short_quotient_text" in quotient or depth > 1
        text = duckdb_plain_call("round", by_rounding("round"), [duckdb_plain_call("add", None, [quotient, three])])
        assert text.count("short_quotient_text") <= depth
