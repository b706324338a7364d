"""A node's own certificate, reloaded when its files change, so that it can be renewed without a restart.

Invariants:
- Certificates in use have passed a handshake with themselves.  So the key fits, the cluster's authority signed them, they belong to a node,
  and they are valid.
- If changed files fail that check, the old certificates stay in use.  The error is logged once, and the files are read again when they
  change.

Open connections keep the certificate with which they were opened.
"""

import hashlib
import logging
import ssl
import time
from pathlib import Path
from typing import NamedTuple

from dsdb.tls.channel import TlsChannel
from dsdb.tls.contexts import client_context, http_context, server_context
from dsdb.tls.errors import CertificateError, HandshakeError
from dsdb.tls.files import node_files
from dsdb.tls.identity import NODE_PROTOCOL, Identity

log = logging.getLogger("dsdb.tls")

EXPIRES_SOON_S = 14 * 24 * 3600
"""The log warns if a certificate expires within this time."""
_HANDSHAKE_ROUNDS_MAX = 6

_SEQUENCE = 0x30
_HASHES = {
    bytes.fromhex("06082a8648ce3d040302"): "sha256",  # ECDSA
    bytes.fromhex("06082a8648ce3d040303"): "sha384",
    bytes.fromhex("06082a8648ce3d040304"): "sha512",
    bytes.fromhex("06092a864886f70d01010b"): "sha256",  # RSA
    bytes.fromhex("06092a864886f70d01010c"): "sha384",
    bytes.fromhex("06092a864886f70d01010d"): "sha512",
}
"""Hash of a certificate, by the encoded name of the algorithm that signed it."""
_FIRST_END = "-----END CERTIFICATE-----"


class _Contexts(NamedTuple):
    server: ssl.SSLContext
    client: ssl.SSLContext
    http: ssl.SSLContext
    identity: Identity
    binding: bytes | None


class NodeCredentials:
    """The certificates of a node and the contexts made from them."""

    def __init__(self, directory: Path) -> None:
        """Read a directory of certificates.  Raises CertificateError."""
        self._files = node_files(directory)
        self._signature = self._file_signature()
        self._contexts = self._read()

    @property
    def expires(self) -> float:
        """Return the time at which the node's certificate expires, in seconds since the epoch."""
        return self._contexts.identity.expires

    def server(self) -> ssl.SSLContext:
        """Return the current context for connections to this node."""
        self.refresh()
        return self._contexts.server

    @property
    def binding(self) -> bytes | None:
        """Return the hash of the certificate in the context that `server` has returned last (`dsdb.tls.credentials`)."""
        return self._contexts.binding

    def client(self) -> ssl.SSLContext:
        """Return the current context for connections to other nodes."""
        self.refresh()
        return self._contexts.client

    def http(self) -> ssl.SSLContext:
        """Return the current context of the HTTP port."""
        self.refresh()
        return self._contexts.http

    def refresh(self) -> None:
        """Read the files again if they have changed."""
        signature = self._file_signature()
        if signature == self._signature:
            return
        self._signature = signature
        try:
            self._contexts = self._read()
        except CertificateError as error:
            log.error("the changed certificates cannot be used, so the old ones stay in use: %s", error)
        else:
            log.info("the certificates were read again")

    def check_host(self, host: str) -> None:
        """Raise CertificateError if the node's certificate does not name a host."""
        try:
            _handshake_with_itself(self._contexts.server, self._contexts.client, host)
        except HandshakeError:
            raise CertificateError(
                f"the certificate {self._files.certificate} does not name {host}, by which others reach this node: "
                f"make one with `dsdb cert create-node {host} …`, or say --advertise HOST"
            ) from None

    def _file_signature(self) -> tuple[tuple[int, int, int], ...]:
        found = []
        for path in self._files:
            try:
                status = path.stat()
            except OSError:
                found.append((0, 0, 0))
            else:
                found.append((status.st_mtime_ns, status.st_size, status.st_ino))
        return tuple(found)

    def _read(self) -> _Contexts:
        server, client = server_context(self._files), client_context(self._files)
        client.set_alpn_protocols([NODE_PROTOCOL])
        anybody = client_context(self._files, checks_host=False)
        try:
            identity = _handshake_with_itself(server, anybody, None)
        except HandshakeError as error:
            said = str(error).replace("the other side's certificate", "it")
            raise CertificateError(f"the certificate {self._files.certificate} cannot be used: {said}") from None
        if not identity.is_node:
            path = self._files.certificate
            raise CertificateError(f"the certificate {path} is of {identity}: a node needs one from `dsdb cert create-node`")
        if identity.expires - time.time() < EXPIRES_SOON_S:
            log.warning("the certificate %s expires at %s UTC", self._files.certificate, time.asctime(time.gmtime(identity.expires)))
        return _Contexts(server, client, http_context(self._files), identity, certificate_hash(self._files.certificate))


def _handshake_with_itself(server: ssl.SSLContext, client: ssl.SSLContext, host: str | None) -> Identity:
    """Do a handshake of a node with itself, in memory.  Return the identity in its certificate.  Raises HandshakeError."""
    theirs = TlsChannel(server, is_server=True)
    ours = TlsChannel(client, is_server=False, host=host)
    is_done = [False, False]
    for _ in range(_HANDSHAKE_ROUNDS_MAX):
        is_done[0] = is_done[0] or ours.shake_hands()
        theirs.feed(ours.outgoing())
        is_done[1] = is_done[1] or theirs.shake_hands()
        if all(is_done):
            return ours.identity()
        ours.feed(theirs.outgoing())
    raise HandshakeError("the handshake does not end")


def certificate_hash(path: Path) -> bytes | None:
    """Return the hash of the first certificate in a file, which `ssl` has loaded; None if its signature names no hash.

    Certificate ::= SEQUENCE { tbsCertificate SEQUENCE {…}, signatureAlgorithm SEQUENCE { OBJECT IDENTIFIER, … }, … }
    """
    pem = path.read_text(errors="replace")
    begin = pem.index("-----BEGIN CERTIFICATE-----")
    der = ssl.PEM_cert_to_DER_cert(pem[begin : pem.index(_FIRST_END, begin) + len(_FIRST_END)])
    outer, _ = _content(der, 0)
    _, algorithm = _content(der, outer)
    name, _ = _content(der, algorithm)
    found = _HASHES.get(der[name : name + 2 + der[name + 1]])
    return None if found is None else hashlib.new(found, der).digest()


def _content(der: bytes, at: int) -> tuple[int, int]:
    """Return where the content of the sequence at a position begins and ends."""
    assert der[at] == _SEQUENCE, "OpenSSL has read this certificate"
    size, begin = der[at + 1], at + 2
    if size >= 0x80:
        begin += size - 0x80
        size = int.from_bytes(der[at + 2 : begin], "big")
    return begin, begin + size
