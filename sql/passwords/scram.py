"""SCRAM-SHA-256 (RFC 5802, RFC 7677): a client proves that it knows a password, and a node that it knows the password's verifier.

    client ─ first: nonce ─▶ node ─ first: both nonces, salt, rounds ─▶ client ─ final: proof ─▶ node ─ final: signature ─▶ client

The password never leaves the client, and nobody can log in with a verifier.  PostgreSQL's clients speak the same messages.  They leave the
user's name empty, because they have sent it before.

Invariants:
- Whoever records a log-in can neither repeat it nor learn the password, except by trying passwords.
- With channel binding, the proof is valid only on a TLS connection to a node with the certificate that the client has seen.

Not here: which role has which verifier (`sql.catalog.roles`), and who may log in (`dsdb.session.log_ins`).
"""

import hashlib
import hmac
import re
import unicodedata
from base64 import b64decode, b64encode
from stringprep import (
    in_table_a1,
    in_table_b1,
    in_table_c3,
    in_table_c4,
    in_table_c5,
    in_table_c6,
    in_table_c7,
    in_table_c8,
    in_table_c9,
    in_table_c12,
    in_table_c21_c22,
    in_table_d1,
    in_table_d2,
)

import msgspec

PLAIN, BOUND = "SCRAM-SHA-256", "SCRAM-SHA-256-PLUS"
"""The mechanisms, without and with channel binding."""
ITERATIONS = 4_096
"""Rounds of the hash, as in PostgreSQL: a log-in takes the client some milliseconds."""
ITERATIONS_MAX = 10_000_000
"""A client refuses to compute more rounds, some seconds."""
SALT_BYTES, NONCE_BYTES = 16, 18
_BINDING = "p=tls-server-end-point"
_VERIFIER = re.compile(r"SCRAM-SHA-256\$([1-9]\d{0,8}):([A-Za-z0-9+/=]+)\$([A-Za-z0-9+/=]{44}):([A-Za-z0-9+/=]{44})")
_PROHIBITED = (
    *(in_table_a1, in_table_c12, in_table_c21_c22, in_table_c3, in_table_c4, in_table_c5, in_table_c6, in_table_c7, in_table_c8),
    in_table_c9,
)


class ScramError(Exception):
    """The other side has sent a message that does not follow the protocol."""


class WrongProofError(Exception):
    """The other side does not know the password, or its verifier."""


class Verifier(msgspec.Struct, frozen=True):
    """What a node stores of a password."""

    iterations: int
    salt: bytes
    stored_key: bytes
    server_key: bytes

    def __str__(self) -> str:
        """Spell the verifier as PostgreSQL does, so that dumps of either can be restored."""
        return f"{PLAIN}${self.iterations}:{_text(self.salt)}${_text(self.stored_key)}:{_text(self.server_key)}"

    def __repr__(self) -> str:
        """Hide the keys: they allow to try passwords."""
        return "Verifier(…)"


def read_verifier(text: str) -> Verifier | None:
    """Read a verifier; None if the text is none."""
    found = _VERIFIER.fullmatch(text)
    if found is None:
        return None
    try:
        return Verifier(int(found[1]), *[b64decode(part, validate=True) for part in found.groups()[1:]])
    except ValueError:
        return None


def verifier_of(password: str, salt: bytes, iterations: int = ITERATIONS) -> Verifier:
    """Return the verifier of a password.  salt: random bytes."""
    salted = _salted(password, salt, iterations)
    return Verifier(iterations, salt, _hash(_sign(salted, "Client Key")), _sign(salted, "Server Key"))


class ServerExchange:
    """The node's side of one log-in.

    nonce: random printable text; binding: hash of the node's certificate (`dsdb.tls.credentials`), None if it cannot be bound.
    """

    def __init__(self, verifier: Verifier, *, nonce: str, binding: bytes | None = None) -> None:
        self._verifier = verifier
        self._nonce = nonce
        self._binding = binding
        self._messages = ""
        self._header = b""

    @property
    def can_bind(self) -> bool:
        """Tell whether the client may choose channel binding."""
        return self._binding is not None

    def first(self, message: str, mechanism: str = PLAIN) -> str:
        """Answer the client's first message.  Raises ScramError."""
        flag, _, rest = message.partition(",")
        name, _, bare = rest.partition(",")
        if mechanism not in (PLAIN, BOUND) or name or (flag == _BINDING) != (mechanism == BOUND):
            raise ScramError("the mechanism does not fit the first message")
        if flag == _BINDING and self._binding is not None:
            bound = self._binding
        elif flag == "n" or (flag == "y" and self._binding is None):
            bound = b""
        else:
            # The client believes that the node offers no channel binding, so somebody may have changed the offer.
            raise ScramError("the two sides do not agree on channel binding")
        self._header = f"{flag},,".encode() + bound
        self._nonce = _fields(bare).get("r", "") + self._nonce
        answer = f"r={self._nonce},s={_text(self._verifier.salt)},i={self._verifier.iterations}"
        self._messages = f"{bare},{answer}"
        return answer

    def final(self, message: str) -> str:
        """Check the client's proof, and return the node's.  Raises ScramError, WrongProofError."""
        without_proof, _, proof = message.rpartition(",p=")
        fields = _fields(without_proof)
        if fields.get("r") != self._nonce or _bytes(fields.get("c", "")) != self._header:
            raise ScramError("the final message does not belong to the first")
        signed = f"{self._messages},{without_proof}"
        key = _xor(_bytes(proof), _sign(self._verifier.stored_key, signed))
        if not hmac.compare_digest(_hash(key), self._verifier.stored_key):
            raise WrongProofError
        return f"v={_text(_sign(self._verifier.server_key, signed))}"


class ClientExchange:
    """The client's side of one log-in, without channel binding.  nonce: random printable text."""

    def __init__(self, password: str, *, nonce: str) -> None:
        self._password = password
        self._bare = f"n=,r={nonce}"
        self._nonce = nonce
        self._signature = b""

    def first(self) -> str:
        """Return the first message."""
        return f"n,,{self._bare}"

    def final(self, message: str) -> str:
        """Answer the node's first message with the proof.  Raises ScramError."""
        fields = _fields(message)
        nonce, rounds = fields.get("r", ""), fields.get("i", "")
        if not nonce.startswith(self._nonce) or not re.fullmatch(r"[1-9]\d{0,8}", rounds) or int(rounds) > ITERATIONS_MAX:
            raise ScramError("the node's first message cannot be used")
        salted = _salted(self._password, _bytes(fields.get("s", "")), int(rounds))
        key = _sign(salted, "Client Key")
        without_proof = f"c={_text(b'n,,')},r={nonce}"
        signed = f"{self._bare},{message},{without_proof}"
        self._signature = _sign(_sign(salted, "Server Key"), signed)
        return f"{without_proof},p={_text(_xor(key, _sign(_hash(key), signed)))}"

    def check(self, message: str) -> None:
        """Check the node's final message.  Raises WrongProofError."""
        if not self._signature or not hmac.compare_digest(message, f"v={_text(self._signature)}"):
            raise WrongProofError


def _salted(password: str, salt: bytes, iterations: int) -> bytes:
    return hashlib.pbkdf2_hmac("sha256", _prepared(password).encode(errors="surrogatepass"), salt, iterations)


def earlier_spelling(password: str) -> str | None:
    """Return the password as earlier versions of dsdb prepared it, if that differs: they dropped U+200B, which PostgreSQL makes a space.

    Their verifiers are still stored, so a client whose password is refused tries this one.
    """
    return password.replace("\u200b", "") if "\u200b" in password else None


def _prepared(password: str) -> str:
    """Return the password in the form of SASLprep (RFC 4013), or unchanged if that does not allow it, as PostgreSQL does."""
    if password.isascii():
        return password
    mapped = "".join([" " if in_table_c12(char) else char for char in password if in_table_c12(char) or not in_table_b1(char)])
    found = unicodedata.ucd_3_2_0.normalize("NFKC", mapped)
    if not found or any(is_in(char) for char in found for is_in in _PROHIBITED):
        return password
    if any(map(in_table_d1, found)) and (any(map(in_table_d2, found)) or not (in_table_d1(found[0]) and in_table_d1(found[-1]))):
        return password  # letters of both directions
    return found


def _fields(message: str) -> dict[str, str]:
    """Return the fields of a message by their letters.  Raises ScramError."""
    fields = {}
    for part in message.split(","):
        name, equals, value = part.partition("=")
        if len(name) != 1 or not equals or name in fields or name == "m":
            raise ScramError("a field of a message cannot be read")
        fields[name] = value
    return fields


def _bytes(text: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except ValueError:
        raise ScramError("a field of a message is not base64") from None


def _text(data: bytes) -> str:
    return b64encode(data).decode()


def _sign(key: bytes, text: str) -> bytes:
    return hmac.digest(key, text.encode(), "sha256")


def _hash(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def _xor(left: bytes, right: bytes) -> bytes:
    if len(left) != len(right):
        raise ScramError("a proof has the wrong length")
    return bytes([a ^ b for a, b in zip(left, right)])
