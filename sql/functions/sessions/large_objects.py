"""The functions of large objects, which the row executor awaits.

Not here: what they do (`dsdb.sql.large_objects.functions`).
"""

from dsdb.sql.functions.registry import Volatility, define

COMMENT = "LARGE_OBJECT_COMMENT"
"""What obj_description() calls for a large object."""
_SIGNATURES = """
    lo_creat(int4) -> oid
    lo_create(oid) -> oid
    lo_from_bytea(oid, bytea) -> oid
    lo_unlink(oid) -> int4
    lo_get(oid) -> bytea
    lo_get(oid, int8, int4) -> bytea
    lo_put(oid, int8, bytea) -> void
    lo_open(oid, int4) -> int4
    lo_close(int4) -> int4
    loread(int4, int4) -> bytea
    lowrite(int4, bytea) -> int4
    lo_lseek(int4, int4, int4) -> int4
    lo_lseek64(int4, int8, int4) -> int8
    lo_tell(int4) -> int4
    lo_tell64(int4) -> int8
    lo_truncate(int4, int4) -> int4
    lo_truncate64(int4, int8) -> int4
""".strip().splitlines()
LARGE_OBJECT_FUNCTIONS = frozenset({COMMENT, *[signature.strip().partition("(")[0] for signature in _SIGNATURES]})
"""Their names."""

for _signature in _SIGNATURES:
    define(f"{_signature.strip()} since=4", has_effect=True, volatility=Volatility.VOLATILE)
define(f"{COMMENT}(oid) -> text", has_effect=True, volatility=Volatility.STABLE)
