"""The rules for accepting a peer: TLS 1.3, certificates of the cluster's authority, and the right host name.

Invariants:
- Connections to dsdb's SQL and RPC port use TLS 1.3.
- A node takes clients without a certificate, who then need a password.  A certificate that they do show must be valid.
- A client checks that the peer's certificate is valid for servers, which a user's is not.  It also checks the host name, except with
  verify-ca.

TLS sessions are not resumed, so an expired certificate is noticed at the next connection.
"""

import ssl
from pathlib import Path

from dsdb.tls.errors import CertificateError
from dsdb.tls.files import KeyPair, check_file, check_readable
from dsdb.tls.openssl_errors import describe


def server_context(files: KeyPair) -> ssl.SSLContext:
    """Return the context of a node's port.  Raises CertificateError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = ssl.CERT_OPTIONAL
    context.num_tickets = 0
    # PostgreSQL's clients require it when they begin with TLS at once (sslnegotiation=direct).
    context.set_alpn_protocols(["postgresql"])
    return _load_files(context, files, ssl.TLSVersion.TLSv1_3)


def client_context(files: KeyPair, *, checks_host: bool = True) -> ssl.SSLContext:
    """Return the context for connections that a node or a driver opens.  Raises CertificateError."""
    context = password_context(files.authority, checks_host=checks_host)
    return _load_files(context, files, ssl.TLSVersion.TLSv1_3)


def password_context(authority: Path, *, checks_host: bool = True) -> ssl.SSLContext:
    """Return the context for a client without a certificate.  Raises CertificateError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = checks_host
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    _load_authority(context, authority)
    return context


def http_context(files: KeyPair) -> ssl.SSLContext:
    """Return the context of the HTTP port.  It allows TLS 1.2, and clients without a certificate, for scrapers and browsers."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = ssl.CERT_OPTIONAL
    context.num_tickets = 0
    context.options |= ssl.OP_NO_TICKET
    return _load_files(context, files, ssl.TLSVersion.TLSv1_2)


def _load_files(context: ssl.SSLContext, files: KeyPair, least: ssl.TLSVersion) -> ssl.SSLContext:
    check_readable(files)
    context.minimum_version = least
    _load_authority(context, files.authority)
    try:
        # An encrypted key would make OpenSSL ask for its password on the terminal.
        context.load_cert_chain(str(files.certificate), str(files.key), password=_no_password)
    except ssl.SSLError as error:
        reason = describe(error) if error.reason else "one of them is not a PEM file of its kind"
        raise CertificateError(f"the certificate {files.certificate} cannot be used with {files.key.name}: {reason}") from None
    except OSError, _EncryptedKeyError:
        raise CertificateError(f"the key {files.key} is encrypted, which dsdb does not read") from None
    return context


def _load_authority(context: ssl.SSLContext, authority: Path) -> None:
    check_file(authority)
    try:
        context.load_verify_locations(cafile=str(authority))
    except ssl.SSLError, OSError:
        raise CertificateError(f"the file {authority} has no certificate") from None


class _EncryptedKeyError(Exception):
    pass


def _no_password() -> bytes:
    raise _EncryptedKeyError
