"""TLS for the driver: the encryption of a socket, and the certificates of a target.

Python's `ssl.SSLSocket` is not enough.  One thread may send a Cancel while another waits for an answer, but only one thread at a time may
call OpenSSL.  So a lock is held while bytes are encrypted or decrypted, but not while waiting for the network.

Invariants:
- Bytes are sent in the order of their encryption, because only `send` encrypts, and `Wire` calls it from one thread at a time.
- An interruption during a wait loses no bytes.  One during decryption may, and so closes the socket.
"""

import socket
import ssl
from pathlib import Path

from dsdb.driver.passwords import NoPasswordError
from dsdb.driver.socket_buffers import SendBuffer
from dsdb.driver.target import Target
from dsdb.errors import InterfaceError
from dsdb.interrupt_safe_lock import InterruptSafeLock
from dsdb.tls.channel import TlsChannel
from dsdb.tls.contexts import client_context, password_context
from dsdb.tls.errors import CertificateError, HandshakeError
from dsdb.tls.files import KeyPair, client_files

_READ_BYTES = 64 << 10
_READ_BYTES_MORE = 256 << 10
"""Size of a read after one that was filled.  Small answers use the smaller size, because a large buffer costs more than reading them."""


class EncryptedSocket:
    """A connected socket with TLS."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, host: str) -> None:
        """Run the TLS handshake.  Raises OSError.  The caller must then close the socket."""
        self._socket = sock
        self._sent = SendBuffer(sock)
        self._received: list[bytes] = []
        """Bytes that have left the socket, and are not decrypted yet."""
        self._lock = InterruptSafeLock()
        self._read_bytes = _READ_BYTES
        self._channel = TlsChannel(context, is_server=False, host=host)
        try:
            while not self._channel.shake_hands():
                self._send_outgoing()
                self._channel.feed(sock.recv(_READ_BYTES))
        except HandshakeError as error:
            self._send_outgoing()
            raise ConnectionError(str(error)) from None
        self._send_outgoing()

    def _send_outgoing(self) -> None:
        if data := self._channel.outgoing():
            self._sent.send(data)

    def send(self, data: bytes) -> None:
        """Encrypt and send all bytes.  Raises OSError."""
        try:
            with self._lock:
                self._channel.write(data)
                encrypted = self._channel.outgoing()
        except HandshakeError as error:
            raise ConnectionError(str(error)) from None
        self._sent.send(encrypted)

    def receive_into(self, chunks: list[bytes | memoryview]) -> None:
        """Append at least one decrypted byte to a list, or b"" at the end.  Raises OSError."""
        while True:
            if not self.has_unread:
                self._received.extend(map(self._socket.recv, (self._read_bytes,)))
                self._read_bytes = _READ_BYTES_MORE if len(self._received[0]) == self._read_bytes else _READ_BYTES
            try:
                with self._lock:
                    if self._received:
                        self._channel.feed(self._received.pop())
                    if (data := self._channel.read(2 * _READ_BYTES_MORE)) is not None:
                        chunks.append(data)
                        return
            except HandshakeError as error:
                raise ConnectionError(str(error)) from None
            except BaseException:
                self._socket.close()
                raise

    @property
    def has_unread(self) -> bool:
        """Whether bytes have left the socket that `receive_into` has not passed on."""
        return bool(self._received) or not self._channel.is_drained


def context_of(target: Target, *, has_password: bool) -> ssl.SSLContext | None:
    """Return the TLS context of a target, or None if it uses no TLS.  Raises InterfaceError, NoPasswordError.

    The certificate files are read for each connection, so that new files take effect at the next one.
    """
    if target.sslmode == "disable":
        return None
    files, checks_host = _files_of(target), target.sslmode == "verify-full"
    # A file that is named must exist.  One in certs_dir may be missing, because the user may have a password.
    has_certificate = bool(target.sslcert) or files.certificate.is_file()
    try:
        if has_certificate:
            return client_context(files, checks_host=checks_host)
        context = password_context(files.authority, checks_host=checks_host)
    except CertificateError as error:
        raise InterfaceError(str(error)) from None
    if not has_password:
        missing = "" if target.certs_dir is None else f": {files.certificate} is missing"
        raise NoPasswordError(
            f"user {target.user} has neither a password nor a certificate{missing}",
            hint="Set DSDB_PASSWORD, or write dsdb://USER:PASSWORD@host. `dsdb cert create-client USER` makes a certificate.",
        )
    return context


def _files_of(target: Target) -> KeyPair:
    found = client_files(Path(target.certs_dir or ""), target.user)
    return KeyPair(
        Path(target.sslrootcert) if target.sslrootcert else found.authority,
        Path(target.sslcert) if target.sslcert else found.certificate,
        Path(target.sslkey) if target.sslkey else found.key,
    )
