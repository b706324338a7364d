"""The encodings of texts that PostgreSQL has, and the decoding of what clients send."""

from dsdb.sql.errors import CharacterError

ENCODINGS = {
    **dict.fromkeys(("utf8", "unicode", "sqlascii"), "utf-8"),
    **{f"latin{number}": f"iso8859-{part}" for number, part in enumerate((1, 2, 3, 4, 9, 10, 13, 14, 15, 16), start=1)},
    **{f"iso8859{part}": f"iso8859-{part}" for part in (*range(1, 11), *range(13, 17))},
    **{f"{word}{page}": f"cp{page}" for word in ("win", "windows") for page in (866, 874, 932, 936, 949, 950, *range(1250, 1259))},
    **dict.fromkeys(("sjis", "shiftjis", "mskanji"), "cp932"),
    "koi8": "koi8-r",
    "koi8r": "koi8-r",
    "koi8u": "koi8-u",
    "eucjp": "euc-jp",
    "euckr": "euc-kr",
    "euccn": "gb2312",
    "uhc": "cp949",
    **{name: name for name in ("big5", "gbk", "gb18030", "johab")},
}
"""Python's names of encodings, by the letters and digits of PostgreSQL's."""


def python_encoding(name: str) -> str | None:
    """Return Python's name of an encoding, or None if PostgreSQL has none of this name."""
    return ENCODINGS.get("".join(filter(str.isalnum, name.lower())))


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
