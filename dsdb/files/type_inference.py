"""Infers the type of a column of texts: the most specific one that holds every value without loss.  Otherwise TEXT.

    BIGINT             1, -20, +3                         but not 007, +49301234, or more digits than it holds
    DOUBLE PRECISION   1, 1.5, 0.25; 1.0, 2.25; 1e5       as SQL, Python or Java print them, or with exponents
    DECIMAL(p,s)       12.50, 3, 7.5                      other numbers of up to 38 digits
    BOOL               true, FALSE; t and f; yes and no   the short forms only if both occur
    DATE, TIMESTAMP    2024-01-31, 2024-01-31T10:00:00    ISO 8601, or 3 Feb 2024; TIMESTAMPTZ if all have a zone
    TIME               10:15, 10:15:30
    JSONB              {"a": 1}, [1, 2]
    TEXT               anything else, and a column without values

Invariants:
- The type depends on all values of the column, but not on their order.
"""

import re
from decimal import Decimal
from functools import lru_cache
from itertools import filterfalse
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from dsdb.files.options import FileOptions
from dsdb.sql.types.sql_type import BIGINT, BOOL, DATE, DOUBLE, JSONB, TEXT, TIME, TIMESTAMP, TIMESTAMPTZ, SqlType, TypeName

if TYPE_CHECKING:
    import pyarrow as pa

_BIGINT_DIGITS, _DOUBLE_DIGITS = 18, 15
"""Numbers with up to this many digits always fit a BIGINT or a DOUBLE.  With more digits it depends on the value."""
_SHORT_DIGITS, _DECIMAL_DIGITS_MAX = 18, 38
"""Digits of a DECIMAL up to which computing is fast, and the greatest possible number."""
_TRUTHS = frozenset({b"true", b"false"})
_SHORT_TRUTHS = ({b"t", b"f"}, {b"yes", b"no"})
_NOT_FINITE = frozenset({"NaN", "Infinity", "-Infinity", "nan", "inf", "-inf", "Inf", "-Inf"})
_EXPONENT = re.compile(r"-?(?:(?:0|[1-9]\d*)\.\d+[eE][+-]?|[1-9]\d*[eE][+-]|[1-9][eE])\d{1,3}")
"""A number with an exponent, but no code such as 2310009E13."""
_RESPELLINGS = ((r"^ +| +$", ""), (r"^\+([\d.])", r"\1"), (r"^(-?)\.(\d)", r"\10.\2"))
"""They remove padding and a plus, and put a zero before a point."""
_CLOCK = r"(?:[01]\d|2[0-3]):[0-5]\d(?::[0-5]\d(?:\.\d{1,6}0*)?)?"
_ZONE = r"(?:Z| UTC| ?[+-](?:0\d|1[0-5])(?::?[0-5]\d)?)"
_DAY = r"[1-9]\d{3}(?:-\d\d-|/\d\d/)\d\d|0\d{3}-\d\d-\d\d"
_MONTH = "(?i:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-zA-Z]*"
_NAMED_DAY = rf"\d\d?[ -]{_MONTH}[ -]\d{{4}}|{_MONTH} \d\d?,? \d{{4}}"
_NAMED_FORMS = ((DATE, _NAMED_DAY), (TIMESTAMP, f"(?:{_NAMED_DAY})(?: {_CLOCK})?"))
_TIME_FORMS = ((DATE, _DAY), (TIMESTAMP, f"(?:{_DAY})(?:[T ]{_CLOCK})?"), (TIMESTAMPTZ, f"(?:{_DAY})[T ]{_CLOCK}{_ZONE}"), (TIME, _CLOCK))
_LAYOUT = re.compile(rb"0000-00-00(?P<time>[T ]00:00(?::00(?:\.0{1,6})?)?(?P<zone>Z|\+00(?::00)?)?)?")
_MINUS, _POINT, _ZERO, _NINE = b"-.09"


class _Texts(NamedTuple):
    """Texts without NULLs, as NumPy arrays.  data: all bytes.  starts, ends: offsets of each text."""

    array: "pa.Array"
    data: Any
    starts: Any
    ends: Any


class ColumnType:
    """The inference of one column's type, to which values are added.

    values: the parsed values of the last `add`, if all were dates or timestamps, otherwise None.
    is_explained: values have made the column TEXT, and the reader has looked for a warning about them.
    """

    def __init__(self) -> None:
        self.values: pa.Array | None = None
        self.is_explained = False
        self._is_empty = True
        self._is_text = False
        self._numbers: _Numbers | None = _Numbers()
        self._truths: set[bytes] | None = set()
        """The words so far, if they may be booleans."""
        self._time: SqlType | None = None
        self._is_json = True
        self._has_nulls = self._has_quoted_nulls = False
        """Of the current file."""

    def begin_file(self) -> None:
        """Note that the next values are of another file, which may spell NULL in another way."""
        self._has_nulls = self._has_quoted_nulls = False

    def without_quoted_nulls(self, array: "pa.Array", options: FileOptions) -> "pa.Array":
        """Return the values to add: in csv, a quoted field with the text of NULL counts as NULL, unless it may be a value.

        Some writers quote every field.  But a file that also has unquoted NULLs in the column tells them apart, so the column is text.
        """
        if self._is_text or options.format != "csv" or not _is_word(options.null):
            return array
        values = with_nulls_for(array, options.null)
        self._has_nulls = self._has_nulls or array.null_count > 0
        self._has_quoted_nulls = self._has_quoted_nulls or values is not array
        self._is_text = self._has_nulls and self._has_quoted_nulls
        return array if self._is_text else values

    def add(self, array: "pa.Array", *, is_string: bool = False) -> None:
        """Add values.  is_string: the file marks them as text, so they are not numbers, booleans or JSON."""
        self.values = None
        values = array.drop_null() if array.null_count else array
        if self._is_text or not len(values):
            return
        texts = _texts(values)
        if is_string or (texts.starts == texts.ends).any():
            self._numbers, self._truths, self._is_json = None, None, False
        if self._numbers is not None and not self._numbers.add(texts):
            self._numbers = None
        if self._truths is not None:
            self._truths = _boolean_words(texts, self._truths)
        self._is_json = self._is_json and _are_documents(texts)
        if self._numbers is not None:
            self._time = None
        elif self._is_empty or self._time is not None:
            self._add_times(texts, has_nulls=values is not array)
        self._is_empty = False
        self._is_text = self._numbers is None and self._truths is None and self._time is None and not self._is_json

    def _add_times(self, texts: _Texts, *, has_nulls: bool) -> None:
        kind, values = _in_one_layout(texts)
        kind = kind or time_type(texts.array)
        if self._is_empty or kind == self._time:
            self._time, self.values = kind, None if has_nulls else values
        else:
            self._time = TIMESTAMP if {kind, self._time} == {DATE, TIMESTAMP} else None

    @property
    def mixes_spellings(self) -> bool:
        """Whether it has numbers in several forms, so that two different texts may be the same number."""
        return self._numbers is not None and self.type() != TEXT and self._numbers.mixes_spellings

    @property
    def too_long(self) -> str | None:
        """A number with too many digits for a double, if only a double could hold the other values; otherwise None."""
        return self._numbers.too_long if self._numbers is not None and self._numbers.needs_double else None

    def type(self) -> SqlType:
        """Return the type that fits all values so far."""
        if self._is_empty or self._is_text:
            return TEXT
        if self._numbers is not None:
            return self._numbers.type()
        if self._truths is not None:
            return BOOL if self._truths <= _TRUTHS or self._truths in _SHORT_TRUTHS else TEXT
        return self._time or JSONB


@lru_cache(maxsize=16)
def _is_word(text: str) -> bool:
    """Tell whether a column with a text is TEXT."""
    import pyarrow as pa

    found = ColumnType()
    found.add(pa.array([text.encode()], pa.binary()))
    return found.type() == TEXT


def with_nulls_for(array: "pa.Array", text: str) -> "pa.Array":
    """Replace a text by NULL.  Returns the same array if it does not occur."""
    import pyarrow as pa
    import pyarrow.compute as pc

    is_equal = pc.equal(array, pa.scalar(text, array.type))
    return pc.if_else(is_equal, pa.scalar(None, array.type), array) if is_equal.true_count else array


class _Numbers:
    """The form of a column's numbers.

    whole, scale: most digits before and after the decimal point.  is_plain: SQL prints doubles in this form.
    has_points: Python prints them in this form, with 1.0 for 1.  too_long: the first one that no double holds.
    """

    def __init__(self) -> None:
        self._is_bigint = True
        self._has_exponents = False
        self._is_plain = True
        self._has_points = True
        self.too_long: str | None = None
        self._has_plus = self._has_minus = False
        self._is_unusual = False
        """Whether a number has padding, a plus or no digit before its point, or is -0."""
        self._whole_max = self._scale_max = 0
        self._scale_min = _DECIMAL_DIGITS_MAX

    def add(self, texts: _Texts) -> bool:
        """Add texts.  Returns whether all of them are numbers."""
        import pyarrow.compute as pc

        if self._add_plain(texts):
            return True
        if texts.data.tobytes().translate(None, b"0123456789.-+ eENaInfity"):
            return False
        array, self._is_unusual = texts.array, True
        self._has_plus = self._has_plus or b"+" in texts.data.tobytes()
        for pattern, replacement in _RESPELLINGS:
            array = pc.replace_substring_regex(array, pattern, replacement)
        respelled = _texts(array)
        return not (respelled.starts == respelled.ends).any() and self._add_plain(respelled)

    def _add_plain(self, texts: _Texts) -> bool:
        """Do the same as `add`, for numbers without padding, a plus, or a point at their beginning."""
        import numpy as np

        raw = texts.data.tobytes()
        others = raw.translate(None, b"0123456789.-")
        if others:
            if others.translate(None, b"eE+NaInfity"):
                return False
            plain = self._without_exponents(texts)
            if plain is None or not plain.array:
                return plain is not None
            texts = plain
        data, starts, ends = texts.data, texts.starts, texts.ends
        if b"-" not in raw and b"." not in raw and self._add_digits(data[starts], ends - starts):
            return True
        is_negative = data[starts] == _MINUS
        begins = starts + is_negative
        if np.count_nonzero(data == _MINUS) != np.count_nonzero(is_negative) or (begins == ends).any():
            return False
        scales = _scales(data, starts, ends, raw.count(b"."))
        if scales is None:
            return False
        wholes = ends - begins - scales - (scales > 0)
        first = data[begins]
        if (wholes <= 0).any():
            return False
        if ((first == _ZERO) & (wholes > 1)).any():
            return False
        self._has_minus = self._has_minus or b"-" in raw
        self._is_unusual = self._is_unusual or bool((is_negative & (first == _ZERO) & (scales == 0)).any())
        self._whole_max = max(self._whole_max, int(wholes.max()))
        self._scale_max = max(self._scale_max, int(scales.max()))
        self._scale_min = min(self._scale_min, int(scales.min()))
        if self._whole_max > _BIGINT_DIGITS and not self._scale_max:
            self._is_bigint = self._is_bigint and _is_same(texts.array, "int64")
        if self._is_plain or self._has_points:
            self._add_doubles(texts, wholes, scales, first)
        if self.too_long is None and not (self._is_plain or self._has_points):
            long = texts.array.filter(wholes + scales > _DOUBLE_DIGITS)
            self.too_long = next(filterfalse(_is_double, (text.as_py().decode() for text in long)), None)
        return True

    def _add_digits(self, first: Any, wholes: Any) -> bool:
        """Add texts that have only digits.  Returns whether this quick check was enough.  first: their first digits."""
        longest = int(wholes.max())
        if longest > _DOUBLE_DIGITS or ((first == _ZERO) & (wholes > 1)).any():
            return False
        self._whole_max, self._scale_min, self._has_points = max(self._whole_max, longest), 0, False
        return True

    def _without_exponents(self, texts: _Texts) -> _Texts | None:
        """Remove NaN, infinity and numbers with an exponent, if doubles hold them; None if some are no such numbers."""
        import pyarrow as pa
        import pyarrow.compute as pc

        is_other = pc.match_substring_regex(texts.array.cast(pa.string()), "[^0-9.-]")
        for text in texts.array.filter(is_other):
            spelled = text.as_py().decode()
            if spelled not in _NOT_FINITE and (_EXPONENT.fullmatch(spelled) is None or not _is_double(spelled)):
                return None
        self._has_exponents = True
        return _texts(texts.array.filter(pc.invert(is_other)))

    def _add_doubles(self, texts: _Texts, wholes: Any, scales: Any, first: Any) -> None:
        """Check whether doubles are printed in this form."""
        import pyarrow as pa

        ends_in_zero = (scales > 0) & (texts.data[texts.ends - 1] == _ZERO)
        # Outside of these bounds it depends on the value.  Arrow prints such doubles as SQL does, except for exponents.
        is_unsure = (wholes + scales > _DOUBLE_DIGITS) | ((first == _ZERO) & (scales > 4))
        if is_unsure.any():
            unsure = texts.array.filter(pa.array(is_unsure & ~ends_in_zero))
            if not _is_same(unsure, "double") or _has_tiny(unsure):
                self._is_plain = self._has_points = False
                return
        self._is_plain = self._is_plain and not ends_in_zero.any()
        self._has_points = self._has_points and bool((scales > 0).all()) and not (ends_in_zero & (scales > 1)).any()

    @property
    def mixes_spellings(self) -> bool:
        """Whether the numbers have no common form in which each has only one text."""
        return self._is_unusual or self._has_exponents or not (self._is_plain or self._has_points or self._scale_min == self._scale_max)

    @property
    def needs_double(self) -> bool:
        """Whether the numbers are neither integers nor fit for a DECIMAL."""
        return self._has_exponents or (self._scale_max > 0 and self._whole_max + self._scale_max > _DECIMAL_DIGITS_MAX)

    def type(self) -> SqlType:
        """Return the type that fits all numbers."""
        digits = self._whole_max + self._scale_max
        if self.needs_double:
            return DOUBLE if self.too_long is None else TEXT
        if not self._scale_max:
            # Without a minus anywhere, a plus probably begins a telephone number.
            return BIGINT if self._is_bigint and (self._has_minus or not self._has_plus) else TEXT
        if self._is_plain:
            return DOUBLE
        if self._scale_min == self._scale_max or not self._has_points:
            return SqlType(TypeName.DECIMAL, _SHORT_DIGITS if digits <= _SHORT_DIGITS else _DECIMAL_DIGITS_MAX, self._scale_max)
        return DOUBLE


def _texts(values: "pa.Array") -> _Texts:
    import numpy as np

    _, offsets, data = values.buffers()
    bounds = np.frombuffer(offsets, np.int32)[values.offset : values.offset + len(values) + 1].astype(np.int64)
    found = np.frombuffer(data, np.uint8)[bounds[0] : bounds[-1]] if data is not None else np.zeros(0, np.uint8)
    return _Texts(values, found, bounds[:-1] - bounds[0], bounds[1:] - bounds[0])


def _scales(data: Any, starts: Any, ends: Any, points: int) -> Any:
    """Count the digits after the point of each text; None if a text has two points, or one at its end.  points: total number of points."""
    import numpy as np

    size = int(ends[0] - starts[0])
    scale = size - 1 - data[starts[0] : ends[0]].tobytes().find(b".")
    if points == len(starts) and 0 < scale < size and (ends - starts > scale).all() and (data[ends - scale - 1] == _POINT).all():
        # All texts have the same number of digits, which is common for amounts of money.
        return np.full(len(starts), scale)
    places = np.flatnonzero(data == _POINT)
    owners = np.searchsorted(ends, places, side="right")
    scales = np.zeros(len(starts), np.int64)
    scales[owners] = ends[owners] - places - 1
    return None if (np.diff(owners) == 0).any() or (scales[owners] == 0).any() else scales


def _is_double(text: str) -> bool:
    """Return whether a double holds a number: it gives the same digits again."""
    number = Decimal(text)
    digits = "".join(map(str, number.as_tuple().digits)).rstrip("0")
    return not digits or Decimal(f"{float(text):.{len(digits) - 1}e}") == number or Decimal(repr(float(text))) == number


def _is_same(array: "pa.Array", name: str) -> bool:
    """Return whether texts stay the same if they are converted to an Arrow type and back."""
    import pyarrow as pa

    try:
        texts = array.cast(pa.string())
        return bool(texts.cast(name).cast(pa.string()).equals(texts))
    except pa.ArrowInvalid:
        return False


def _has_tiny(array: "pa.Array") -> bool:
    """Return whether some numbers are so small that SQL prints them with an exponent."""
    import pyarrow as pa
    import pyarrow.compute as pc

    sizes = pc.abs(array.cast(pa.string()).cast(pa.float64()))
    return bool(pc.any(pc.less(sizes, 1e-4)).as_py())


def _boolean_words(texts: _Texts, before: set[bytes]) -> set[bytes] | None:
    """Return all words of a column, if they may be one pair for true and false."""
    if (texts.ends - texts.starts).max() > len("false") or texts.data[:1].tobytes() not in b"tfynTFYN":
        return None
    # T and F stay as they are, because they are often codes.
    words = before | {word.lower() if len(word) > 1 else word for word in texts.array.unique().to_pylist()}
    return words if any(words <= pair for pair in (_TRUTHS, *_SHORT_TRUTHS)) else None


def _are_documents(texts: _Texts) -> bool:
    """Return whether all texts are JSON objects or arrays that JSONB holds."""
    import numpy as np

    if (texts.starts == texts.ends).any() or not np.isin(texts.data[texts.starts], list(b"{[")).all() or b"\\u0000" in texts.data.tobytes():
        return False
    try:
        for text in texts.array.to_pylist():
            msgspec.json.decode(text)
    except msgspec.MsgspecError, UnicodeError, RecursionError:
        return False
    return True


def time_type(array: "pa.Array") -> SqlType | None:
    """Return the type of texts that are all dates, timestamps or times, in any layouts; None for other texts."""
    import pyarrow as pa
    import pyarrow.compute as pc

    from dsdb.sql.errors import SqlError
    from dsdb.sql.types.text_format import parse_text

    def all_match(form: str) -> bool:
        return all(pc.all(pc.match_substring_regex(some, f"^(?:{form})$")).as_py() for some in (texts[:1], texts))

    try:
        texts = array.cast(pa.string())
        for kind, form in _TIME_FORMS:
            if all_match(form):
                if kind != TIME:
                    pc.replace_substring(pc.utf8_slice_codeunits(texts, 0, len("2024-01-31")), "/", "-").cast(pa.date32())
                return kind
        for kind, form in _NAMED_FORMS:
            if all_match(form):
                for text in texts.unique().to_pylist():
                    parse_text(text, kind)
                return kind
    except pa.ArrowInvalid, SqlError:
        pass
    return None


def _in_one_layout(texts: _Texts) -> "tuple[SqlType | None, pa.Array | None]":
    """Return the type and the values of dates or timestamps that all have the same layout, which is usual and fast to check."""
    import numpy as np
    import pyarrow as pa

    size = int(texts.ends[0])
    if not 10 <= size <= 32 or ((texts.ends - texts.starts) != size).any():
        return None, None
    rows = texts.data.reshape(-1, size)
    layout = np.where((rows[0] >= _ZERO) & (rows[0] <= _NINE), _ZERO, rows[0]).astype(np.uint8)
    match = _LAYOUT.fullmatch(layout.tobytes())
    # Check that separators and letters are in the same places.  Parsing will show whether the other characters are digits.
    signs = [place for place, sign in enumerate(layout) if sign != _ZERO]
    if match is None or any((rows[:, place] != layout[place]).any() for place in signs):
        return None, None
    zone = match["zone"]
    if zone is not None and (rows[:, size - len(zone) :] != np.frombuffer(zone, np.uint8)).any():
        return None, None
    kind = pa.date32() if match["time"] is None else pa.timestamp("us", None if zone is None else "UTC")
    try:
        return DATE if match["time"] is None else TIMESTAMP if zone is None else TIMESTAMPTZ, texts.array.cast(pa.string()).cast(kind)
    except pa.ArrowInvalid:
        return None, None
