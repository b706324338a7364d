"""The directory of a backup, with the key that encrypts its files, if it has one.

    backup.json, unfinished.json    AES-256-GCM as a whole, within JSON
    *.parquet                       Parquet's own encryption, so that others can read them with the key, too

Invariants:
- Names of tables, keys and rows are in encrypted files only.  `schema.sql` is left out.
- The manifest authenticates all files: it has their checksums.
"""

import base64
import os
from collections.abc import Callable
from typing import Any

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dsdb.backup.threads import UndefinedFileError, check_cancelled
from dsdb.files.folders import Folder
from dsdb.files.locations import Location, inside
from dsdb.files.object_stores import Retries
from dsdb.files.writing import PARTIAL
from dsdb.sql.errors import DataCorruptedError, FeatureNotSupportedError, InvalidParameterError
from dsdb.storage.encryption.secret_key import derived_key

LOCK_FILE, MARKERS = ".lock", ".writers"
"""The names that `directory_lock` uses."""
PARTIAL_FILES = (f".json{PARTIAL}", f".parquet{PARTIAL}", f".sql{PARTIAL}")
"""Endings of the files that a killed backup leaves."""
_PURPOSE = "dsdb backup manifest"
_NONCE_BYTES = 12


class _Encrypted(msgspec.Struct, frozen=True):
    """An encrypted manifest: nonce and ciphertext, in base64.  `encrypted` is missing in others."""

    version: int
    encrypted: str | None = None


class BackupFolder(Folder):
    """A directory for a backup.  key: None for one that is not encrypted."""

    def __init__(self, name: str, key: bytes | None = None, outer: "BackupFolder | None" = None) -> None:
        super().__init__(name, Retries(check_cancelled) if outer is None else outer.retries)
        self.key = key
        self.lock_checks: list[Callable[[], None]] = [] if outer is None else outer.lock_checks
        """Called before each write; they raise if the writer has lost its lock.  Inner and outer directories share the list."""

    def inner(self, name: str) -> "BackupFolder":
        """Return a directory in this one, with the same key."""
        return BackupFolder(inside(self._name, name), self.key, self)

    def markers(self, retries: Retries) -> Folder:
        """Return the directory with the markers of writers."""
        return Folder(inside(self._name, MARKERS), retries)

    def sizes(self) -> dict[str, int | None]:
        """Return the sizes of the complete files by name, and None for directories.  The lock is left out."""
        found = super().sizes()
        return {name: size for name, size in found.items() if name not in (LOCK_FILE, MARKERS) and not name.endswith(PARTIAL_FILES)}

    def _write_once(self, where: Location, data: bytes | memoryview) -> None:
        for check in self.lock_checks:
            check()
        super()._write_once(where, data)

    def check_exists(self) -> None:
        """Raise UndefinedFileError if there is no such directory.  Raises DatabaseError."""
        if self.is_missing():
            hint = "Check the path. It is one on the machine of the node that runs the statement, not on the client's."
            raise UndefinedFileError(f"directory {self.name} does not exist", hint=hint)

    def tidy(self, name: str) -> None:
        """Remove a file that is no longer needed, but not from an object store: its keys need not allow that."""
        if not self.location().is_object:
            self.remove(name)

    def write_secret(self, name: str, data: bytes, version: int) -> None:
        """Write a file, encrypted if there is a key.  version: of its format.  Raises DatabaseError."""
        if self.key is not None:
            nonce = os.urandom(_NONCE_BYTES)
            # With the name, so that an unfinished manifest cannot be passed off as a complete one.
            hidden = nonce + AESGCM(derived_key(self.key, _PURPOSE)).encrypt(nonce, data, name.encode())
            data = msgspec.json.encode(_Encrypted(version, base64.b64encode(hidden).decode()))
        self.write(name, data)

    def read_secret(self, name: str) -> bytes:
        """Return what `write_secret` has written.

        Raises DatabaseError, InvalidParameterError if the key is missing, wrong or too much, DataCorruptedError.
        """
        data = self.read(name)
        try:
            hidden = msgspec.json.decode(data, type=_Encrypted).encrypted
            pieces = None if hidden is None else base64.b64decode(hidden, validate=True)
        except ValueError as error:  # also what msgspec raises
            raise DataCorruptedError(f"{name} in {self.name} is damaged: {error}") from None
        if self.key is None or pieces is None:
            if self.key is not None:
                raise InvalidParameterError(f"the backup in {self.name} is not encrypted", hint="Repeat the statement without key_file.")
            if pieces is not None:
                raise InvalidParameterError(f"the backup in {self.name} is encrypted", hint="Name its key: WITH (key_file = '...').")
            return data
        try:
            return AESGCM(derived_key(self.key, _PURPOSE)).decrypt(pieces[:_NONCE_BYTES], pieces[_NONCE_BYTES:], name.encode())
        except InvalidTag, ValueError:
            raise InvalidParameterError(f"the key is not that of the backup in {self.name}, or {name} was changed") from None

    def parquet_encryption(self) -> Any:
        """Return the properties with which pyarrow writes encrypted files; None without a key.  Raises FeatureNotSupportedError."""
        return None if self.key is None else _parquet("create_encryption_properties")(footer_key=self.key)

    def parquet_decryption(self) -> Any:
        """Return the properties with which pyarrow reads encrypted files; None without a key.  Raises FeatureNotSupportedError."""
        return None if self.key is None else _parquet("create_decryption_properties")(footer_key=self.key)


def _parquet(function: str) -> Any:
    try:
        from pyarrow.parquet import encryption

        return getattr(encryption, function)
    except ImportError, AttributeError:
        raise FeatureNotSupportedError(
            "this node's pyarrow cannot encrypt backups", hint="Install a newer one: pip install --upgrade pyarrow"
        ) from None
