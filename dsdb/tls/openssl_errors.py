"""Explains OpenSSL's errors in sentences, for nodes and the driver."""

import ssl

_VERIFY = {
    9: "is not valid yet",
    10: "has expired",
    18: "is self-signed",
    19: "is signed by an authority that is not in ca.crt",
    20: "is signed by an authority that is not in ca.crt",
    21: "is signed by an authority that is not in ca.crt",
    7: "is signed by an authority that is not in ca.crt",
    26: "is not valid for this side of a connection (a user's certificate cannot identify a node)",
}
"""Reasons to reject the peer's certificate, by OpenSSL's error number."""
_HOST_MISMATCH = (62, 64)

CLOSED = "the other side closed the connection"
_CHANGED = "bytes were changed on their way"
_REASONS = {
    "ALERT_CERTIFICATE_REQUIRED": "the other side wants a certificate, and was given none",
    "ALERT_CERTIFICATE_EXPIRED": "the other side refuses our certificate: it has expired",
    "ALERT_CERTIFICATE_REVOKED": "the other side refuses our certificate: it is revoked",
    "ALERT_UNKNOWN_CA": "the other side refuses our certificate: it does not know the authority that signed it",
    "ALERT_UNSUPPORTED_CERTIFICATE": "the other side refuses our certificate: it is not meant for this",
    "ALERT_BAD_CERTIFICATE": "the other side refuses our certificate",
    "ALERT_CERTIFICATE_UNKNOWN": "the other side refuses our certificate",
    "ALERT_ACCESS_DENIED": "the other side refuses our certificate",
    "ALERT_DECRYPT_ERROR": "the other side refuses our certificate: its signature does not fit",
    "ALERT_PROTOCOL_VERSION": "the two sides share no version of TLS",
    "UNSUPPORTED_PROTOCOL": "the two sides share no version of TLS",
    "WRONG_VERSION_NUMBER": "the other side does not speak TLS",
    "RECORD_LAYER_FAILURE": "the other side does not speak TLS",
    "PACKET_LENGTH_TOO_LONG": "the other side does not speak TLS",
    "HTTP_REQUEST": "the other side does not speak TLS",
    "KEY_VALUES_MISMATCH": "the key is another certificate's",
    "NO_START_LINE": "it has no certificate or no key",
    "DECRYPTION_FAILED_OR_BAD_RECORD_MAC": _CHANGED,
    "UNEXPECTED_EOF_WHILE_READING": CLOSED,
}
"""By the end of OpenSSL's error name, because its beginning differs between versions."""


def describe(error: ssl.SSLError, *, host: str | None = None, is_open: bool = False) -> str:
    """Return a sentence that explains a TLS error.  host: the requested host name.  is_open: the handshake is complete."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in _HOST_MISMATCH:
            return f"the other side's certificate does not name {host or 'its host'}"
        return f"the other side's certificate {_VERIFY.get(error.verify_code, f'is not accepted: {error.verify_message}')}"
    if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | ssl.SSLSyscallError):
        return CLOSED
    reason = (error.reason or "").replace(" ", "_").upper()
    if is_open and reason == "RECORD_LAYER_FAILURE":  # newer versions of OpenSSL give no closer reason
        return _CHANGED
    for ending, sentence in _REASONS.items():
        if reason.endswith(ending):
            return sentence
    return f"TLS failed: {error.reason or error}"
