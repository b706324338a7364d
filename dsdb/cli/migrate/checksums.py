"""Compares a table on two servers by checksums, while one of them is being written and the other follows.

Each server groups its rows by the first digits of a hash of their key, and returns a count and a sum of row hashes for each group.
So neither the order of rows nor a collation matters, and no row travels.

    4,096 groups ─ those that differ ─▶ smaller groups ─ those that differ ─▶ … ─▶ single rows ─ those that differ ─▶ confirm

A group that is equal in any reading is done.  Groups also differ because the follower lags, but each further reading covers less of the
table, and so meets fewer writes.  To confirm, both servers read the remaining rows twice, and the follower catches up before each of its
readings.  A row differs only if neither server has written it in between, as its `xmin` shows.  Otherwise it is counted as busy.

Invariants:
- No reading has more than `GROUPS_MAX` groups, whatever the size of the table.
- Writes never cause a reported difference, and nobody waits for the comparison.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

import msgspec

from dsdb.cli.migrate.relations import Columns
from dsdb.cli.migrate.servers import Server

GROUPS_MAX = 16**4
_FIRST_DIGITS, _ALL_DIGITS = 3, 32
_ARGUMENTS_MAX = 50
"""Of one call; PostgreSQL takes 100."""
_EXAMPLES_MAX = 5

_Groups = dict[str, tuple[object, ...]]
"""Digits of the key's hash → number of rows, checksum, and for a confirmation also versions and a key."""


class Comparison(msgspec.Struct):
    """The result for one table.  differences: some examples; empty if the table is equal.  busy_rows: not compared."""

    rows: int = 0
    busy_rows: int = 0
    differences: list[str] = []


def checksum(text: str) -> str:
    """Return SQL for a number of about 58 bits from a text.  Unlike a cast of hexadecimal digits, it runs within dsdb's engine."""
    return f"translate(left(md5({text}), 18), 'abcdef', '012345')::bigint"


def _joined(items: Sequence[str]) -> str:
    if len(items) > _ARGUMENTS_MAX:
        return _joined([_joined(items[at : at + _ARGUMENTS_MAX]) for at in range(0, len(items), _ARGUMENTS_MAX)])
    return f"concat({', '.join(items) or repr('')})"


def _bytes_of(columns: Sequence[str], *, is_utf8: bool) -> str:
    """Return SQL for UTF-8 that tells all rows apart whose values print differently.  is_utf8: the database has this encoding."""
    length, whole = ("length({}::text)", "{}") if is_utf8 else ("length(convert_to({}::text, 'UTF8'), 'UTF8')", "convert_to({}, 'UTF8')")
    return whole.format(_joined([f"coalesce({length.format(one)} || ':' || ({one}::text COLLATE \"C\"), '-')" for one in columns]))


class TableComparison:
    """Compares one table."""

    def __init__(self, table: str, columns: Columns, *, leader: Server, follower: Server, catch_up: Callable[[], object]) -> None:
        """catch_up: waits until the follower has all that the leader has committed."""
        self._table, self._leader, self._follower, self._catch_up = table, leader, follower, catch_up
        # A server sends XML without a needless declaration and its line break, but its cast to text has them.
        self._every = [f"ltrim(xmlconcat({name})::text, chr(10))" if name in columns.xml else name for name in columns.every]
        self._key = columns.key or self._every
        self._result = Comparison()

    def run(self) -> Comparison:
        """Compare the table.  It stops at the first portion of rows with a difference.  Raises MigrationError."""
        self._narrow([], _FIRST_DIGITS)
        return self._result

    def _query(self, server: Server, prefixes: Sequence[str], digits: int, more: str = "") -> str:
        is_utf8 = server.is_dsdb or server.connection().info.parameter_status("server_encoding") == "UTF8"
        key_hash, row_hash = f"md5({_bytes_of(self._key, is_utf8=is_utf8)})", checksum(_bytes_of(self._every, is_utf8=is_utf8))
        chosen = f" WHERE left({key_hash}, {len(prefixes[0])}) = ANY ('{{{','.join(prefixes)}}}'::text[])" if prefixes else ""
        return f"SELECT left({key_hash}, {digits}), count(*), sum({row_hash}){more} FROM ONLY {self._table}{chosen} GROUP BY 1"

    def _narrow(self, prefixes: Sequence[str], digits: int) -> None:
        """Compare the rows whose hashes have one of some prefixes, in groups by so many digits.  No prefixes: all rows."""
        suspects = self._differing(prefixes, digits)
        if digits == _ALL_DIGITS:
            if suspects:
                self._confirm(sorted(suspects))
            return
        ordered, portion_max = sorted(suspects), max(GROUPS_MAX // 16, 1)
        for at in range(0, len(ordered), portion_max):
            portion, finer = ordered[at : at + portion_max], digits + 1
            while len(portion) * 16 ** (finer + 1 - digits) <= GROUPS_MAX:
                finer += 1
            has_few_rows = sum(suspects[prefix] for prefix in portion) <= GROUPS_MAX // 2
            self._narrow(portion, _ALL_DIGITS if has_few_rows else min(finer, _ALL_DIGITS))
            if self._result.differences:
                return

    def _differing(self, prefixes: Sequence[str], digits: int) -> dict[str, int]:
        """Read both servers at the same time, and return the groups that differ, with their numbers of rows."""
        query = self._query(self._leader, prefixes, digits)
        pool = ThreadPoolExecutor(1)
        try:
            reading = pool.submit(self._follower.rows, self._query(self._follower, prefixes, digits))
            here = {prefix: (count, total) for prefix, count, total in self._leader.rows(query)}
            there = {prefix: (count, total) for prefix, count, total in reading.result()}
        except BaseException:
            self._follower.cancel()
            raise
        finally:
            pool.shutdown()
        if not prefixes:
            self._result.rows = sum(count for count, _ in here.values())
        differing = [prefix for prefix in here.keys() | there.keys() if here.get(prefix) != there.get(prefix)]
        return {prefix: max(groups.get(prefix, (0, 0))[0] for groups in (here, there)) for prefix in differing}

    def _confirm(self, hashes: Sequence[str]) -> None:
        key = _joined([part for column in self._key for part in ("', '", f'({column}::text COLLATE "C")')][1:])
        more = f", sum(xmin::text::bigint), min(left({key}, 100))"
        readings: list[tuple[_Groups, _Groups]] = []
        while hashes and len(readings) < 2:
            here = {row[0]: row[1:] for row in self._leader.rows(self._query(self._leader, hashes, _ALL_DIGITS, more))}
            self._catch_up()
            there = {row[0]: row[1:] for row in self._follower.rows(self._query(self._follower, hashes, _ALL_DIGITS, more))}
            hashes = [one for one in hashes if here.get(one, ())[:2] != there.get(one, ())[:2]]
            readings.append((here, there))
        for one in hashes:
            first, second = ((here.get(one), there.get(one)) for here, there in readings)
            if first != second:
                self._result.busy_rows += 1
            elif len(self._result.differences) < _EXAMPLES_MAX:
                self._result.differences.append(self._described(*second))

    def _described(self, here: tuple[object, ...] | None, there: tuple[object, ...] | None) -> str:
        row = f"({', '.join(self._key)}) = ({(here or there or ('',))[-1]})"
        if here is None or there is None:
            return f"{row} is missing in {(self._leader if here is None else self._follower).name}"
        return f"{row} has other values" if here[0] == there[0] else f"{row} occurs {here[0]} and {there[0]} times"
