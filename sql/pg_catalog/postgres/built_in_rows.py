"""Rows of the tables about what is built in: keywords, the build, and the abbreviations of time zones."""

import datetime
import zoneinfo

from dsdb.sql.pg_catalog.postgres.relation_rows import Rows
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.sql.text.keywords import COLUMN_NAMES, FUNCTION_NAMES, LABELS_AFTER_AS, RESERVED, UNRESERVED
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS
from dsdb.sql.types.times.time_zone import abbreviated_zone
from dsdb.sql.types.times.zone_abbreviations import CHANGING, FIXED, OF_SUMMER

_CATEGORIES = (
    (UNRESERVED, "U", "unreserved"),
    (COLUMN_NAMES, "C", "unreserved (cannot be function or type name)"),
    (FUNCTION_NAMES, "T", "reserved (can be function or type name)"),
    (RESERVED, "R", "reserved"),
)


def keyword_rows(_: Shown) -> Rows:
    """Yield pg_get_keywords()."""
    for name, code, category in sorted([(word.lower(), code, text) for words, code, text in _CATEGORIES for word in sorted(words)]):
        is_bare = name.upper() not in LABELS_AFTER_AS
        label = "can be bare label" if is_bare else "requires AS"
        yield {"word": name, "catcode": code, "barelabel": is_bare, "catdesc": category, "baredesc": label}


def build_rows(shown: Shown) -> Rows:
    """Yield pg_config.  Its other rows name the folders and compilers of PostgreSQL's build."""
    yield {"name": "VERSION", "setting": f"PostgreSQL {shown.execution.session.setting('server_version')}"}


def zone_abbreviation_rows(shown: Shown) -> Rows:
    """Yield pg_timezone_abbrevs, with the offsets of this moment."""
    now = shown.execution.services.now()
    moment = datetime.datetime.fromtimestamp(now / SECOND_MICROSECONDS, datetime.UTC)
    for name in sorted(FIXED | CHANGING):
        if (zone := abbreviated_zone(name)) is not None:
            is_summer = name in OF_SUMMER or (name in CHANGING and bool(moment.astimezone(zoneinfo.ZoneInfo(CHANGING[name])).dst()))
            yield {"abbrev": name.upper(), "utc_offset": (0, 0, zone.offset_at(now)), "is_dst": is_summer}
