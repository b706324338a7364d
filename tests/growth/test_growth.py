"""A seeded part of the search, and the forms that once grew exponentially."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.growth.__main__ import case_of
from tests.growth.forms import Form
from tests.growth.measure import Checker
from tests.seeds import seeds


@pytest.fixture(scope="module")
def checker() -> Iterator[Checker]:
    with closing(Checker()) as opened:
        yield opened


@pytest.mark.parametrize(
    ("sql", "code", "way"),
    [
        ("replace(□, 'ß', 'ss')", "text", "output"),
        ("nullif(□, 0)", "int4", "condition"),
        ("(□ BETWEEN false AND bool_0)", "bool", "group"),
        ("(□ IS TRUE)", "bool", "output"),
        ("CASE □ WHEN 1 THEN k WHEN 2 THEN 1 / (k - k) END", "int4", "output"),
        pytest.param("(□ * int4_0)", "int4", "views", marks=pytest.mark.long),
        ("(□ * int4_0)", "int4", "lateral"),
        ("coalesce(□, numeric_0)", "numeric", "lateral"),
        ("CASE text_0 WHEN text_0 THEN □ END", "text", "with"),
        ("CASE WHEN k = 1 THEN □ ELSE int4s_0 END", "int4[]", "sub-queries"),
        ("(□ IN (true, false))", "bool", "lateral"),
        pytest.param("(int4s_0 BETWEEN int4s_0 AND □)", "int4[]", "group", marks=pytest.mark.long),
        ("jsonb_path_match_tz(jsonb_0, text_0, □, bool_0)", "jsonb", "output"),
        pytest.param("overlay(bit_0, bit_0, □, few_0)", "few", "functions", marks=pytest.mark.long),
    ],
)
def test_a_form_that_repeats_its_operand_grows_linearly(checker: Checker, sql: str, code: str, way: str) -> None:
    assert checker.fault(Form(sql, code), way) is None


@pytest.mark.parametrize("seed", seeds(quick=2, long=8))
def test_nested_forms_grow_linearly(checker: Checker, seed: int) -> None:
    assert checker.fault(*case_of(seed)) is None
