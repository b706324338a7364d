"""Time zones: names, offsets, and times that a change of clocks skips or repeats."""

import pytest

from dsdb.sql.errors import DatetimeOverflowError, InvalidParameterError
from dsdb.sql.functions.times.time_zones import text_in_zone, truncate_in
from dsdb.sql.types.times.time_format import parse_timestamp
from dsdb.sql.types.times.time_zone import fixed_zone, named_zone, time_zone
from dsdb.storage.datum import TIMESTAMP_MAX, TIMESTAMP_MIN


def utc(text: str) -> int:
    return parse_timestamp(text, with_zone=True)


def test_a_skipped_hour_counts_with_the_offset_before_and_a_repeated_one_with_that_after() -> None:
    berlin = time_zone("Europe/Berlin")
    assert berlin.to_utc(utc("2020-03-29 02:30")) == utc("2020-03-29 01:30")
    assert berlin.to_utc(utc("2020-10-25 02:30")) == utc("2020-10-25 01:30")
    assert berlin.to_utc(utc("2020-10-25 01:59")) == utc("2020-10-24 23:59")


@pytest.mark.parametrize(
    ("name", "moment", "shown"),
    [
        ("america/new_york", "2020-07-01 12:00", "2020-07-01 08:00:00-04"),
        ("EST", "2020-07-01 12:00", "2020-07-01 07:00:00-05"),
        ("CET", "2020-07-01 12:00", "2020-07-01 13:00:00+01"),
        (":CET", "2020-07-01 12:00", "2020-07-01 14:00:00+02"),
        ("GMT+3", "2020-07-01 12:00", "2020-07-01 09:00:00-03"),
        ("<+03:30>-03:30", "2020-07-01 12:00", "2020-07-01 15:30:00+03:30"),
        ("Europe/Berlin", "12000-07-01 12:00", "12000-07-01 14:00:00+02"),
        ("America/New_York", "0044-03-15 12:00 BC", "0044-03-15 07:03:58-04:56:02 BC"),
    ],
)
def test_names_and_distant_years(name: str, moment: str, shown: str) -> None:
    assert text_in_zone(name, utc(moment)) == shown
    assert utc(shown) == utc(moment)


def test_a_truncated_hour_keeps_its_offset_where_clocks_are_turned_back() -> None:
    first, second = utc("2020-10-25 02:30+02"), utc("2020-10-25 02:30+01")
    assert truncate_in("hour", first, "Europe/Berlin") == utc("2020-10-25 02:00+02")
    assert truncate_in("hour", second, "Europe/Berlin") == utc("2020-10-25 02:00+01")
    assert truncate_in("day", second, "Europe/Berlin") == utc("2020-10-25 00:00+02")


@pytest.mark.parametrize("name", ["", "Mars", "../../etc/passwd", "Europe", "GMT+1000"])
def test_other_names_are_refused(name: str) -> None:
    assert named_zone(name) is None
    with pytest.raises(InvalidParameterError, match="not recognized"):
        time_zone(name)


def test_the_first_and_last_timestamps_have_no_local_time_beyond_them() -> None:
    with pytest.raises(DatetimeOverflowError):
        fixed_zone(-1_000_000).to_local(TIMESTAMP_MIN)
    with pytest.raises(DatetimeOverflowError):
        time_zone("Asia/Tokyo").to_local(TIMESTAMP_MAX)
    assert time_zone("Asia/Tokyo").to_utc(TIMESTAMP_MAX) < TIMESTAMP_MAX
