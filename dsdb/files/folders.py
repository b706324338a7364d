"""Directories, on this machine or in an object store, to which a dump or a backup is written as a whole.

Invariants:
- In an object store, only `remove` needs more than the rights to list, read and write below the directory's prefix.
- A missing bucket is an error, unless the URL allows its creation.
"""

import contextlib
import io
import shutil
from collections.abc import Callable
from functools import partial
from typing import Any

from dsdb.files.locations import NO_BUCKET, Location, inside, located, may_create_bucket, public_name, unreachable
from dsdb.files.object_stores import Download, Retries, upload
from dsdb.files.writing import created

PIECE_BYTES = 8 << 20


class Folder:
    """A directory, named by its path or URL.  All methods block, and raise DatabaseError if it cannot be reached."""

    def __init__(self, name: str, retries: Retries | None = None) -> None:
        self._name = name
        self.name = public_name(name)
        """Its name without the keys of a URL."""
        self.retries = retries or Retries()

    def inner(self, name: str) -> "Folder":
        """Return a directory in this one, which need not exist."""
        return Folder(inside(self._name, name), self.retries)

    def location(self) -> Location:
        """Return the directory itself, which need not exist."""
        return located(self._name, retries=False)

    def file(self, name: str, *, retries: bool = True) -> Location:
        """Return a file of the directory, which need not exist.  retries: as in `located`."""
        return located(inside(self._name, name), retries=retries)

    def sizes(self) -> dict[str, int | None]:
        """Return the sizes of the files in it, by name, and None for directories.  It may not exist."""
        return {each.base_name: each.size for each in sorted(self._run(self.location(), _listing), key=lambda each: each.base_name)}

    def is_missing(self) -> bool:
        """Tell whether it does not exist.  In an object store, which has no directories, it is only empty."""
        from pyarrow import fs

        where = self.location()
        return not where.is_object and self._run(where, _info).type is fs.FileType.NotFound

    def make(self) -> None:
        """Create the directory if it does not exist.  An object store needs none, and would be asked about the whole bucket."""
        if not (where := self.location()).is_object:
            self._run(where, lambda where: where.system.create_dir(where.path, recursive=True))

    def size(self, name: str) -> int | None:
        """Return the size of a file in bytes; None if it does not exist."""
        from pyarrow import fs

        where = self.file(name, retries=False)
        if where.is_object:
            # To keys that may list only a prefix, S3 answers "access denied" about a missing object.
            return self.sizes().get(name)
        found = self._run(where, _info)
        return found.size if found.type is fs.FileType.File else None

    def has(self, name: str) -> bool:
        """Tell whether a file exists."""
        return self.size(name) is not None

    def read(self, name: str) -> bytes:
        """Return the contents of a file.  Raises OperationalError with 58P01 if it does not exist."""
        return self._run(self.file(name, retries=False), _contents)

    def read_into[W: io.RawIOBase](self, name: str, begin: Callable[[], W]) -> W:
        """Do the same in pieces, and return the stream that has got them.  begin: opens one, for each attempt."""

        def copy(where: Location) -> W:
            with contextlib.nullcontext(Download(where.system, where.path)) if where.is_object else where.open() as file:
                shutil.copyfileobj(file, out := begin(), PIECE_BYTES)
            return out

        return self._run(self.file(name, retries=False), copy)

    def write(self, name: str, data: bytes | memoryview) -> None:
        """Create or replace a file.  It has either its old contents or all of the new ones."""
        self._run(self.file(name, retries=False), partial(self._write_once, data=data))

    def _write_once(self, where: Location, data: bytes | memoryview) -> None:
        if where.is_object:
            upload(where, data)
        else:
            with created(where) as out:
                out.write(data)

    def remove(self, name: str) -> None:
        """Remove a file, if it exists."""
        self._run(self.file(name, retries=False), _remove)

    def _run[T](self, where: Location, operation: Callable[[Location], T]) -> T:
        """Call a function that raises OSError.  Repeat it during an outage of an object store."""

        def attempt() -> T:
            try:
                return operation(where)
            except OSError as error:
                raise unreachable(where.name, error) from None

        return self.retries.run(attempt) if where.is_object else attempt()


def _listing(where: Location) -> list[Any]:
    from pyarrow import fs

    try:
        # With allow_not_found, a missing bucket would look like an empty directory.
        return list(where.system.get_file_info(fs.FileSelector(where.path, allow_not_found=not where.is_object)))
    except OSError as error:
        is_empty = may_create_bucket(where.system) if NO_BUCKET.search(str(error)) else isinstance(error, FileNotFoundError)
        if is_empty:
            return []
        raise


def _info(where: Location) -> Any:
    return where.system.get_file_info(where.path)


def _contents(where: Location) -> bytes:
    if where.is_object:
        return Download(where.system, where.path).read()
    with where.open() as file:
        data: bytes = file.read()
    return data


def _remove(where: Location) -> None:
    with contextlib.suppress(FileNotFoundError):
        where.system.delete_file(where.path)
