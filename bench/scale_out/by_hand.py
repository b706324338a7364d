"""A layout that needs no warm-up: each node leads an equal share of the tenants, random keys or tables.  This runs inside a node."""

import contextlib
import itertools
import uuid
from collections.abc import Sequence
from typing import Any
from unittest.mock import patch

import trio

from bench.scale_out.load import Bound
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest, Request, TransferLeaseRequest
from dsdb.node.parts import NodeParts
from dsdb.raft.messages import ReplicaId
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.table.table_rows import rows_of, value_encoder
from dsdb.sql.types.sql_type import BIGINT, TEXT, UUID
from dsdb.storage.keys import index_prefix, table_prefix

NO_SPLITS = "ALTER CLUSTER CONFIGURE RANGES (load_requests = 0, load_bytes = 0)"
PATIENCE_S = 60.0


def without_moves() -> Any:
    """Return a patch under which a coordinator in this process plans no moves."""
    return patch("dsdb.coordinator.coordinator.steps", lambda *_, **__: iter(()))


async def lay_out(parts: NodeParts, nodes: int, tenants: int, bounds: Sequence[Bound] = ()) -> list[bytes]:
    """Split the tables, move each range to its node and the next two, and return their first keys.  Raises trio.TooSlowError."""
    shares = shares_at(_tables(parts), bounds) or shares_of(parts, nodes, tenants)
    await parts.cluster.split(sorted(shares))
    for key, share in shares.items():
        await place(parts, key, [StoreId((share + step) % nodes + 1) for step in range(min(nodes, 3))])
    return sorted(shares)


async def place(parts: NodeParts, key: bytes, stores: list[StoreId]) -> None:
    """Move a range to some stores, and wait until the first one serves it.  Raises trio.TooSlowError."""
    with trio.fail_after(PATIENCE_S):
        await _move(parts, key, stores)
        while await _leaseholder(parts, key) != stores[0]:
            await _move(parts, key, stores)


async def _leaseholder(parts: NodeParts, key: bytes) -> StoreId | None:
    """Return the store that serves a key.  Another replica may have won the election that a transfer began."""
    await parts.transactions.begin().get([key])
    return (await parts.router.lookup(key)).leaseholder


def _tables(parts: NodeParts) -> list[TableDescriptor]:
    catalog = parts.leases.newest
    assert catalog is not None
    return sorted((table for each in catalog.databases() for table in catalog.tables(each.database_id)), key=lambda table: table.table_id)


def shares_at(tables: Sequence[TableDescriptor], bounds: Sequence[Bound]) -> dict[bytes, int]:
    """Return the key of each bound, with the number of its share."""
    indexes = [(table, index) for table in tables for index in (table.primary, *table.indexes)]
    prefixes = {index.name: index_prefix(table.database_id, table.table_id, index.index_id) for table, index in indexes}
    return {prefixes[name] + (b"" if value is None else value_encoder(BIGINT)(value)): share for name, value, share in bounds}


def shares_of(parts: NodeParts, nodes: int, tenants: int) -> dict[bytes, int]:
    """Return the first key of each range, with the number of its share."""
    tables = _tables(parts)
    if random_shares := _shares_of_random_keys(tables, nodes):
        return random_shares
    if not tenants:
        firsts = {share: tables[share * len(tables) // nodes] for share in range(nodes)}
        return {table_prefix(table.database_id, table.table_id): share for share, table in firsts.items()}
    shares = {}
    for number, table in enumerate(tables):
        # The first table may be that of the tenants themselves.
        if number and len(table.primary.columns) == 1:
            shares[table_prefix(table.database_id, table.table_id)] = number % nodes
            continue
        for index in (table.primary, *table.indexes):
            prefix = index_prefix(table.database_id, table.table_id, index.index_id)
            shares |= {rows_of(table).key_codec.encode_prefix([1 + share * tenants // nodes], prefix): share for share in range(nodes)}
    return shares


def _shares_of_random_keys(tables: list[TableDescriptor], nodes: int) -> dict[bytes, int]:
    """Cut each table whose key is a UUID into equal parts, and its indexes as if they began with hexadecimal text."""
    shares = {}
    for table, share in itertools.product(tables, range(nodes)):
        if table.columns[0].type == UUID:
            bound = uuid.UUID(int=(share << 128) // nodes)
            for index in (table.primary, *table.indexes):
                prefix = index_prefix(table.database_id, table.table_id, index.index_id)
                shares[prefix + (value_encoder(UUID)(bound.bytes) if index is table.primary else value_encoder(TEXT)(bound.hex))] = share
    return shares


async def _move(parts: NodeParts, key: bytes, stores: list[StoreId]) -> None:
    """Give a range replicas on some stores, and the lease to the first.  A store has the number of its node."""

    def add(desc: RangeDescriptor) -> Request | None:
        missing = [store for store in stores if desc.replica_on(store) is None]
        new = [ReplicaDescriptor(ReplicaId(desc.next_replica_id + at), NodeId(store), store) for at, store in enumerate(missing)]
        return ChangeReplicasRequest(desc.range_id, desc.generation, add=tuple(new)) if new else None

    def remove(desc: RangeDescriptor) -> Request | None:
        others = tuple(voter.store_id for voter in desc.voters if voter.store_id not in stores)
        return ChangeReplicasRequest(desc.range_id, desc.generation, remove=others) if others else None

    for step in (add, lambda desc: TransferLeaseRequest(desc.range_id, stores[0]), remove):
        while (request := step((await parts.router.lookup(key)).desc)) is not None:
            with contextlib.suppress(KvError):
                reply = await parts.router.send(key, lambda _, request=request: request)
                if isinstance(request, ChangeReplicasRequest):
                    parts.router.cache.update(reply.descriptor)
                break
            await trio.sleep(0.1)
            parts.router.cache.evict(await parts.router.lookup(key))
