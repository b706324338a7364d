"""Positions in a write-ahead log, as texts such as `16/B374D848`.  Monitoring tools compute the lag of standbys with them.

Each range has a log of its own, so the cluster has no position: the functions that ask for it give NULL.  The same tools watch the ages
of ids such as `datfrozenxid`.  No id wraps around, so these are 0, and so are their ages.
"""

import re
from decimal import Decimal

from dsdb.sql.errors import FeatureNotSupportedError, InvalidTextError
from dsdb.sql.functions.registry import Volatility, define

_POSITION = re.compile(r"([0-9a-fA-F]{1,8})/([0-9a-fA-F]{1,8})")


def _offset(text: str) -> int:
    found = _POSITION.fullmatch(text)
    if found is None:
        raise InvalidTextError(f'invalid input syntax for type pg_lsn: "{text}"')
    return int(found[1], 16) << 32 | int(found[2], 16)


def _difference(later: str, earlier: str) -> Decimal:
    return Decimal(_offset(later) - _offset(earlier))


def _age(transaction_id: int) -> int:
    if transaction_id:
        raise FeatureNotSupportedError("the age of a transaction is not supported", detail="dsdb does not count transactions by their ids.")
    return 0


for _name in ("age", "mxid_age"):
    define(f"{_name}(int8) -> int4", engine="{udf}", evaluate=_age, volatility=Volatility.STABLE, since=4)
define("pg_lsn(text) -> text", engine="{udf}", evaluate=lambda text: "{:X}/{:X}".format(*divmod(_offset(text), 1 << 32)), since=4)
define("pg_wal_lsn_diff(text, text) -> numeric", engine="{udf}", evaluate=_difference, since=4)
for _name in ("pg_current_wal_lsn", "pg_current_wal_flush_lsn", "pg_current_wal_insert_lsn"):
    define(f"{_name}() -> text", engine="CAST(NULL AS VARCHAR)", evaluate=lambda: None, volatility=Volatility.STABLE, since=4)
