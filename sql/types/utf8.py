"""Decodes the texts that clients send."""

from dsdb.sql.errors import CharacterError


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
