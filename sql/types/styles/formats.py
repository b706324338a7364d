"""The settings that decide how a session reads and writes values as text.

Invariants:
- Stored texts, keys, files and messages between nodes have the defaults.  A text in the defaults means the same in all formats.

Not here: which types depend on them (`TypeDefinition.writer_in` and `reader_in`).
"""

from typing import NamedTuple

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.times.time_zone import UTC, TimeZone, time_zone

FORMAT_SETTINGS = ("timezone", "bytea_output", "datestyle", "intervalstyle", "extra_float_digits", "xmloption", "xmlbinary")
"""In the order of the fields of `Formats`."""
INTERVAL_STYLES = ("postgres", "postgres_verbose", "sql_standard", "iso_8601")


class Formats(NamedTuple):
    """The values of FORMAT_SETTINGS, as SHOW prints them."""

    zone_name: str = "UTC"
    bytea: str = "hex"
    dates: str = "ISO, MDY"
    intervals: str = "postgres"
    float_digits: str = "1"
    """Also 1 for the higher values, which mean the same."""
    xml_option: str = "content"
    xml_binary: str = "base64"

    @property
    def shortened(self) -> tuple[str, ...]:
        """The values without the last ones that have their defaults.  Released nodes know only the first four or five."""
        return self[:4] if self[4:] == DEFAULT_FORMATS[4:] else self[:5] if self[5:] == DEFAULT_FORMATS[5:] else self

    @property
    def zone(self) -> TimeZone:
        """The time zone."""
        return UTC if self.zone_name == "UTC" else time_zone(f":{self.zone_name}")

    @property
    def date_style(self) -> str:
        """How dates are written: ISO, SQL, Postgres or German."""
        return self.dates[:-5]

    @property
    def date_order(self) -> str:
        """The order of the numbers in an ambiguous date: MDY, DMY or YMD."""
        return self.dates[-3:]


DEFAULT_FORMATS = Formats()

_STYLES = {"iso": "ISO", "sql": "SQL", "postgres": "Postgres", "german": "German"}
_ORDERS = {"mdy": "MDY", "us": "MDY", "noneuro": "MDY", "dmy": "DMY", "euro": "DMY", "ymd": "YMD"}
_PREFIXES = ("postgres", "noneuro", "euro")
"""Words that may go on, as `European` does."""


def read_date_style(text: str, present: str = DEFAULT_FORMATS.dates, default: str = DEFAULT_FORMATS.dates) -> str:
    """Return the value of DateStyle after it is set to a text, which may name only the style or only the order.

    Raises: InvalidParameterError.
    """
    words = [word.strip(BLANKS).strip('"').lower() for word in text.split(",")] if text.strip(BLANKS) else []
    words = [next(filter(word.startswith, _PREFIXES), word) for word in words]
    styles, orders = ({names[word] for word in words if word in names} for names in (_STYLES, _ORDERS))
    unknown = [word for word in words if word not in (*_STYLES, *_ORDERS, "default")]
    if unknown or len(styles) > 1 or len(orders) > 1:
        detail = f'Unrecognized key word: "{unknown[0]}".' if unknown else 'Conflicting "datestyle" specifications.'
        raise InvalidParameterError(f'invalid value for parameter "DateStyle": "{text}"', detail=detail)
    style, order = (default if "default" in words else present).split(", ")
    return f"{min(styles, default=style)}, {min(orders, default='DMY' if 'German' in styles else order)}"
