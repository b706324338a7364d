"""Times of schedules are those of cron, in UTC."""

from datetime import UTC, datetime

import pytest

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.text.cron import NEVER_MS, is_job_schedule, next_run_ms, read_cron, runs_at_start
from dsdb.sql.types.times.time_zone import named_zone


@pytest.mark.parametrize(
    ("text", "time"),
    [
        ("@daily", "2026-12-22 00:00"),
        ("*/15 * * * *", "2026-12-21 22:00"),
        ("50,51 21 * * *", "2026-12-21 21:51"),
        ("5/20 * * * *", "2026-12-21 22:05"),
        ("30 2 * * sat-sun", None),
        ("30 2 * * tue-fri", "2026-12-22 02:30"),
        ("0 0 * * 7", "2026-12-27 00:00"),
        ("0 12 1 jan *", "2027-01-01 12:00"),
        ("0 0 13 * 5", "2026-12-25 00:00"),
        ("0 0 1-7 * */2", "2027-01-02 00:00"),
        ("0 0 29 2 *", "2028-02-29 00:00"),
        ("0 0 29 2 */7", "2032-02-29 00:00"),
        *[(text, None) for text in ("0 0 30 2 *", "61 * * * *", "* * * *", "*/0 * * * *", "@never", "0 0 $ * *", "")],
    ],
)
def test_the_next_time_is_as_in_cron(text: str, time: str | None) -> None:
    if time is None:
        with pytest.raises(InvalidParameterError):
            read_cron(text)
    else:
        found = read_cron(text).after(datetime(2026, 12, 21, 21, 50, 30, tzinfo=UTC))
        assert f"{found:%Y-%m-%d %H:%M}" == time


@pytest.mark.parametrize(
    ("text", "times"),
    [
        ("0 12 $ * *", ["01-31 11:00", "02-28 11:00", "03-31 10:00"]),
        ("30 2 * * *", ["03-27 01:30", "03-28 01:30", "03-29 00:30"]),
        ("30 2 * * *", ["10-30 00:30", "10-31 01:30", "11-01 01:30"]),
        ("30 * * * *", ["10-30 23:30", "10-31 00:30", "10-31 01:30", "10-31 02:30"]),
        ("45 seconds", ["01-01 00:00", "01-01 00:00:45", "01-01 00:01:30"]),
    ],
)
def test_jobs_follow_the_clocks_of_their_zone(text: str, times: list[str]) -> None:
    moments = [round(datetime.fromisoformat(f"2027-{time}+00:00").timestamp() * 1000) for time in times]
    assert [next_run_ms(text, named_zone("Europe/Berlin"), each, each + 700) for each in moments[:-1]] == moments[1:]
    assert is_job_schedule(text)


def test_a_rare_date_is_found() -> None:
    assert read_cron("0 0 29 2 */7").after(datetime(2088, 3, 1, tzinfo=UTC)) == datetime(2128, 2, 29, tzinfo=UTC)


@pytest.mark.parametrize(
    ("text", "plain"),
    [
        *[(text, None) for text in ("0 0 31 2 *", "0 0 30,31 feb *", "0 22-2 * * *", "0 0 * * sat-sun", "0 0 * dec-jan *")],
        ("0 0 31 2 mon", "0 0 * 2 mon"),
        ("0 22-2,5 * * *", "0 5 * * *"),
        ("0 */5 * * * *", "0 */5 * * *"),
        ("0 3 * * 1#2", "0 3 * * 1"),
        ("# at night\n@daily please", "0 0 * * *"),
        ("005 seconds", "5 seconds"),
    ],
)
def test_jobs_take_all_schedules_of_the_original(text: str, plain: str | None) -> None:
    zone, now_ms = named_zone("UTC"), 1_800_000_000_000
    assert is_job_schedule(text)
    assert next_run_ms(text, zone, now_ms, now_ms) == (NEVER_MS if plain is None else next_run_ms(plain, zone, now_ms, now_ms))


def test_jobs_refuse_what_the_original_does() -> None:
    assert runs_at_start("@restart")
    texts = ("@restar", "* * * *", "0 0 32 2 *", "0 0 L * *", "0 0 ? * *", "0 0 * * 5L", "0 25-2 * * *", "5 secondc", "60 seconds", "")
    assert [text for text in texts if is_job_schedule(text)] == []
