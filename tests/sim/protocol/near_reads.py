"""Scans at the replicas of one host, whether or not they are leaseholders (rule 34).  Queries do the same, but return Arrow columns."""

from dsdb.flow.local_scan import ReadIndexSource
from dsdb.kv.errors import DiskTrouble, KvError
from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.keys import Span, key_after
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import Timestamp
from dsdb.txn import KvTransaction
from dsdb.txn.reads import expanded
from tests.sim.protocol.protocol_node import SimNode

Rows = dict[bytes, bytes]


async def scan_near(txn: KvTransaction, node: SimNode, span: Span) -> Rows:
    """Return the same rows as `txn.scan`, read from the replicas of `node`.  Raises PortError."""
    ts = await txn.begin_read([span])
    txn.note_read(span)
    overlay = txn.overlay([span])
    source = ReadIndexSource(node.store, node.router, StoreId(node.node_id))
    rows: Rows = {}
    try:
        for entry, piece in await node.router.split_spans([span]):
            await _read(source, txn, entry.desc.range_id, piece, ts, rows)
    except KvError as error:
        if isinstance(error.detail, DiskTrouble):
            # This replica cannot be read, so scan at the leaseholder.
            return dict(await txn.scan(span))
        raise txn.port_error(error) from error
    rows = dict(overlay.merged(sorted(rows.items())))
    # Buffered rows may refer to large values, which a leaf stage expands too.
    own = [key for key in overlay.keys if key in rows]
    return rows | dict(zip(own, await expanded(txn, own, [rows[key] for key in own], None)))


async def _read(source: ReadIndexSource, txn: KvTransaction, range_id: RangeId, rest: Span, ts: Timestamp, rows: Rows) -> None:
    while not rest.is_empty:
        met: list[tuple[bytes, Intent]] = []
        with await source.scan_snapshot(range_id, rest, ts, txn.owner) as snapshot:
            try:
                for keys, values in snapshot.chunks():
                    rows.update(zip(keys, values))
                    rest = Span(key_after(keys[-1]), rest.end)
            except IntentsFoundError as error:
                met = error.intents
        if not met:
            return
        await source.clear_intents(range_id, met, ts)
