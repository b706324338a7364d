"""pgcrypto's digests, password hashes and random bytes."""

import hashlib
import hmac
import os
from functools import partial

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import ExternalRoutineInvocationError, InvalidParameterError
from dsdb.sql.functions.call_record import recorded
from dsdb.sql.functions.python_udfs import define_volatile_udf
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.types.sql_type import BYTEA, INT, TEXT

with deferrable_imports():
    from dsdb.sql.functions.extensions.password_hashes import hash_password, new_salt

RANDOM_BYTES_MAX = 1_024
_ALGORITHMS = frozenset({"md5", "sha1", "sha224", "sha256", "sha384", "sha512", "sha3-224", "sha3-256", "sha3-384", "sha3-512"})


def _algorithm(name: str) -> str:
    if name.lower() not in _ALGORITHMS:
        raise InvalidParameterError(f'Cannot use "{name}": No such hash algorithm')
    return name.lower().replace("-", "_")


def _bytes_of(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value


def _digest(value: str | bytes, algorithm: str) -> bytes:
    return hashlib.new(_algorithm(algorithm), _bytes_of(value)).digest()


def _hmac(value: str | bytes, key: str | bytes, algorithm: str) -> bytes:
    return hmac.digest(_bytes_of(key), _bytes_of(value), _algorithm(algorithm))


def _random_bytes(count: int) -> bytes:
    if not 1 <= count <= RANDOM_BYTES_MAX:
        raise ExternalRoutineInvocationError("Length not in range")
    return recorded("gen_random_bytes", partial(os.urandom, count), count)()


def _crypt(password: str, salt: str) -> str:
    return hash_password(password, salt)


def _gen_salt(algorithm: str, rounds: int = 0) -> str:
    return new_salt(algorithm, rounds)


for _type in ("text", "bytea"):
    define(f"digest({_type}, text) -> bytea", duckdb="{udf}", evaluate=_digest, since=3)
    define(f"hmac({_type}, {_type}, text) -> bytea", duckdb="{udf}", evaluate=_hmac, since=3)
_RANDOM = define_volatile_udf("gen_random_bytes", [INT], BYTEA, _random_bytes)
define("gen_random_bytes(int4) -> bytea", duckdb=_RANDOM, is_udf=True, evaluate=_random_bytes, volatility=Volatility.VOLATILE, since=3)
define("crypt(text, text) -> text", duckdb="{udf}", evaluate=_crypt, may_be_slow=True, since=6)
for _codes, _types in (("text", [TEXT]), ("text, int4", [TEXT, INT])):
    _call = define_volatile_udf(f"gen_salt({_codes})", _types, TEXT, _gen_salt)
    define(f"gen_salt({_codes}) -> text", duckdb=_call, is_udf=True, evaluate=_gen_salt, volatility=Volatility.VOLATILE, since=6)
