"""Directories, on this machine or in an object store, to which a dump or a backup is written as a whole.

Invariants:
- In an object store, only `remove` needs more than the rights to list, read and write below the directory's prefix.
"""

from typing import Any

from dsdb.driver.files.locations import Location, inside, located, public_name, unreachable
from dsdb.driver.files.uploads import upload
from dsdb.driver.files.writing import created


class Folder:
    """A directory, named by its path or URL.  All methods block, and raise DatabaseError if it cannot be reached."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.name = public_name(name)
        """Its name without the keys of a URL."""

    def inner(self, name: str) -> "Folder":
        """Return a directory in this one, which need not exist."""
        return Folder(inside(self._name, name))

    def sizes(self) -> dict[str, int | None]:
        """Return the sizes of the files in it, by name, and None for directories.  It may not exist."""
        from pyarrow import fs

        where = located(self._name)
        try:
            found = where.system.get_file_info(fs.FileSelector(where.path, allow_not_found=True))
        except OSError as error:
            raise unreachable(where.name, error) from None
        return {each.base_name: each.size for each in sorted(found, key=lambda each: each.base_name)}

    def is_missing(self) -> bool:
        """Tell whether it does not exist.  In an object store, which has no directories, it is only empty."""
        from pyarrow import fs

        where = located(self._name)
        try:
            return not where.is_object and where.system.get_file_info(where.path).type is fs.FileType.NotFound
        except OSError as error:
            raise unreachable(where.name, error) from None

    def file(self, name: str) -> Location:
        """Return a file of the directory, which need not exist."""
        return located(inside(self._name, name))

    def make(self) -> None:
        """Create the directory if it does not exist.  An object store needs none, and would be asked about the whole bucket."""
        where = located(self._name)
        if where.is_object:
            return
        try:
            where.system.create_dir(where.path, recursive=True)
        except OSError as error:
            raise unreachable(where.name, error) from None

    def size(self, name: str) -> int | None:
        """Return the size of a file in bytes; None if it does not exist."""
        from pyarrow import fs

        where = self.file(name)
        if where.is_object:
            # To keys that may list only a prefix, S3 answers "access denied" about a missing object.
            return self.sizes().get(name)
        try:
            found: Any = where.system.get_file_info(where.path)
        except OSError as error:
            raise unreachable(where.name, error) from None
        return found.size if found.type is fs.FileType.File else None

    def has(self, name: str) -> bool:
        """Tell whether a file exists."""
        return self.size(name) is not None

    def read(self, name: str) -> bytes:
        """Return the contents of a file.  Raises OperationalError with 58P01 if it does not exist."""
        where = self.file(name)
        with where.open() as file:
            try:
                data: bytes = file.read()
            except OSError as error:
                raise unreachable(where.name, error) from None
        return data

    def write(self, name: str, data: bytes | memoryview) -> None:
        """Create or replace a file.  It has either its old contents or all of the new ones."""
        where = self.file(name)
        if not where.is_object:
            with created(where) as out:
                out.write(data)
            return
        try:
            upload(where, data)
        except OSError as error:
            raise unreachable(where.name, error) from None

    def remove(self, name: str) -> None:
        """Remove a file, if it exists."""
        where = self.file(name)
        try:
            where.system.delete_file(where.path)
        except FileNotFoundError:
            return
        except OSError as error:
            raise unreachable(where.name, error) from None
