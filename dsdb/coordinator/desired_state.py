"""Reads and writes the desired states of nodes and the settings of ranges, which are rows of the system range.

    03 "node" node id       ─▶ NodeState       no row: active
    03 "ranges" object id   ─▶ StoredSettings  split limits and placement; no row: defaults; CLUSTER_TABLE: the cluster's defaults

The row of a database, schema or table is removed with it.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence

import msgspec

from dsdb.coordinator.placement import Placements
from dsdb.coordinator.view import NodeState
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.kv.requests import ScanReply, ScanRequest
from dsdb.large_imports import deferrable_imports
from dsdb.ranges import Router
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ports.placement_constraints import PlacedKind, PlacedObject, Rules, public_schema_id
from dsdb.storage.keys import KEY_MIN, decode_id, prefix_span, system_key
from dsdb.store.load.range_settings import CLUSTER_TABLE, StoredSettings
from dsdb.txn import TransactionFactory

with deferrable_imports():
    from dsdb.sql.catalog.placed_objects import parents_of


_ROWS = 1000
_ENCODE = msgspec.msgpack.Encoder().encode
_NODE_STATES = msgspec.msgpack.Decoder(NodeState)
_RANGE_SETTINGS = msgspec.msgpack.Decoder(StoredSettings)


async def read_node_states(router: Router) -> dict[NodeId, NodeState]:
    """Read the desired states of nodes.  Raises KvError."""
    return {NodeId(number): state for number, state in (await _read(router, "node", _NODE_STATES)).items()}


async def read_leaving_nodes(router: Router) -> set[NodeId]:
    """Read which nodes are or are being decommissioned.  Raises KvError."""
    states = await read_node_states(router)
    return {node_id for node_id, state in states.items() if state in (NodeState.DECOMMISSIONING, NodeState.DECOMMISSIONED)}


async def read_range_settings(router: Router) -> dict[int, StoredSettings]:
    """Read the settings of ranges by the ids of their objects.  Raises KvError."""
    return await _read(router, "ranges", _RANGE_SETTINGS)


class PlacementReader:
    """Resolves stored settings to placements, and keeps the result until they or the catalogue change."""

    def __init__(self, transactions: TransactionFactory) -> None:
        self._transactions = transactions
        self._stored: Mapping[int, StoredSettings] = {}
        self._catalog: Catalog | None = None
        """None while no table can inherit from a schema or from another table."""
        self._placements = Placements({})

    async def resolve(self, stored: Mapping[int, StoredSettings], known: Catalog | None = None) -> Placements:
        """Return the placements.  known: any version of the catalogue, which saves reading all of it.  Raises PortError, SqlError."""
        databases = {each.database_id for each in stored.values() if each.kind in (PlacedKind.SCHEMA, PlacedKind.PARTITIONED_TABLE)}
        # The node's own version may be old.  A table that it lacks would lose its constraints, and its replicas would move.
        catalog = await load_catalog(self._transactions.begin(), self._catalog or known) if databases else None
        if stored != self._stored or catalog is not self._catalog:
            parents = {} if catalog is None else await _parents_of_tables(catalog, sorted(databases))
            self._stored, self._catalog, self._placements = stored, catalog, Placements(stored, parents)
        return self._placements


async def _parents_of_tables(catalog: Catalog, database_ids: Sequence[int]) -> dict[int, tuple[int, ...]]:
    parents = {}
    for database_id in database_ids:
        for count, table in enumerate(catalog.unordered_relations(database_id), 1):
            if isinstance(table, TableDescriptor) and not table.is_view and table.partition_key is None:
                parents[table.table_id] = parents_of(catalog, table)
            if count % _ROWS == 0:
                await turn(is_urgent=True)
    return parents


async def _read[T](router: Router, tag: str, decoder: "msgspec.msgpack.Decoder[T]") -> dict[int, T]:
    prefix = system_key(tag)
    found: dict[int, T] = {}
    rest = prefix_span(prefix)
    while True:
        span = rest
        reply = await router.send(KEY_MIN, lambda _, span=span: ScanRequest(SYSTEM_RANGE, span, None, _ROWS, 1 << 20))  # type: ignore[misc]
        assert isinstance(reply, ScanReply), reply
        for key, value in zip(reply.keys, reply.values):
            found[decode_id(key, len(prefix))[0]] = decoder.decode(value)
        if reply.resume is None:
            return found
        rest = reply.resume


async def write_node_state(transactions: TransactionFactory, node_id: NodeId, state: NodeState) -> None:
    """Write the desired state of a node.  Raises PortError, SqlError."""
    txn = transactions.begin()
    txn.put(system_key("node", node_id), _ENCODE(state))
    await txn.commit()


async def finish_decommission(transactions: TransactionFactory, node_id: NodeId, wait_unneeded: Callable[[], Awaitable[None]]) -> bool:
    """Change a node from decommissioning to decommissioned, once `wait_unneeded` has returned.  Return False if it has another state.

    The wait is part of the transaction.  So the commit fails if the node was active in between, when it may have got replicas.
    Raises PortError, SqlError.
    """
    txn = transactions.begin()
    key = system_key("node", node_id)
    (stored,) = await txn.get([key])
    if stored is None or _NODE_STATES.decode(stored) is not NodeState.DECOMMISSIONING:
        return False
    await wait_unneeded()
    txn.put(key, _ENCODE(NodeState.DECOMMISSIONED))
    await txn.commit()
    return True


async def change_range_settings(transactions: TransactionFactory, placed: PlacedObject, changes: Rules) -> bool:
    """Change some settings of an object's ranges.  Return False, and write nothing, if it does not exist any more.  Raises PortError."""
    txn = transactions.begin()
    key = system_key("ranges", placed.object_id)
    is_public = placed.object_id == public_schema_id(placed.database_id)
    descriptor_key = system_key("database", placed.database_id) if is_public else system_key(placed.kind.word.lower(), placed.object_id)
    descriptor, stored = await txn.get([descriptor_key, key])
    if descriptor is None and placed.object_id != CLUSTER_TABLE:
        return False
    before = StoredSettings(database_id=placed.database_id, kind=placed.kind) if stored is None else _RANGE_SETTINGS.decode(stored)
    after = msgspec.structs.replace(before, **changes)
    if not after.rules:
        txn.delete(key)
    else:
        txn.put(key, _ENCODE(after))
    await txn.commit()
    return True
