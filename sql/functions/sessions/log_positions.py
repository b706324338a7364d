"""The arithmetic of PG_LSN, and the ages of transaction ids.  Monitoring tools compute the lag of replication with the first.

The same tools watch the ages of ids such as `datfrozenxid`.  No id wraps around, so these are 0, and so are their ages.

Not here: the present position, and the functions of slots (`effects`).
"""

from decimal import ROUND_HALF_UP, Decimal

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text


def _position(number: Decimal) -> str:
    if not number.is_finite():
        raise FeatureNotSupportedError(f"cannot convert {number} to pg_lsn")
    whole = int(number.to_integral_value(ROUND_HALF_UP))
    if not 0 <= whole < 2**64:
        raise InvalidParameterError("pg_lsn out of range")
    return lsn_text(whole)


def _sum(position: str, distance: Decimal) -> str:
    return _position(EXACT.add(lsn_number(position), distance))


def _difference(later: str, earlier: str) -> Decimal:
    return Decimal(lsn_number(later) - lsn_number(earlier))


def _age(transaction_id: int) -> int:
    if transaction_id:
        raise FeatureNotSupportedError("the age of a transaction is not supported", detail="dsdb does not count transactions by their ids.")
    return 0


for _name in ("age", "mxid_age"):
    define(f"{_name}(int8) -> int4", engine="{udf}", evaluate=_age, volatility=Volatility.STABLE, since=4)
for _name in ("-", "pg_wal_lsn_diff"):
    define(f"{_name}(pg_lsn, pg_lsn) -> numeric", engine="{python}", evaluate=_difference)
define("pg_lsn(numeric) -> pg_lsn", engine="{python}", evaluate=_position)
define("pg_lsn(text) -> pg_lsn", engine="{udf}", evaluate=lambda text: lsn_text(lsn_number(text)))
define("+(pg_lsn, numeric) -> pg_lsn", engine="{python}", evaluate=_sum)
define("+(numeric, pg_lsn) -> pg_lsn", engine="{python}", evaluate=lambda distance, position: _sum(position, distance))
define("-(pg_lsn, numeric) -> pg_lsn", engine="{python}", evaluate=lambda position, distance: _sum(position, distance.copy_negate()))
