"""The functions of uuid-ossp.  A UUID of version 1 has a random multicast address in place of the machine's."""

import time
import uuid

from dsdb.chance import CHANCE
from dsdb.sql.functions.call_record import recorded
from dsdb.sql.functions.conditional import random_uuid
from dsdb.sql.functions.python_udfs import define_volatile_udf
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.functions.uuid_versions import TICKS_BEFORE_1970
from dsdb.sql.types.sql_type import UUID

_MULTICAST = 1 << 40
_CONSTANTS = {
    "nil": uuid.UUID(int=0),
    "ns_dns": uuid.NAMESPACE_DNS,
    "ns_oid": uuid.NAMESPACE_OID,
    "ns_url": uuid.NAMESPACE_URL,
    "ns_x500": uuid.NAMESPACE_X500,
}


def _of_time() -> bytes:
    ticks = time.time_ns() // 100 + TICKS_BEFORE_1970
    clock = (ticks & 0xFFFF_FFFF) << 32 | (ticks >> 32 & 0xFFFF) << 16 | ticks >> 48
    return uuid.UUID(int=clock << 64 | CHANCE.getrandbits(64) | _MULTICAST, version=1).bytes


def _of_name_by_md5(space: bytes, name: str) -> bytes:
    return uuid.uuid3(uuid.UUID(bytes=space), name).bytes


def _of_name_by_sha1(space: bytes, name: str) -> bytes:
    return uuid.uuid5(uuid.UUID(bytes=space), name).bytes


for _name, _value in _CONSTANTS.items():
    define(
        f"uuid_{_name}() -> uuid", duckdb=f"CAST('{_value}' AS UUID)", evaluate=lambda value=_value: value.bytes, never_null=True, since=3
    )
_OF_TIME = define_volatile_udf("uuid of time", [], UUID, _of_time)
for _name, _duckdb, _draw in (("v1", _OF_TIME, _of_time), ("v1mc", _OF_TIME, _of_time), ("v4", "uuid()", random_uuid)):
    _fields = {"duckdb": _duckdb, "is_udf": _draw is _of_time, "evaluate": recorded(f"uuid_generate_{_name}", _draw)}
    define(f"uuid_generate_{_name}() -> uuid since=3", volatility=Volatility.VOLATILE, never_null=True, **_fields)
define("uuid_generate_v3(uuid, text) -> uuid", duckdb="{udf}", evaluate=_of_name_by_md5, since=3)
define("uuid_generate_v5(uuid, text) -> uuid", duckdb="{udf}", evaluate=_of_name_by_sha1, since=3)
