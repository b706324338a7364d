"""Functions of PG_LSN, with which monitoring tools compute the lag of replication, and of transaction ids and their snapshots.

The same tools watch the ages of ids such as `datfrozenxid`.  No id wraps around, so these are 0, and so are their ages.

Not here: the present position and snapshot, and the functions of slots (`effects`).
"""

from collections.abc import Callable
from decimal import ROUND_HALF_UP, Decimal

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text
from dsdb.sql.types.builtin.transaction_ids import snapshot_of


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
    define(f"{_name}(int8) -> int4", duckdb="{udf}", evaluate=_age, volatility=Volatility.STABLE, since=4)
for _name in ("-", "pg_wal_lsn_diff"):
    define(f"{_name}(pg_lsn, pg_lsn) -> numeric", duckdb="{python}", evaluate=_difference)
define("pg_lsn(numeric) -> pg_lsn", duckdb="{python}", evaluate=_position)
define("pg_lsn(text) -> pg_lsn", duckdb="{udf}", evaluate=lambda text: lsn_text(lsn_number(text)))
define("+(pg_lsn, numeric) -> pg_lsn", duckdb="{python}", evaluate=_sum)
define("+(numeric, pg_lsn) -> pg_lsn", duckdb="{python}", evaluate=lambda distance, position: _sum(position, distance))
define("-(pg_lsn, numeric) -> pg_lsn", duckdb="{python}", evaluate=lambda position, distance: _sum(position, distance.copy_negate()))


def _open_ids(text: str, form: Callable[[int], int | str]) -> tuple[int | str, ...]:
    return tuple(map(form, snapshot_of(text).open_ids))


for _prefix, _id, _form in (("pg", "xid8", str), ("txid", "int8", int)):
    _type = f"{_prefix}_snapshot"
    define(f"{_type}_xmin({_type}) -> {_id}", duckdb="{python}", evaluate=lambda text, form=_form: form(snapshot_of(text).xmin))
    define(f"{_type}_xmax({_type}) -> {_id}", duckdb="{python}", evaluate=lambda text, form=_form: form(snapshot_of(text).xmax))
    define(f"{_type.upper()}_OPEN({_type}) -> {_id}[]", duckdb="{python}", evaluate=lambda text, form=_form: _open_ids(text, form))
    define(
        f"{_prefix}_visible_in_snapshot({_id}, {_type}) -> bool",
        duckdb="{python}",
        evaluate=lambda number, text: snapshot_of(text).sees(int(number)),
    )
