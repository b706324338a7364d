"""Reads text files of any encoding as UTF-8.

    byte-order mark ─▶ UTF-8, UTF-16 or UTF-32
    ENCODING        ─▶ any text encoding of Python, also by PostgreSQL's name for it (WIN1252)
    neither         ─▶ UTF-8

Invariants:
- No byte is dropped or replaced.  A byte that is invalid in the encoding stays unchanged.  As it is invalid UTF-8, its row is refused.
"""

import codecs
import re
from typing import Protocol

from dsdb.errors import DataError, ProgrammingError
from dsdb.files.locations import unreachable

UTF8 = "utf-8"
_FIRST_ROWS_BYTES_MAX = 64 << 20
"""Most bytes that are searched for the first row."""
_MARKS = (
    (codecs.BOM_UTF8, UTF8),
    # UTF-32 comes first, because its mark begins with that of UTF-16.
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_OTHER_NAMES = {"uhc": "cp949", "koi8r": "koi8-r", "koi8u": "koi8-u", "win": "cp1251", "alt": "cp866", "ansi": "cp1252"}
"""Encoding names of PostgreSQL and Windows that Python does not have → Python's name."""


def encoding_of(name: str) -> str:
    """Return Python's name of a text encoding.  Raises ProgrammingError."""
    plain = re.sub(r"^(?:win|windows)-?(?=\d)", "cp", name.strip().lower().replace("_", "-"))
    try:
        found = codecs.lookup(_OTHER_NAMES.get(plain, plain)).name
        # Python also has codecs that are not for text.  They fail here.
        "a".encode(found)
    except LookupError, ValueError:
        hint = "Some are utf-8, utf-16, windows-1252, latin1, shift_jis and gb18030."
        raise ProgrammingError(f"there is no text encoding {name!r}", hint=hint) from None
    return found


class Readable(Protocol):
    """A source of bytes."""

    def read(self, size: int, /) -> bytes:
        """Return about so many bytes; none at the end."""


class Utf8Stream:
    """Reads a text file as UTF-8.  encoding: the encoding of the file.  has_mark: whether a byte-order mark determined it."""

    def __init__(self, name: str, source: Readable, encoding: str | None, *, block_bytes: int) -> None:
        """Begin to read a file.  encoding: from `encoding_of`, None if it was not given.  Raises OperationalError, DataError."""
        self._name = name
        self._block_bytes = block_bytes
        self._source = source
        data = self._read()
        mark, marked = next(((mark, found) for mark, found in _MARKS if data.startswith(mark)), (b"", None))
        self.has_mark = marked is not None
        self.encoding = marked or encoding or UTF8
        self._decoder = None if self.encoding == UTF8 else codecs.getincrementaldecoder(self.encoding)("surrogateescape")
        self._lines = 0
        self._is_at_end = not data
        self._next = self._decoded(data[len(mark) :])
        # Classic Mac OS ended lines with CR alone.
        self._has_cr_only = b"\r" in self._next[:-1] and b"\n" not in self._next
        self._next = self._with_lf(self._next)

    def peek(self) -> bytes:
        """Return the bytes that `read` will return next.  Raises DataError, OperationalError."""
        while not self._next and not self._is_at_end:
            data = self._read()
            self._is_at_end = not data
            self._next = self._with_lf(self._decoded(data))
        return self._next

    @property
    def has_more(self) -> bool:
        """Whether `peek_rows` has given up before the end of the file."""
        return not self._is_at_end and len(self._next) >= _FIRST_ROWS_BYTES_MAX

    def peek_rows(self, skipped: int) -> bytes:
        """Do the same as `peek`, but with at least one whole line that is not blank behind `skipped` lines, if the file has one."""
        data = self.peek()
        while not self._is_at_end and len(data) < _FIRST_ROWS_BYTES_MAX and not _has_row(data, skipped):
            more = self._read()
            self._is_at_end = not more
            data = self._next = data + self._with_lf(self._decoded(more))
        return data

    def read(self) -> bytes:
        """Return the next bytes, or b"" at the end of the file.  Raises DataError, OperationalError."""
        found, self._next = self.peek(), b""
        return found

    def _read(self) -> bytes:
        try:
            found: bytes = self._source.read(self._block_bytes)
        except OSError as error:
            raise unreachable(self._name, error) from None
        return found

    def _with_lf(self, data: bytes) -> bytes:
        return data.replace(b"\r", b"\n") if self._has_cr_only else data

    def _decoded(self, data: bytes) -> bytes:
        if self._decoder is None:
            return data
        try:
            found = self._decoder.decode(data, final=not data).encode(UTF8, "surrogateescape")
        except UnicodeError as error:
            what = f"the text is not {self.encoding} as of line {self._lines + 1}"
            raise DataError(f"{self._name}: {what}: {error}", sqlstate="22021", hint="Give its ENCODING.") from None
        self._lines += found.count(b"\n")
        return found


def _has_row(data: bytes, skipped: int) -> bool:
    lines = data.split(b"\n", skipped)
    return len(lines) > skipped and b"\n" in lines[-1].lstrip()
