"""Reads a secret key, from a file or from the output of a command, such as one that asks a key service.

Invariants:
- No error contains the key, or anything that the command has printed to its output.
"""

import base64
import binascii
import contextlib
import os
import signal
import stat
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from dsdb.large_imports import deferrable_imports
from dsdb.storage.errors import EncryptionError

with deferrable_imports():
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

KEY_BYTES = 32
"""AES-256."""
TEXT_BYTES_MAX = 4096
"""More than any spelling of a key."""
COMMAND_S = 60.0
"""Time limit for the command."""
_SPELLING = "expected 32 random bytes, as such or in hexadecimal or base64: `openssl rand -base64 32` makes them"


class KeySource(NamedTuple):
    """Where an operator keeps a key.  Exactly one of them is given.  command: for the shell; it prints the key."""

    file: Path | None = None
    command: str | None = None

    def read(self) -> bytes:
        """Return the key.  Raises EncryptionError.  It may take COMMAND_S."""
        if self.file is not None:
            return read_key_file(self.file)
        assert self.command is not None, "a key has a file or a command"
        return parsed_key(_output_of(self.command), "the output of the key command")


def read_key_file(path: Path) -> bytes:
    """Return the key in a file.  Raises EncryptionError, also if other users may read the file."""
    try:
        with path.open("rb") as file:
            found = os.fstat(file.fileno())
            text = file.read(TEXT_BYTES_MAX + 1)
    except OSError as error:
        raise EncryptionError(f"the key file {path} cannot be read: {error.strerror}") from None
    # As for keys of certificates: only the owner may read it, or root and one group if root owns it.
    allowed = stat.S_IRWXU | (stat.S_IRGRP if found.st_uid == 0 else 0)
    if sys.platform != "win32" and stat.S_ISREG(found.st_mode) and stat.S_IMODE(found.st_mode) & ~allowed:
        raise EncryptionError(f"others may use the key file {path} (mode {stat.S_IMODE(found.st_mode):04o}): `chmod 600` makes it private")
    return parsed_key(text, f"the key file {path}")


def parsed_key(text: bytes, what: str) -> bytes:
    """Return the key that a text spells.  what: names the text in errors.  Raises EncryptionError."""
    if len(text) == KEY_BYTES:
        return text
    words = text.removeprefix(b"\xef\xbb\xbf").strip()
    if not words:
        raise EncryptionError(f"{what} is empty: {_SPELLING}")
    for decode in (bytes.fromhex, _from_base64):
        try:
            key = decode(words.decode("ascii"))
        except ValueError, binascii.Error:
            continue
        if len(key) == KEY_BYTES:
            return key
    raise EncryptionError(f"{what} is not a key: {_SPELLING}")


def derived_key(key: bytes, purpose: str) -> bytes:
    """Return a key for one purpose, from which neither the given key nor those for other purposes can be computed."""
    return HKDF(SHA256(), KEY_BYTES, salt=None, info=purpose.encode()).derive(key)


def _from_base64(text: str) -> bytes:
    plain = text.translate({ord("-"): "+", ord("_"): "/"}).rstrip("=")
    return base64.b64decode(plain + "=" * (-len(plain) % 4), validate=True)


def _output_of(command: str) -> bytes:
    """Run a command in the shell and return its output.  Its errors go to the terminal.  Raises EncryptionError, SystemExit at SIGTERM."""
    running: list[subprocess.Popen[bytes]] = []
    # A session of its own, so that the end of the shell ends all that it has started.
    with (
        _sigterm_ends(running) as came,
        subprocess.Popen(command, shell=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, start_new_session=True) as process,
    ):
        running.append(process)
        try:
            output = b"" if came else process.communicate(timeout=COMMAND_S)[0]
        except subprocess.TimeoutExpired:
            raise EncryptionError(f"the key command has not ended after {COMMAND_S:.0f} s") from None
        finally:
            _end(process)
    if came:
        sys.exit(128 + signal.SIGTERM)
    if process.returncode:
        raise EncryptionError(f"the key command failed with exit code {process.returncode}")
    return output


@contextlib.contextmanager
def _sigterm_ends(running: list["subprocess.Popen[bytes]"]) -> Iterator[list[int]]:
    """Have SIGTERM end these processes, instead of only this one.  Yields a list that is not empty after the signal."""
    came: list[int] = []
    if threading.current_thread() is not threading.main_thread():
        yield came  # Python handles signals in the main thread only.
        return

    def end(number: int, _: object) -> None:
        came.append(number)
        for process in running:
            _end(process)

    before = signal.signal(signal.SIGTERM, end)
    try:
        yield came
    finally:
        signal.signal(signal.SIGTERM, before)


def _end(process: "subprocess.Popen[bytes]") -> None:
    if process.poll() is None:
        if sys.platform == "win32":
            process.kill()
        else:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
