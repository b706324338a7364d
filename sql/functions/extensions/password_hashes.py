"""pgcrypto's crypt() and gen_salt().  A salt, or a hash in its place, names the algorithm:

    $2a$06$ + 22 characters      bf, by the library bcrypt, which releases the GIL
    $1$ + up to 8 characters     md5, for the hashes that applications already have
    $5$, $6$ + up to 16          sha256crypt and sha512crypt, likewise
    _ + 8 characters             xdes, likewise
    any other 2 characters       des.  So a mark in place of a hash, such as '!unusable', matches no password, and is no error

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
from dsdb.sql.functions.extensions import des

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
_DIGITS = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_BF_DIGITS = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
_DES_ROUNDS, _XDES_ROUNDS, _SHA_ROUNDS = 25, range(1, 1 << 24, 2), range(1_000, 1_000_000_000)
_DEFAULT_XDES_ROUNDS, _DEFAULT_SHA_ROUNDS = 725, 5_000
_XDES_ROUNDS_MAX, _SHA_ROUNDS_MAX = 1 << 16, 1 << 21
"""They take about as long as COST_MAX."""
_SHA_BYTES_MAX = 4_096
"""The time of sha256crypt and sha512crypt grows with the square of a password's length."""
_SHA_PREFIXES = {"sha256crypt": "$5$", "sha512crypt": "$6$"}
_SHA_SALT = re.compile(r"(?P<start>\$[56]\$)(?:rounds=(?P<rounds>[0-9]{1,18})\$)?(?P<letters>[./A-Za-z0-9]{0,16})")
_BF_SALT = re.compile(r"\$2(?P<variant>[abxy])(?P<rest>\$(?P<cost>[0-9]{2})\$[./A-Za-z0-9]{21})(?P<last>[./A-Za-z0-9])")
_ON_LOOP_HINT = "Compute the hash in a statement of its own, or in a trigger."
_INVALID_SALT, _INCORRECT_ROUNDS = "invalid salt", "gen_salt: Incorrect number of rounds"


def new_salt(algorithm: str, rounds: int = 0) -> str:
    """Return a random salt.  rounds: 0 for the default.  Raises InvalidParameterError, ProgramLimitError."""
    name = algorithm.lower()
    if name == "bf":
        cost = _checked_cost(rounds or _DEFAULT_COST, _INCORRECT_ROUNDS)
        return recorded("gen_salt", lambda: bcrypt.gensalt(cost, b"2a").decode(), cost)()
    if name == "md5":
        start, length, is_valid = "$1$", 8, True
    elif name == "des":
        start, length, is_valid = "", 2, rounds in (0, _DES_ROUNDS)
    elif name == "xdes":
        rounds = rounds or _DEFAULT_XDES_ROUNDS
        start, length, is_valid = "_" + _digits(rounds, 4), 4, rounds in _XDES_ROUNDS
    elif name in _SHA_PREFIXES:
        rounds = rounds or _DEFAULT_SHA_ROUNDS
        start, length, is_valid = f"{_SHA_PREFIXES[name]}rounds={rounds}$", 16, rounds in _SHA_ROUNDS
    else:
        raise InvalidParameterError("gen_salt: Unknown salt algorithm", hint="Use gen_salt('bf').")
    if not is_valid:
        raise InvalidParameterError(_INCORRECT_ROUNDS)
    return start + recorded("gen_salt", lambda: "".join([secrets.choice(_DIGITS) for _ in range(length)]), name)()


def hash_password(password: str, salt: str) -> str:
    """Return the hash of a password, which begins with its salt.  Raises FeatureNotSupportedError, and as `new_salt` does."""
    if salt.startswith("$1$"):
        if not (letters := salt[3:11].partition("$")[0]).isascii():
            raise InvalidParameterError(_INVALID_SALT)
        return f"$1${letters}${_md5_hash(password.encode(), letters.encode())}"
    if salt.startswith(("$2$", "$2a$", "$2b$", "$2x$", "$2y$")):
        return _bf_hash(password, salt)
    if (found := _SHA_SALT.match(salt)) is not None:
        return _sha_hash(password.encode(), found)
    return _xdes_hash(password.encode(), salt) if salt.startswith("_") else _des_hash(password.encode(), salt)


def _check_work(what: str, amount: int, amount_max: int) -> None:
    """Raise ProgramLimitError if an algorithm would run for longer than bf may."""
    if amount > amount_max:
        raise ProgramLimitError(f"{what} exceeds the maximum allowed ({amount_max})")
    if amount > (on_loop_max := amount_max >> (COST_MAX - COST_ON_LOOP_MAX)) and trio.lowlevel.in_trio_run():
        raise ProgramLimitError(f"in this place, {what} is at most {on_loop_max}", hint=_ON_LOOP_HINT)


def _digits(number: int, count: int) -> str:
    """Print a number in base 64, from its lowest digit on."""
    return "".join([_DIGITS[number >> 6 * place & 63] for place in range(count)])


# ---- bf ----


def _bf_hash(password: str, salt: str) -> str:
    if (found := _BF_SALT.match(salt)) is None:
        raise InvalidParameterError(_INVALID_SALT)
    if _checked_cost(int(found["cost"]), _INVALID_SALT) > COST_ON_LOOP_MAX and trio.lowlevel.in_trio_run():
        raise ProgramLimitError(f"in this place, the cost of bf is at most {COST_ON_LOOP_MAX}", hint=_ON_LOOP_HINT)
    if found["variant"] == "x" and not password.isascii():
        detail = "This variant keeps a fault of old programs for other characters."
        raise FeatureNotSupportedError("crypt: a salt with $2x$ is supported only for passwords in ASCII", detail=detail)
    # The library refuses a salt whose last four bits, which have no meaning, are set.
    exact = f"$2b{found['rest']}{_BF_DIGITS[_BF_DIGITS.index(found['last']) & 0x30]}"
    return salt[:3] + bcrypt.hashpw(password.encode()[:_BF_BYTES_MAX], exact.encode()).decode()[3:]


def _checked_cost(cost: int, message: str) -> int:
    if cost not in _COSTS:
        raise InvalidParameterError(message)
    if cost > COST_MAX:
        raise ProgramLimitError(f"the cost {cost} of bf exceeds the maximum allowed ({COST_MAX})")
    return cost


# ---- md5, sha256crypt and sha512crypt ----


def _md5_hash(password: bytes, salt: bytes) -> str:
    """Return the last part of a hash of FreeBSD's md5crypt."""
    size, mixed = len(password), hashlib.md5(password + salt + password).digest()
    by_bits = b"".join([b"\0" if size >> bit & 1 else password[:1] for bit in range(size.bit_length())])
    digest = hashlib.md5(password + b"$1$" + salt + (mixed * (size // len(mixed) + 1))[:size] + by_bits).digest()
    for at in range(_MD5_ROUNDS):
        first, last = (password, digest) if at % 2 else (digest, password)
        digest = hashlib.md5(first + (salt if at % 3 else b"") + (password if at % 7 else b"") + last).digest()
    return _digits(int.from_bytes([digest[at] for at in _MD5_ORDER], "little"), 22)


def _sha_hash(password: bytes, found: re.Match[str]) -> str:
    """Return a hash of Drepper's "Unix crypt using SHA-256 and SHA-512".  found: its salt."""
    salt, size = found["letters"].encode(), len(password)
    rounds = max(int(found["rounds"] or _DEFAULT_SHA_ROUNDS), _SHA_ROUNDS.start)
    if size > _SHA_BYTES_MAX:
        raise ProgramLimitError(f"a password for sha256crypt or sha512crypt has at most {_SHA_BYTES_MAX} bytes")
    _check_work("the number of rounds", rounds, _SHA_ROUNDS_MAX // (1 + size // 256))
    algorithm = hashlib.sha256 if found["start"] == "$5$" else hashlib.sha512

    def hashed(data: bytes, length: int | None = None) -> bytes:
        digest = algorithm(data).digest()
        return digest if length is None else (digest * (length // len(digest) + 1))[:length]

    mixed = password + salt + password
    by_bits = b"".join([hashed(mixed) if size >> bit & 1 else password for bit in range(size.bit_length())])
    digest = hashed(password + salt + hashed(mixed, size) + by_bits)
    password, salt = hashed(password * size, size), hashed(salt * (16 + digest[0]), len(salt))
    for at in range(rounds):
        first, last = (password, digest) if at % 2 else (digest, password)
        digest = hashed(first + (salt if at % 3 else b"") + (password if at % 7 else b"") + last)
    return f"{found['start']}{f'rounds={rounds}$' if found['rounds'] else ''}{found['letters']}${_sha_digits(digest)}"


def _sha_digits(digest: bytes) -> str:
    """Print a digest in groups of one byte from each of its thirds, which rotate from group to group."""
    third, text = len(digest) // 3, ""
    for at in range(third):
        group, turn = digest[at : 3 * third : third], (at if len(digest) == 64 else -at) % 3
        text += _digits(int.from_bytes(group[turn:] + group[:turn]), 4)
    rest = digest[3 * third :]
    return text + _digits(int.from_bytes(rest, "little"), len(rest) + 1)


# ---- des and xdes ----


def _des_hash(password: bytes, salt: str) -> str:
    start = _start_of(salt, 2)
    return start + _des_digits(des.encrypt(0, _des_key(password[:8]), _salt_number(start), _DES_ROUNDS))


def _xdes_hash(password: bytes, salt: str) -> str:
    start = _start_of(salt, 9)
    if not (rounds := _salt_number(start[1:5])) or not start.isascii():
        raise InvalidParameterError(_INVALID_SALT)
    # Each block of the password costs about as much as four rounds.
    _check_work("the number of rounds", rounds + len(password) // 8 * 4, _XDES_ROUNDS_MAX)
    key = _des_key(password[:8])
    for at in range(8, len(password), 8):
        key = des.encrypt(key, key, 0, 1) ^ _des_key(password[at : at + 8])
    return start + _des_digits(des.encrypt(0, key, _salt_number(start[5:]), rounds))


def _start_of(salt: str, size: int) -> str:
    """Return the first bytes of a salt, which must be whole characters."""
    start = salt.encode()[:size].decode(errors="ignore")
    if len(start.encode()) < size:
        raise InvalidParameterError(_INVALID_SALT)
    return start


def _salt_number(digits: str) -> int:
    """Undo `_digits`.  Any other character counts as 0."""
    return sum([max(_DIGITS.find(digit), 0) << 6 * place for place, digit in enumerate(digits)])


def _des_key(block: bytes) -> int:
    return int.from_bytes([byte << 1 & 0xFF for byte in block.ljust(8, b"\0")])


def _des_digits(block: int) -> str:
    return _digits(block << 2, 11)[::-1]
