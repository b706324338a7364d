"""Opens files of rows by their content, whatever their names say.

    gzip, bzip2, zstd, lz4, xz      decompressed while they are read
    zip                             stands for the files in it; `data.zip/part-*.csv` names some of them
    Parquet, Arrow, xlsx            the first bytes tell the format

Invariants:
- A format that the user gives wins over the content, and the content over the name.
- No file of an archive is left out, except hidden ones and those that the user's pattern excludes.
"""

import contextlib
import fnmatch
import io
import mmap
import re
import shutil
import tempfile
import zipfile
import zlib
from collections.abc import Sequence
from typing import IO, Any, cast

import msgspec

from dsdb.errors import DataError, NotSupportedError, OperationalError, ProgrammingError
from dsdb.files.locations import Location, files_of, folders_of, unreachable
from dsdb.files.object_stores import Download

_HEAD_BYTES = 512
_LAYERS_MAX = 3
"""Most compressions around one file.  A download sometimes compresses a file twice."""
_SIGNATURES = {
    "gzip": rb"\x1f\x8b\x08",
    "bz2": rb"BZh[1-9](?:1AY&SY|\x17rE8P\x90)",
    "zstd": rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",
    "lz4": rb"\x04\x22\x4d\x18",
    "xz": rb"\xfd7zXZ\x00",
    "zip": rb"PK(?:\x03\x04|\x05\x06)",
    "parquet": rb"PAR1\x15",
    "arrow": rb"ARROW1\x00\x00|\xff\xff\xff\xff",
    "tar": rb".{257}ustar(?:\x0000|  \x00)",
    "xls": rb"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1",
}
_KIND = re.compile(b"|".join(b"(?P<%b>%b)" % (kind.encode(), pattern) for kind, pattern in _SIGNATURES.items()), re.DOTALL)
_COMPRESSIONS = ("gzip", "bz2", "zstd", "lz4", "xz")
_REFUSED = {
    "tar": ("a tar archive", "Unpack it first."),
    "xls": ("an xls workbook, or one with a password", "Save it as xlsx without a password, or as csv."),
    "ods": ("an OpenDocument file", "Save it as xlsx or csv."),
}
_IN_ARCHIVE = re.compile(r"(?P<archive>.*\.zip)/(?P<member>[^?]+)(?P<options>\?.*)?", re.IGNORECASE | re.DOTALL)
_DAMAGE = (EOFError, zlib.error, zipfile.BadZipFile)


class Content(io.RawIOBase):
    """The bytes of a file.  kind: the format by its magic bytes; None for text.  Reading raises OSError."""

    def __init__(self, source: Any, errors: tuple[type[Exception], ...] = _DAMAGE) -> None:
        self._source = source
        self._errors = errors
        self._head = b""
        self._head = self.read(_HEAD_BYTES)
        match = _KIND.match(self._head)
        self.kind = None if match is None else match.lastgroup
        self.is_plain = False
        """These are the file's own bytes, so it is seekable."""

    def readable(self) -> bool:
        """Return True."""
        return True

    def read(self, size: int | None = -1) -> bytes:
        """Return the next bytes, fewer than `size` only at the end."""
        is_all = size is None or size < 0
        head = self._head if is_all else self._head[:size]
        self._head = self._head[len(head) :]
        try:
            rest: bytes = self._source.read() if size is None or is_all else self._source.read(size - len(head))
        except self._errors as error:
            raise OSError(f"the compressed data is damaged: {error}") from None
        return head + rest


def content_of(file: Location) -> Content:
    """Open a file for reading, decompressed.  Raises OperationalError, DataError."""
    import pyarrow as pa

    try:
        if file.member is not None:
            content = Content(_member_of(file))
        else:
            system, path = file.system, file.path
            content = Content(Download(system, path) if file.is_object else system.open_input_stream(path, compression=None))
            content.is_plain = True
        for _ in range(_LAYERS_MAX):
            if content.kind == "xz":
                import lzma

                content = Content(lzma.open(cast(IO[bytes], content)), (EOFError, lzma.LZMAError))  # noqa: SIM115 (no file of its own)
            elif content.kind in _COMPRESSIONS:
                content = Content(pa.CompressedInputStream(pa.PythonFile(content, "r"), content.kind))
    except OSError as error:
        raise unreachable(file.name, error) from None
    return content


def text_of(file: Location) -> Content:
    """Open a text file for reading.  Raises OperationalError, and DataError if it is of another kind."""
    content = content_of(file)
    if content.kind is not None:
        hint = "Read it apart from text files, and leave FORMAT out."
        raise DataError(f"{file.name} holds no text, but {content.kind} data", sqlstate="22P04", hint=hint)
    return content


def seekable(file: Location) -> Any:
    """Open a file for random access.  A compressed one is unpacked into a temporary file.  Raises OperationalError, OSError."""
    import pyarrow as pa

    content = content_of(file)
    if content.is_plain:
        return file.system.open_input_file(file.path)
    with tempfile.TemporaryFile(prefix="dsdb-unpacked-") as copy:
        shutil.copyfileobj(content, copy)
        copy.flush()
        # The copy has no name.  It ends with the mapping.
        return pa.BufferReader(mmap.mmap(copy.fileno(), 0, access=mmap.ACCESS_READ) if copy.tell() else b"")


def check_content(file: Location, wanted: str) -> None:
    """Raise DataError if a file is empty, or its first bytes are not those of a binary format."""
    if (found := format_in(file)) == wanted:
        return
    if found is None and not content_of(file).read(1):
        hint = "Its writer may have failed.  Write it again, or remove it."
        raise DataError(f"{file.name} cannot be read as {wanted}: it is empty", sqlstate="22000", hint=hint)
    what = f"it holds {'text, or data of an unknown format' if found is None else f'{found} data'}"
    raise DataError(f"{file.name} cannot be read as {wanted}: {what}", sqlstate="22000", hint="Check the file, and its FORMAT (--format).")


def _archive(file: Location) -> zipfile.ZipFile:
    try:
        return zipfile.ZipFile(seekable(file))
    except (*_DAMAGE, ValueError) as error:
        raise DataError(f"{file.name} is a damaged or incomplete zip archive or workbook: {error}", sqlstate="22000") from None
    except OSError as error:
        raise unreachable(file.name, error) from None


def _member_of(file: Location) -> IO[bytes]:
    assert file.member is not None, file.name
    try:
        return _archive(msgspec.structs.replace(file, member=None)).open(file.member)
    except (*_DAMAGE, RuntimeError) as error:  # also for a password, and for an unknown compression
        raise DataError(f"{file.name} cannot be unpacked: {error}", sqlstate="22000", hint="Unpack it first.") from None


def format_in(file: Location) -> str | None:
    """Return the format that a file's content shows; None for text, and for a missing file.  Raises DatabaseError."""
    try:
        kind = content_of(file).kind
    except OperationalError as error:
        if error.sqlstate == "58P01":
            return None
        raise
    if kind == "zip":
        names = _archive(file).namelist()
        if "[Content_Types].xml" in names and any(name.startswith("xl/") for name in names):
            return "xlsx"
        kind = "ods" if "mimetype" in names and "content.xml" in names else kind
    if kind in _REFUSED:
        raise NotSupportedError(f"{file.name} is {_REFUSED[kind][0]}", sqlstate="0A000", hint=_REFUSED[kind][1])
    return kind


def files_in(name: str) -> list[Location]:
    """Return the files for a name as `files_of` does, with the files in zip archives in place of these.  Raises DatabaseError."""
    if (inner := _IN_ARCHIVE.fullmatch(name)) is not None:
        with contextlib.suppress(OperationalError):  # then it may be a directory
            archives = files_of(inner["archive"] + (inner["options"] or ""))
            if all(file.path.lower().endswith(".zip") and format_in(file) == "zip" for file in archives):
                return [member for file in archives for member in _members(file, inner["member"])]
    return unpacked(files_of(name))


def unpacked(files: Sequence[Location]) -> list[Location]:
    """Replace zip archives by the files in them.  Raises DatabaseError."""
    # A data set may have thousands of files in an object store, so these are not opened twice.
    return [
        member
        for file in files
        for member in (_members(file, None) if not file.path.endswith(".parquet") and format_in(file) == "zip" else [file])
    ]


def _members(file: Location, pattern: str | None) -> list[Location]:
    """Return the files in an archive: those that match a pattern, or all, which must then be of one type."""
    listed = [name for name in _archive(file).namelist() if not name.endswith("/") and not name.startswith("__MACOSX/")]
    if len(set(listed)) < len(listed):
        raise DataError(f"{file.name} holds several files of the same name", sqlstate="22000", hint="Unpack it first.")
    names = sorted(name for name in listed if not name.rpartition("/")[2].startswith(".") and not name.endswith("_SUCCESS"))
    if pattern is not None:
        names = [pattern] if pattern in listed else [name for name in names if fnmatch.fnmatchcase(name, pattern)]
    if not names:
        raise OperationalError(f"{file.name} holds no file{'' if pattern is None else ' ' + pattern}", sqlstate="58P01")
    if pattern is None and len({name.rpartition(".")[2].lower() for name in names}) > 1:
        hint = f"Name those to read, as in '{file.name}/{names[0]}' or '{file.name}/*.csv'."
        raise ProgrammingError(f"{file.name} holds files of several types: {', '.join(names)[:200]}", hint=hint)
    return [Location(file.system, file.path, f"{file.name}/{name}", (*file.folders, *folders_of(name, "")), name) for name in names]
