"""The random key of a store's files, encrypted by the key of the operator, who can change that without a copy of the data.

Invariants:
- The file always has a complete key, also after a power cut.
- It is encrypted by AES-256-GCM, so a wrong key is noticed.
"""

import base64
import os
from pathlib import Path

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.storage import formats
from dsdb.storage.encryption.secret_key import KeySource, derived_key
from dsdb.storage.errors import EncryptionError

with deferrable_imports():
    from cryptography import exceptions
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

STORE_KEY = "store-key.json"
"""Name of the file in the directory of a store."""
_PURPOSE = "dsdb store key"
_NONCE_BYTES = 12


class _WrappedKey(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of STORE_KEY.  key: nonce and AES-256-GCM of the key of the files, in base64."""

    version: int = formats.STORE_KEY
    key: str


def change_key(directory: Path, old: KeySource, new: KeySource) -> None:
    """Encrypt the key of a store's files by another key.  The node may run.  Raises EncryptionError, OSError."""
    if not (directory / STORE_KEY).exists():
        raise EncryptionError(f"{directory} is not an encrypted store: there is no {STORE_KEY}")
    write_store_key(directory, read_store_key(directory, old.read()), new.read())


def read_store_key(directory: Path, key: bytes) -> bytes:
    """Return the key of a store's files.  key: the operator's.  Raises EncryptionError, OSError."""
    path = directory / STORE_KEY
    try:
        wrapped = msgspec.json.decode(path.read_bytes(), type=_WrappedKey)
        if wrapped.version > formats.STORE_KEY:
            raise EncryptionError(f"{path} has version {wrapped.version}, which only a newer dsdb can read")
        data = base64.b64decode(wrapped.key, validate=True)
    except ValueError as error:  # also what msgspec raises
        raise EncryptionError(f"{path} is damaged: {error}") from None
    try:
        return AESGCM(derived_key(key, _PURPOSE)).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], None)
    except exceptions.InvalidTag, ValueError:
        raise EncryptionError(f"the key is not that of the store {directory}") from None


def write_store_key(directory: Path, files_key: bytes, key: bytes) -> None:
    """Replace the key of a store's files atomically, encrypted by the operator's key.  *Durability*: it is synced.  Raises OSError."""
    nonce = os.urandom(_NONCE_BYTES)
    data = nonce + AESGCM(derived_key(key, _PURPOSE)).encrypt(nonce, files_key, None)
    new = directory / f"{STORE_KEY}.new"
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        file.write(msgspec.json.encode(_WrappedKey(key=base64.b64encode(data).decode())))
        file.flush()
        os.fsync(file.fileno())
    new.replace(directory / STORE_KEY)
    handle = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)
