"""TLS for one connection, without its socket.

    received ─▶ feed ─▶ read ─▶ decrypted data from the peer
    data ─▶ write ─▶ outgoing ─▶ bytes to send, in this order

Invariants:
- `outgoing` returns each byte once.  The caller must send all of them, in order.
- A peer that disconnects without a TLS close message counts as closed.  Frames have lengths, so their reader notices missing bytes.
"""

import ssl
from collections.abc import Sequence
from typing import Any

from dsdb.tls.errors import HandshakeError
from dsdb.tls.identity import Identity, read_identity
from dsdb.tls.openssl_errors import describe

RECORD_BYTES = 16 * 1024
"""Maximum data in one TLS record, and so in one read."""
_SHORT_NAMES = {"commonName": "CN", "countryName": "C", "organizationName": "O", "organizationalUnitName": "OU"}


def _name(parts: Sequence[Sequence[tuple[str, str]]]) -> str:
    """Return a distinguished name, as in /O=dsdb/CN=ann."""
    return "".join([f"/{_SHORT_NAMES.get(kind, kind)}={value}" for part in parts for kind, value in part])


class TlsChannel:
    """TLS between two buffers."""

    def __init__(self, context: ssl.SSLContext, *, is_server: bool, host: str | None = None) -> None:
        """host: the name under which a client connects to the node; None at a server."""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server, server_hostname=host)
        self._host = host

    def feed(self, received: bytes) -> None:
        """Add bytes received from the peer; b"" means that it has disconnected."""
        if received:
            self._incoming.write(received)
        else:
            self._incoming.write_eof()

    def outgoing(self) -> bytes:
        """Return the bytes to send."""
        return self._outgoing.read()

    def shake_hands(self) -> bool:
        """Continue the handshake.  Return whether it is complete.

        Raises HandshakeError.  `outgoing` may then have an alert that tells the peer the reason.
        """
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        except ssl.SSLError as error:
            raise HandshakeError(describe(error, host=self._host)) from None
        return True

    def identity(self) -> Identity:
        """Return the holder of the peer's certificate."""
        return read_identity(self._tls.getpeercert())

    def describe(self) -> tuple[str, str, int, str | None, str | None, str | None]:
        """Return the version, the cipher and its bits, and the subject, serial number and issuer of the peer's certificate, or None."""
        cipher, _, bits = self._tls.cipher() or ("", "", 0)
        version, peer = self._tls.version() or "", dict[str, Any](self._tls.getpeercert() or {})
        if not peer:
            return version, cipher, bits, None, None, None
        return version, cipher, bits, _name(peer["subject"]), str(int(peer["serialNumber"], 16)), _name(peer["issuer"])

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt data for `outgoing`.  Raises HandshakeError."""
        try:
            self._tls.write(data)
        except ssl.SSLError as error:
            raise HandshakeError(describe(error)) from None

    @property
    def is_drained(self) -> bool:
        """Return whether a read would certainly return nothing."""
        return not self._incoming.pending and not self._tls.pending()

    def read(self, bytes_max: int) -> bytes | None:
        """Return data from the peer: b"" at the end of the stream, None if more must be fed first.

        Raises HandshakeError, because with TLS 1.3 a client learns only here that the server refused its certificate.
        """
        parts: list[bytes] = []
        size = 0
        while size < bytes_max:
            try:
                part = self._tls.read(min(bytes_max - size, RECORD_BYTES))
            except ssl.SSLWantReadError:
                break
            except ssl.SSLZeroReturnError, ssl.SSLEOFError:
                # Return the data before the end first.  The next read finds the end again.
                return b"".join(parts)
            except ssl.SSLError as error:
                raise HandshakeError(describe(error, is_open=True)) from None
            if not part:
                return b"".join(parts)
            if not parts and self.is_drained:
                return part
            parts.append(part)
            size += len(part)
            if self.is_drained:
                break
        return b"".join(parts) or None

    def close(self) -> None:
        """Add a TLS close message to `outgoing`."""
        try:
            self._tls.unwrap()
        except ssl.SSLError, ValueError:
            pass  # the peer's close message is not needed, or the handshake is not complete
