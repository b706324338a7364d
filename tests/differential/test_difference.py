"""Outcomes may differ in spelling and last digits only where that is allowed."""

from __future__ import annotations

from dsdb.sql.types.sql_type import TypeName
from tests.differential.difference import difference, without_trailing_zeros
from tests.differential.peers import Outcome


def _outcome(type_: TypeName, *values: str) -> Outcome:
    return Outcome(("v",), (type_,), tuple((value,) for value in values))


def test_equal_decimals_with_other_zeros_may_be_in_any_order() -> None:
    first = _outcome(TypeName.DECIMAL, "1", "1.000")
    assert not difference(first, _outcome(TypeName.DECIMAL, "1.000", "1"), order=[0])
    assert difference(_outcome(TypeName.DECIMAL, "1", "2"), _outcome(TypeName.DECIMAL, "2", "1"), order=[0])


def test_nearly_equal_large_values_are_paired() -> None:
    first = _outcome(TypeName.DECIMAL, "123456789018", "123456789020")
    assert not difference(first, _outcome(TypeName.DECIMAL, "123456789020", "123456789018"), is_quotient=True)
    assert difference(first, _outcome(TypeName.DECIMAL, "123456789020", "123456789019"), is_quotient=True)


def test_zeros_of_both_signs_are_equal() -> None:
    first = _outcome(TypeName.DOUBLE, "-1", "-0", "0.5")
    assert not difference(first, _outcome(TypeName.DOUBLE, "0", "-1", "0.5"))
    assert difference(first, _outcome(TypeName.DOUBLE, "0", "1", "0.5"))


def test_only_zeros_of_a_fraction_are_dropped() -> None:
    found = without_trailing_zeros(_outcome(TypeName.DECIMAL, "-7.500", "10.000", "100", "0.0"))
    assert found == _outcome(TypeName.DECIMAL, "-7.5", "10", "100", "0")
    assert without_trailing_zeros(_outcome(TypeName.TEXT, "1.50")) == _outcome(TypeName.TEXT, "1.50")
