"""Finds values that dsdb would not take: the extremes of each table, which the check tries to store, and rows that violate a CHECK."""

from collections.abc import Iterator, Sequence

import msgspec

from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.relations import Relation
from dsdb.cli.migrate.servers import Server, ServerError
from dsdb.sql.text.names import quoted_name

_RANGE = ("min({0})", "max({0})")
_TIME_OF_INTERVAL = "({0} - date_trunc('day', {0})) FILTER (WHERE isfinite({0}))"
_EXTREMES = {
    "numeric": (*_RANGE, "'0.' || repeat('1', max(scale({0})))"),
    "interval": (*_RANGE, f"min{_TIME_OF_INTERVAL}", f"max{_TIME_OF_INTERVAL}"),
    "date": _RANGE,
    "timestamp": _RANGE,
    "timestamptz": _RANGE,
}
"""Types whose range is smaller in dsdb, or may be, with the aggregates that find the values to try."""
_WITH_LENGTH = ("text", "varchar", "bpchar", "bytea")
"""PostgreSQL knows the length of these without reading the value."""
_COLUMNS = """
    WITH RECURSIVE typed AS (
        SELECT attname, atttypid AS type, atttypmod AS modifier, false AS is_domain FROM pg_attribute
        WHERE attrelid = %s AND attnum > 0 AND NOT attisdropped AND attgenerated <> 'v'
        UNION ALL SELECT attname, typbasetype, typtypmod, true FROM typed JOIN pg_type t ON t.oid = type WHERE typtype = 'd')
    SELECT attname, typname, format_type(type, modifier), typlen < 0, is_domain FROM typed JOIN pg_type t ON t.oid = type
    WHERE typtype <> 'd' ORDER BY 1"""
_DOUBTFUL_CHECKS = """
    WITH RECURSIVE typed AS (
        SELECT attrelid, attname, atttypid AS type FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE typtype = 'd'
        UNION ALL SELECT attrelid, attname, typbasetype FROM typed JOIN pg_type t ON t.oid = type WHERE typtype = 'd')
    SELECT coalesce(attrelid, conrelid), attname, quote_ident(conname), convalidated, condition,
        CASE contypid WHEN 0 THEN 'TABLE ' || conrelid::regclass ELSE 'DOMAIN ' || contypid::regtype END
    FROM pg_constraint c LEFT JOIN typed ON type = contypid, pg_get_expr(conbin, conrelid) condition
    WHERE contype = 'c' AND (NOT convalidated OR condition ~* 'now\\(|current_|localtime|_timestamp\\(|\\mage\\('
        OR EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND refclassid = 'pg_proc'::regclass))
    ORDER BY 1, 3"""
"""The checks of tables and of their columns' domains that stored rows may violate: NOT VALID, or with the time or a user's function."""
_ADD_PUBLIC = "SELECT set_config('search_path', concat_ws(', ', nullif(current_setting('search_path'), ''), 'public'), true)"
"""dsdb's subscription finds names in `public`, also if the database's own path lacks it."""


class Sample(msgspec.Struct, frozen=True):
    """An extreme value of a column, as text."""

    column: str
    type: str
    text: str
    is_domain: bool = False
    """Whether the column has a domain over that type."""


class Extremes(msgspec.Struct, frozen=True):
    """The result of one scan.  row_bytes: about the size of the largest row."""

    table: str
    row_bytes: int
    samples: list[Sample]


class Violation(msgspec.Struct, frozen=True):
    """A CHECK that stored rows do not pass.  owner: its TABLE or DOMAIN; query: finds them; error: the condition fails for one."""

    table: str
    owner: str
    constraint: str
    is_validated: bool
    query: str
    error: str = ""


def find_violations(postgres: Server, tables: Sequence[Relation], rows_from: Server | None = None) -> Iterator[Violation]:
    """Scan tables of PostgreSQL for rows that it could not store again.  rows_from: scan the same tables of this server instead."""
    source = rows_from or postgres
    names = {table.oid: table.name for table in tables}
    for oid, column, constraint, is_validated, condition, owner in postgres.rows(_DOUBTFUL_CHECKS):
        if oid not in names:
            continue
        rows = f"ONLY {names[oid]}" if column is None else f"(SELECT {quoted_name(column)} AS value FROM ONLY {names[oid]}) AS rows"
        found = Violation(names[oid], owner, constraint, is_validated, f"SELECT * FROM {rows} WHERE NOT ({condition})")
        try:
            with source.transaction(is_trial=True):
                source.rows(f"SET TRANSACTION READ ONLY; SET LOCAL search_path TO DEFAULT; {_ADD_PUBLIC}")
                is_violated = source.value(f"SELECT EXISTS ({found.query})")
        except ServerError as error:
            if error.is_lost:
                raise
            found, is_violated = msgspec.structs.replace(found, error=error.reason), True
        if is_violated:
            yield found


def scan_extremes(source: Server, tables: Sequence[Relation]) -> Iterator[Extremes]:
    """Scan tables."""
    with progress("Checking values") as report:
        for done, table in enumerate(tables):
            report(done, len(tables), table.name)
            yield _scan(source, table)


def _scan(source: Server, table: Relation) -> Extremes:
    lengths: list[str] = []
    tried: list[tuple[str, str, bool, str]] = []
    for name, base, type_, has_length, is_domain in source.rows(_COLUMNS, [table.oid]):
        column = quoted_name(name)
        tried += [(column, type_, is_domain, aggregate.format(column)) for aggregate in _EXTREMES.get(base, ())]
        if has_length:
            lengths.append(f"coalesce(octet_length({column}{'' if base in _WITH_LENGTH else '::text'}), 0)::bigint")
    if not lengths and not tried:
        return Extremes(table.name, 0, [])
    aggregates = ", ".join(f"({aggregate})::text" for *_, aggregate in tried)
    [(row_bytes, texts)] = source.rows(f"SELECT max({' + '.join(lengths) or 0}), ARRAY[{aggregates}]::text[] FROM ONLY {table.name}")
    samples = [
        Sample(f"{table.name}.{column}", type_, text, is_domain)
        for (column, type_, is_domain, _), text in zip(tried, texts)
        if text is not None
    ]
    return Extremes(table.name, row_bytes or 0, samples)
