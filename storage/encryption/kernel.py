"""Linux' encryption of directories (fscrypt): the kernel encrypts contents and names of all files below, as long as it has their key.

    add_key ─▶ the kernel knows the key, for all processes, and names it by a hash ─▶ set_policy: an empty directory uses it
    remove_key ─▶ files are unreadable, and their names are scrambled

ext4, f2fs, UBIFS and CephFS can do it.  No call needs root.  Contents are encrypted by AES-256-XTS, and names by AES-256-CTS.  Neither
is authenticated: the encryption hides data, but does not prove that they are unchanged.

Source: Documentation/filesystems/fscrypt.rst and include/uapi/linux/fscrypt.h of the Linux kernel.
"""

import errno
import os
import struct
import sys
from pathlib import Path

from dsdb.storage.errors import EncryptionError

if sys.platform != "win32":
    import fcntl

KEY_BYTES = 64
"""Kernels before 5.16 want as many as AES-256-XTS has, later ones at least 32."""
_SET_POLICY, _ADD_KEY, _REMOVE_KEY = 0x800C6613, 0xC0506617, 0xC0406618
"""FS_IOC_… numbers."""
_POLICY = struct.Struct("=BBBB4x16s")
"""struct fscrypt_policy_v2: version, mode of contents, mode of names, flags, name of the key."""
_VERSION, _AES_256_XTS, _AES_256_CTS, _PAD_32 = 2, 1, 4, 3
_KEY_NAME = struct.Struct("=I4x16s16x")
"""struct fscrypt_key_specifier."""
_BY_HASH = 2
_FILES_BUSY = 1


def add_key(directory: Path, key: bytes) -> bytes:
    """Give the kernel a key for the file system of a directory.  Return the key's name.  Raises EncryptionError."""
    request = bytearray(_KEY_NAME.pack(_BY_HASH, b"") + struct.pack("=I36x", len(key)) + key)
    try:
        _call(directory, _ADD_KEY, request)
    except OSError as error:
        if error.errno in (errno.ENOTTY, errno.EOPNOTSUPP):
            raise EncryptionError(_advice(directory)) from None
        raise EncryptionError(f"the kernel does not take a key for {directory}: {error.strerror}") from None
    finally:
        request[-len(key) :] = bytes(len(key))
    return bytes(_KEY_NAME.unpack_from(request)[1])


def set_policy(directory: Path, key_name: bytes) -> None:
    """Have an empty directory encrypted, or check that it is encrypted by this key.  Raises EncryptionError."""
    try:
        _call(directory, _SET_POLICY, bytearray(_POLICY.pack(_VERSION, _AES_256_XTS, _AES_256_CTS, _PAD_32, key_name)))
    except OSError as error:
        reasons = {errno.EEXIST: "it is encrypted by another key", errno.ENOTEMPTY: "it has files that are not encrypted"}
        raise EncryptionError(f"{directory} cannot be encrypted: {reasons.get(error.errno or 0, error.strerror)}") from None


def remove_key(directory: Path, key_name: bytes) -> bool:
    """Have the kernel forget a key.  Return whether no file is readable any more; those that are open remain so.  Raises OSError."""
    request = bytearray(_KEY_NAME.pack(_BY_HASH, key_name) + bytes(24))
    _call(directory, _REMOVE_KEY, request)
    return not request[_KEY_NAME.size] & _FILES_BUSY


def _call(directory: Path, number: int, request: bytearray) -> None:
    if sys.platform != "linux":
        raise OSError(errno.ENOTTY, "only Linux has it")
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.ioctl(handle, number, request)
    finally:
        os.close(handle)


def _advice(directory: Path) -> str:
    """Say why a file system does not encrypt, and what to do."""
    instead = "put the store on a volume that is encrypted as a whole, for example by LUKS, and leave the key out"
    if sys.platform != "linux":
        return f"dsdb can encrypt stores on Linux only: {instead}"
    kind, device = _file_system(directory)
    if kind == "ext4":
        steps = f"unmount it, run `tune2fs -O encrypt {device}` as root, and mount it again"
        return f"the file system of {directory} does not encrypt files yet: {steps}; or {instead}"
    return f"the file system of {directory} ({kind}) does not encrypt files: use ext4; or {instead}"


def _file_system(directory: Path) -> tuple[str, str]:
    """Return the type and the device of the file system that has a directory."""
    device = directory.stat().st_dev
    wanted = f"{os.major(device)}:{os.minor(device)}"
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        mount, _, source = line.partition(" - ")
        if mount.split()[2] == wanted:
            kind, name = source.split()[:2]
            return kind, name
    return "of an unknown type", ""
