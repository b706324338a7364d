"""to_char formats values as PostgreSQL does."""

import pytest

from dsdb.sql.functions.times.to_char import to_char
from dsdb.sql.types.times.time_format import parse_timestamp


@pytest.mark.parametrize(
    ("pattern", "shown"),
    [
        ("YYYY-MM-DD HH24:MI:SS.MS", "2024-02-29 13:05:09.012"),
        ("FMMonth FMDD, yyyy", "February 29, 2024"),
        ("Month|DAY|dy", "February |THURSDAY |thu"),
        ("hh12:mi AM FMHH:FMMI:FMMS", "01:05 PM 1:5:012"),
        ('IYYY-"W"IW-ID Q DDD WW W J SSSS', "2024-W09-4 1 060 09 5 2460370 47109"),
        ("DDth MMTH FMHH24th CC Y,YYY RM|FMrm|TMDay", "29th 02ND 13th 21 2,024 II  |ii|Thursday"),
        ("YYY YY Y D x''", "024 24 4 5 x''"),
    ],
)
def test_patterns_are_filled_in_as_in_postgres(pattern: str, shown: str) -> None:
    assert to_char(parse_timestamp("2024-02-29 13:05:09.012345", with_zone=False), pattern) == shown
