"""EXPLAIN (PARTITIONS) divides a query's result into parts of one snapshot, which any session can get by READ PARTITION.

    bounds of the ranges, and if they are too few a sample of keys ─▶ intervals of the primary key ─▶ a token and a node for each

Invariants:
- No node keeps anything for a partition.
- The bounds have only keys that the user may read.  Under a policy they come from a query, not from ranges or statistics.
"""

import bisect
import itertools
import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TypeAlias

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.bound_statement import Explain
from dsdb.sql.bind.statements.result_partitions import KeyedScan, column_checksums, keyed_scan, shared_tables, varies_between_reads
from dsdb.sql.errors import ActiveTransactionError, FeatureNotSupportedError, SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.session.explain_options import PARTITIONS_MAX
from dsdb.sql.parse.session.result_partitions import SHARED_SETTINGS, PartitionToken, parse_token
from dsdb.sql.plan.access.spans import key_access
from dsdb.sql.resources.worker_thread import run_in_thread
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.commands.exported_snapshots import export_snapshot
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.statements.explain import plan_columns
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import key_codec
from dsdb.storage.encoding.row_arrow import field_name
from dsdb.storage.errors import KeyFormatError, ValueRangeError
from dsdb.storage.keys import Span

SAMPLE_ROWS = 8_192
KEYS_PER_PARTITION = 128
"""With so many sampled keys, the sizes of partitions differ by about a tenth."""
KEYS_PER_PARTITION_MIN = 8
"""If the statistics have fewer, a query draws the sample."""

_Keys: TypeAlias = dict[bytes, tuple[str, ...]]
"""The texts of keys, by bytes that have their order."""


class PartitionsPlan:
    """EXPLAIN (PARTITIONS).  Of a READ PARTITION, it returns that partition with its present node."""

    is_reading = True
    is_writing = False

    def __init__(self, explain: Explain, binder: StatementBinder) -> None:
        query = explain.statement
        if not isinstance(query, WholeQuery):
            raise FeatureNotSupportedError("only a query has partitions")
        self._options, self._table_ids = explain.options, shared_tables(query, binder)
        self._token = None if explain.partition is None else parse_token(explain.partition)
        self._query, self._columns = QueryPlan(query), column_checksums(query)
        is_foreign = self._token is not None and self._token.table_ids != self._table_ids
        self._varies = varies_between_reads(query, binder)
        scan = None if is_foreign or self._varies else keyed_scan(query, allows_limit=self._token is not None)
        self._scan = scan if scan is not None and scan.is_allowed(binder.context.access) else None
        self._sample = None if self._scan is None or self._token is not None else QueryPlan(self._scan.bind_sample(SAMPLE_ROWS, binder))

    async def run(self, execution: Execution) -> Result:
        """Return a row for each partition.  Raises SqlErrors, PortError."""
        session, cluster, given = execution.session, execution.services.cluster, execution.parameters
        if (transaction := session.transaction) is not None and self._table_ids and not session.reads_past:
            if transaction.has_written or transaction.draft is not None:
                raise ActiveTransactionError("partitions would lack the changes of this transaction", hint="Commit first.")
            await export_snapshot(execution)
        await self._query.fetch_values(execution)
        parameters = execution.parameters
        ts, scan = await execution.txn.read_timestamp(), self._scan
        now = None if self._varies else session.now
        if self._token is not None or scan is None:
            tokens = [self._token or PartitionToken(ts, self._table_ids, now=now, columns=self._columns)]
        else:
            bounds = await self._bounds(scan, execution, given)
            intervals = itertools.pairwise([(), *bounds, ()])
            tokens = [PartitionToken(ts, self._table_ids, True, start, end, now, self._columns) for start, end in intervals]
        rows: list[Row] = []
        settings = _settings(execution)
        for token in tokens:
            spans = [] if scan is None else _spans(scan, scan.between(token.start, token.end), parameters)
            node = (await cluster.leaseholder(spans))[:3] if spans else (None, None, None)
            rows.append((token.text(), cluster.system_id, *node, settings))
        return Result("EXPLAIN", columns=plan_columns(self._options, session), rows=rows, row_count=len(rows))

    async def _bounds(self, scan: KeyedScan, execution: Execution, given: Sequence[Datum]) -> list[tuple[str, ...]]:
        """Return the keys between the partitions, in order.  given: the parameters without the query's computed values."""
        if self._options.partitions == 1 or not (spans := _spans(scan, (), execution.parameters)):
            return []
        ranges = await execution.services.cluster.ranges(Span(spans[0].start, spans[-1].end))
        starts = [each.start_key for each in ranges if _overlaps(spans, each.start_key, each.end_key)]
        count = self._options.partitions or min(len(starts), PARTITIONS_MAX)
        table = scan.source.table
        sees_all = execution.access.may_read(table, [each.column_id for each in scan.columns])
        splits = await run_in_thread(_split_keys, scan, starts[1:]) if sees_all else {}
        if len(splits) + 1 >= count:
            return [splits[key] for key in _spaced([b"", *sorted(splits)], count)[1:]]
        assert self._sample is not None, "a scan without a token has one"
        sample = _of_statistics(scan, self._sample, spans, count, execution) if sees_all else []
        if len(sample) < count * KEYS_PER_PARTITION_MIN:
            if self._sample.query.computed:
                execution.parameters = given  # it has a policy with values of its own, and none of the query's filters
            found = (await self._sample.table(execution)).slice(0, count * KEYS_PER_PARTITION)
            sample = [row for batch in found.to_batches() for row in rows_of_batch(batch, self._sample.columns)]
        keys = await run_in_thread(_keys, scan, sample) | splits
        return [keys[key] for key in _quantiles(sorted(keys), sorted(splits), count)]


def _settings(execution: Execution) -> str:
    """Return the settings that a session has changed, and those that give a query its meaning, as JSON."""
    settings, defaults = execution.session.settings, execution.session.defaults
    changed = [name for name, value in settings.items() if value != defaults.get(name) and name != "is_superuser"]
    return json.dumps({name: settings[name] for name in (*changed, *SHARED_SETTINGS, "role", "dialect") if name in settings})


def _spans(scan: KeyedScan, conditions: Sequence[Scalar], parameters: Sequence[Datum]) -> list[Span]:
    """Return the ascending spans that a scan reads under further conditions."""
    source, spans = scan.source, list[Span]()
    for leaf in scan.leaves:
        names = list(source.positions)
        positions = source.positions if source.tree is None else {names[place]: at for at, place in enumerate(source.tree.places(leaf))}
        spans += key_access(leaf, [*source.filters, *conditions], positions).spans(parameters)
    return sorted(spans)


def _overlaps(spans: Sequence[Span], start: bytes, end: bytes) -> bool:
    at = bisect.bisect_right(spans, start, key=lambda span: span.end)
    return at < len(spans) and spans[at].start < end


def _split_keys(scan: KeyedScan, starts: Sequence[bytes]) -> _Keys:
    """Decode the first keys of ranges, which may lack their last columns."""
    rows = rows_of(scan.leaves[0])
    if scan.source.tree is not None or rows.buckets is not None or rows.hides_values:
        return {}

    def decoded(key: bytes) -> Row:
        for count in range(len(scan.key), 0, -1):
            with suppress(KeyFormatError, IndexError, ValueError):
                return key_codec(scan.codec.columns[:count]).decode_from(key, rows.columns_offset)[0]
        return ()

    return _keys(scan, map(decoded, starts))


def _of_statistics(scan: KeyedScan, sample: QueryPlan, spans: Sequence[Span], count: int, execution: Execution) -> list[Row]:
    """Return keys within some spans from the sample in the table's statistics."""
    table, names = scan.source.table, [field_name(each.column_id) for each in scan.columns]
    statistics = execution.services.statistics.of(table) if scan.source.tree is None else None
    if statistics is None or statistics.sample_rows is None or not statistics.sample_columns.keys() >= set(names):
        return []
    picked = statistics.sample_rows.select(names).take(_spaced(range(len(statistics.sample_rows)), count * KEYS_PER_PARTITION))
    found = []
    for row in [row for batch in picked.to_batches() for row in rows_of_batch(batch, sample.columns)]:
        # The sample cuts long values, which may then be invalid.
        with suppress(SqlError, ValueError):
            if _overlaps(spans, key := rows_of(table).key_of(row), key + b"\0"):
                found.append(row)
    return found


def _keys(scan: KeyedScan, rows: Iterable[Row]) -> _Keys:
    """Order keys by the values that a reader will parse from their texts.  Leave out those that it could not parse."""
    keys: _Keys = {}
    for row in rows:
        with suppress(SqlError, ValueRangeError, ValueError):
            if row and None not in row:
                texts = tuple([format_text(value, each.type) for value, each in zip(row, scan.key)])
                keys[scan.codec.encode_prefix(scan.values(texts))] = texts
    return keys


def _spaced[T](items: Sequence[T], count: int) -> list[T]:
    """Return the first item of each of so many equal parts."""
    return list(items) if len(items) <= count else [items[at * len(items) // count] for at in range(count)]


def _quantiles(keys: Sequence[bytes], splits: Sequence[bytes], count: int) -> list[bytes]:
    """Return bounds for up to so many parts of sorted keys.  They include the splits, so that each part lies in one range."""
    edges = [0, *[bisect.bisect_left(keys, key) for key in splits], len(keys)]
    groups = [keys[start:end] for start, end in itertools.pairwise(edges)]
    shares = [1] * len(groups)
    for _ in range(count - len(groups)):
        shares[max(range(len(groups)), key=lambda at: len(groups[at]) / shares[at])] += 1
    return sorted([*splits, *[key for group, share in zip(groups, shares) for key in _spaced(group, share)[1:]]])
