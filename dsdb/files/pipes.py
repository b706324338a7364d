"""Binary and text file objects for COPY … FROM STDIN and TO STDOUT.  Text is converted to and from UTF-8."""

import contextlib
import io
import shutil
from typing import IO, Any

from dsdb.errors import DataError, ProgrammingError
from dsdb.files.writing import Sink

_CHARACTERS = 1 << 20


def spool(pipe: IO[bytes] | IO[str], file: IO[bytes]) -> bool:
    """Copy a file object to a binary file.  Returns whether it was a text file.  Raises DataError, ProgrammingError."""
    if isinstance(pipe, io.TextIOWrapper):
        # Keep line ends unchanged, because within quoted fields they are data.  This fails if lines were read before.
        with contextlib.suppress(io.UnsupportedOperation):
            pipe.reconfigure(newline="")
    try:
        first = pipe.read(_CHARACTERS)
        if not isinstance(first, str):
            file.write(first)
            shutil.copyfileobj(pipe, file)  # type: ignore[misc]
            return False
        text: Any = first
        while text:
            file.write(text.encode())
            text = pipe.read(_CHARACTERS)
    except UnicodeError as error:
        hint = "Open the file in binary mode, and give its ENCODING."
        raise DataError(f"STDIN cannot be read as text: {error}", sqlstate="22021", hint=hint) from error
    except (TypeError, AttributeError) as error:
        hint = "Give a file, io.BytesIO or io.StringIO."
        raise ProgrammingError(f"a {type(pipe).__name__} is no file object to read: {error}", hint=hint) from error
    return True


class TextSink:
    """Writes UTF-8 bytes to a text file.  Each call must pass whole characters."""

    def __init__(self, file: Sink) -> None:
        self._file = file

    def write(self, data: bytes) -> None:
        """Decode bytes and write them.  Raises DataError."""
        try:
            self._file.write(data.decode())
        except UnicodeEncodeError as error:
            hint = "Open the file with encoding='utf-8'."
            raise DataError(f"STDOUT cannot hold a character: {error}", sqlstate="22P05", hint=hint) from error


def sink_of(pipe: Any, format_name: str) -> Sink:
    """Return an object that writes the bytes of a format to a file object.  Raises ProgrammingError for a binary format and a text file."""
    if not isinstance(pipe, io.TextIOBase) and not hasattr(pipe, "encoding"):
        sink: Sink = pipe
        return sink
    if format_name in ("arrow", "xlsx"):
        raise ProgrammingError(f"{'Arrow' if format_name == 'arrow' else format_name} is no text", hint="Open the file in binary mode.")
    return TextSink(pipe)
