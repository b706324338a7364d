"""pgcrypto's crypt() and gen_salt().  A salt, or a hash in its place, names the algorithm:

    $2a$06$ + 22 characters      bf, by the library bcrypt, which releases the GIL
    $1$ + up to 8 characters     md5, for the hashes that applications already have

Invariants:
- Nothing can interrupt bcrypt, so COST_MAX bounds the time for which a cancelled call keeps its thread.
"""

import hashlib
import re
import secrets

import bcrypt
import trio

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, ProgramLimitError
from dsdb.sql.functions.call_record import recorded

COST_MAX = 16
"""Of bf.  Each step doubles the time, which is some four seconds here."""
COST_ON_LOOP_MAX = 12
"""The same where an expression cannot wait for a thread, as in the key of an index.  A longer stall could cost the node its leases."""
_COSTS, _DEFAULT_COST = range(4, 32), 6
_BF_BYTES_MAX = 72
"""bf ignores the rest of a password."""
_MD5_ROUNDS = 1_000
_MD5_ORDER = (12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11)
"""The order in which the bytes of the digest are printed."""
_MD5_DIGITS = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_BF_DIGITS = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
_ABSENT = ("des", "xdes", "sha256crypt", "sha512crypt")
_HINT = "dsdb has bf and md5. Use gen_salt('bf')."


def new_salt(algorithm: str, rounds: int = 0) -> str:
    """Return a random salt.  rounds: 0 for the default.  Raises InvalidParameterError, FeatureNotSupportedError, ProgramLimitError."""
    name = algorithm.lower()
    if name in _ABSENT:
        raise FeatureNotSupportedError(f'gen_salt: the algorithm "{name}" is not supported', hint=_HINT)
    if name not in ("bf", "md5"):
        raise InvalidParameterError("gen_salt: Unknown salt algorithm", hint=_HINT)
    if name == "md5":
        return recorded("gen_salt", lambda: "$1$" + "".join([secrets.choice(_MD5_DIGITS) for _ in range(8)]), name)()
    cost = _checked_cost(rounds or _DEFAULT_COST, "gen_salt: Incorrect number of rounds")
    return recorded("gen_salt", lambda: bcrypt.gensalt(cost, b"2a").decode(), cost)()


def hash_password(password: str, salt: str) -> str:
    """Return the hash of a password, which begins with its salt.  Raises as `new_salt` does."""
    if salt.startswith("$1$") and (letters := salt[3:11].partition("$")[0]).isascii():
        return f"$1${letters}${_md5_hash(password.encode(), letters.encode())}"
    if (found := re.match(r"(\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{21})([./A-Za-z0-9])", salt)) is not None:
        if _checked_cost(int(found[2]), "invalid salt") > COST_ON_LOOP_MAX and trio.lowlevel.in_trio_run():
            hint = "Compute the hash in a statement of its own, or in a trigger."
            raise ProgramLimitError(f"in this place, the cost of bf is at most {COST_ON_LOOP_MAX}", hint=hint)
        # The library refuses a salt whose last four bits, which have no meaning, are set.
        exact = found[1] + _BF_DIGITS[_BF_DIGITS.index(found[3]) & 0x30]
        return bcrypt.hashpw(password.encode()[:_BF_BYTES_MAX], exact.encode()).decode()
    if len(salt) < 2 or salt.startswith(("$1$", "$2a$", "$2b$", "$2y$")):
        raise InvalidParameterError("invalid salt")
    raise FeatureNotSupportedError("crypt: the algorithm of the salt is not supported", hint=_HINT)


def _checked_cost(cost: int, message: str) -> int:
    if cost not in _COSTS:
        raise InvalidParameterError(message)
    if cost > COST_MAX:
        raise ProgramLimitError(f"the cost {cost} of bf exceeds the maximum allowed ({COST_MAX})")
    return cost


def _md5_hash(password: bytes, salt: bytes) -> str:
    """Return the last part of a hash of FreeBSD's md5crypt."""
    size, mixed = len(password), hashlib.md5(password + salt + password).digest()
    by_bits = b"".join([b"\0" if size >> bit & 1 else password[:1] for bit in range(size.bit_length())])
    digest = hashlib.md5(password + b"$1$" + salt + (mixed * (size // len(mixed) + 1))[:size] + by_bits).digest()
    for at in range(_MD5_ROUNDS):
        first, last = (password, digest) if at % 2 else (digest, password)
        digest = hashlib.md5(first + (salt if at % 3 else b"") + (password if at % 7 else b"") + last).digest()
    number = int.from_bytes([digest[at] for at in _MD5_ORDER], "little")
    return "".join([_MD5_DIGITS[number >> shift & 63] for shift in range(0, 128, 6)])
