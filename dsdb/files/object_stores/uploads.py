"""Writes a file to an object store only when it is complete.

pyarrow cannot abort an upload: closing its stream, or only dropping it, makes the object appear with what was written so far.  So the
bytes wait in a temporary file, and go to the stream in one call.  Nothing has to be deleted after a failure, which keys may not allow.
"""

import contextlib
import mmap
import tempfile
from collections.abc import Iterator
from typing import IO, Any

from dsdb.files.locations import NO_BUCKET, Location, compressed
from dsdb.files.object_stores.clients import may_create_bucket

SPOOLED_BYTES = 16 << 20
"""Smaller files wait in memory."""


@contextlib.contextmanager
def uploaded(file: Location) -> Iterator[Any]:
    """Yield a stream whose bytes become an object when the block ends, unless it fails.  Raises OSError."""
    import pyarrow as pa

    with tempfile.SpooledTemporaryFile(SPOOLED_BYTES) as spool:
        with pa.output_stream(pa.PythonFile(_KeptOpen(spool), mode="w"), compression=compressed(file.name)[1]) as out:
            yield out
        if spool.tell() <= SPOOLED_BYTES:
            spool.seek(0)
            upload(file, spool.read())
        else:
            spool.flush()
            upload(file, mmap.mmap(spool.fileno(), 0, access=mmap.ACCESS_READ))


def upload(file: Location, data: Any) -> None:
    """Create or replace an object with some bytes, and its bucket if the URL allows that.  Raises OSError."""
    try:
        _send(file, data)
    except OSError as error:
        if not (NO_BUCKET.search(str(error)) and may_create_bucket(file.system)):
            raise
        file.system.create_dir(file.path.partition("/")[0])
        _send(file, data)


def _send(file: Location, data: Any) -> None:
    """If a part of the bytes fails, the library does not complete the object."""
    import pyarrow as pa

    with file.system.open_output_stream(file.path, compression=None) as out:
        out.write(pa.py_buffer(data))


class _KeptOpen:
    """A file that stays open when the stream which writes to it is closed."""

    closed = False

    def __init__(self, file: IO[bytes]) -> None:
        self.write, self.flush, self.tell = file.write, file.flush, file.tell

    def close(self) -> None:
        """Leave the file open."""
