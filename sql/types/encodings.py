"""The encodings of texts that PostgreSQL has, and the decoding of what clients send."""

import codecs
import re
from typing import Any, NamedTuple

from dsdb.sql.errors import CharacterError, FeatureNotSupportedError, UntranslatableCharacterError

_EUC_JP = "postgres_euc_jp"
ENCODINGS = {
    **dict.fromkeys(("utf8", "unicode", "sqlascii"), "utf-8"),
    **{f"latin{number}": f"iso8859-{part}" for number, part in enumerate((1, 2, 3, 4, 9, 10, 13, 14, 15, 16), start=1)},
    **{f"iso8859{part}": f"iso8859-{part}" for part in (*range(1, 11), *range(13, 17))},
    **{f"{word}{page}": f"cp{page}" for word in ("win", "windows") for page in (866, 874, 932, 936, 949, 950, *range(1250, 1259))},
    **dict.fromkeys(("sjis", "shiftjis", "mskanji"), "cp932"),
    "koi8": "koi8-r",
    "koi8r": "koi8-r",
    "koi8u": "koi8-u",
    "eucjp": _EUC_JP,
    "euckr": "euc-kr",
    "euccn": "gb2312",
    "uhc": "cp949",
    **{name: name for name in ("big5", "gbk", "gb18030", "johab")},
}
"""Python's names of encodings, by the letters and digits of PostgreSQL's."""


def _plain_name(name: str) -> str:
    return re.sub("[^A-Za-z0-9]", "", name).lower()


def python_encoding(name: str) -> str | None:
    """Return Python's name of an encoding, or None if PostgreSQL has none of this name."""
    return ENCODINGS.get(_plain_name(name))


_CONVERTED = (
    *[f"LATIN{number}" for number in range(1, 11)],
    *[f"ISO_8859_{part}" for part in range(5, 9)],
    *[f"WIN{page}" for page in (866, 874, *range(1250, 1259))],
    *("KOI8R", "KOI8U", "EUC_JP", "EUC_CN"),
)
"""In these, a byte below 128 is always an ASCII character, so clients and nodes agree on quotes and backslashes."""
_CLIENT_NAMES = {python_encoding(name): name for name in ("UTF8", *_CONVERTED)}
"""The encodings that clients may use, by Python's names."""


def client_encoding(text: str) -> str | None:
    """Return the usual name of an encoding, None if there is none.  Raises FeatureNotSupportedError if clients cannot use it."""
    if _plain_name(text) == "sqlascii":
        return "SQL_ASCII"  # the client takes the bytes as they are
    codec = python_encoding(text)
    if codec is not None and codec not in _CLIENT_NAMES:
        hint = "dsdb has UTF8, EUC_JP, EUC_CN, and the encodings with one byte for each character."
        raise FeatureNotSupportedError(f'parameter "client_encoding" does not support the value "{text}"', hint=hint)
    return _CLIENT_NAMES.get(codec)


class ClientEncoding(NamedTuple):
    """An encoding other than UTF-8, by PostgreSQL's name and by Python's."""

    name: str
    codec: str

    def to_utf8(self, data: bytes) -> bytes:
        """Convert a client's text.  It ends with the first byte that the encoding lacks, so that decoding the result fails."""
        try:
            return data if data.isascii() else data.decode(self.codec).encode()
        except UnicodeDecodeError as error:
            return self.to_utf8(data[: error.start]) + data[error.start : error.start + 1]

    def from_utf8(self, data: bytes) -> bytes:
        """Convert a value for the client.  Raises UntranslatableCharacterError."""
        try:
            return data if data.isascii() else data.decode().encode(self.codec)
        except UnicodeEncodeError as error:
            shown = " ".join([f"0x{byte:02x}" for byte in error.object[error.start].encode()])
            message = f'character with byte sequence {shown} in encoding "UTF8" has no equivalent in encoding "{self.name}"'
            raise UntranslatableCharacterError(message) from None


def converting_encoding(name: str) -> ClientEncoding | None:
    """Return the encoding for a result of `client_encoding`; None if its texts need no conversion."""
    return ClientEncoding(name, python_encoding(name) or "") if name in _CONVERTED else None


def decode_value(data: bytes) -> str:
    """Decode the text of a value.  Raises CharacterError."""
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise CharacterError(invalid_bytes(data[error.start : error.end])) from None
    if "\0" in text:
        raise CharacterError(invalid_bytes(b"\0"))
    return text


def invalid_bytes(data: bytes) -> str:
    """Return the message for bytes that are no UTF-8."""
    return f'invalid byte sequence for encoding "UTF8": {" ".join([f"0x{byte:02x}" for byte in data])}'


# PostgreSQL's EUC_JP reads seven signs as other characters than Python's does, so it needs a codec of its own.

_OF_PYTHON, _OF_POSTGRES = "\xa2\xa3\xa6\xac\u2016\u2212\u301c", "\uffe0\uffe1\uffe4\uffe2\u2225\uff0d\uff5e"
_READ, _WRITTEN = str.maketrans(_OF_PYTHON, _OF_POSTGRES), str.maketrans(_OF_POSTGRES, _OF_PYTHON)


class _EucJpDecoder(codecs.IncrementalDecoder):
    def __init__(self, errors: str = "strict") -> None:
        super().__init__(errors)
        self._decoder = codecs.getincrementaldecoder("euc_jp")(errors)

    def decode(self, input: Any, final: bool = False) -> str:
        return self._decoder.decode(input, final).translate(_READ)


def _encode_euc_jp(text: str, errors: str = "strict") -> tuple[bytes, int]:
    return text.translate(_WRITTEN).encode("euc_jp", errors), len(text)


def _decode_euc_jp(data: Any, errors: str = "strict") -> tuple[str, int]:
    return _EucJpDecoder(errors).decode(data, final=True), len(data)


codecs.register({_EUC_JP: codecs.CodecInfo(_encode_euc_jp, _decode_euc_jp, incrementaldecoder=_EucJpDecoder, name=_EUC_JP)}.get)
