"""Made-up tables, ranges and samples of a load, for tests of groups and plans."""

import itertools
import random
from collections.abc import Callable, Mapping, Sequence

from msgspec.structs import replace

from bench.scale_out.generated import Application, Entry, Table
from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.groups.key_shapes import KeyShapes
from dsdb.coordinator.load.cost_model import workload_of
from dsdb.coordinator.load.layout import Layout, current_layout
from dsdb.coordinator.load.routed import as_routed
from dsdb.coordinator.load.spreading import Spread, SpreadInput, plan_spread, present_sites
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.view import ClusterView, RangeView, Site, StoreView, site_of
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import (
    ColumnDescriptor,
    DatabaseDescriptor,
    IndexColumn,
    IndexDescriptor,
    SchemaDescriptor,
    TableDescriptor,
)
from dsdb.sql.table.table_rows import rows_of, value_encoder
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.keys import KEY_MAX, SYSTEM_END, index_prefix
from dsdb.store.load.range_settings import SplitLimits
from dsdb.txn.sampling import Access


def finished[T](steps: Steps[T]) -> T:
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value


def table(table_id: int, *names: str, schema_id: int = 0) -> TableDescriptor:
    columns = tuple(ColumnDescriptor(column_id=at, name=name, type=BIGINT, nullable=False) for at, name in enumerate(names, 1))
    primary = IndexDescriptor(index_id=1, name=f"key{table_id}", columns=tuple(IndexColumn(column.column_id) for column in columns))
    ids = {"table_id": table_id, "database_id": 1, "schema_id": schema_id, "next_column_id": 9, "next_index_id": 2}
    return TableDescriptor(name=f"t{table_id}", version=1, columns=columns, primary=primary, **ids)


def key(of: TableDescriptor, *values: int) -> bytes:
    return rows_of(of).key_codec.encode_prefix(values, rows_of(of).prefix)


WAREHOUSE, DISTRICT, ITEM, STOCK = TABLES = table(1, "w_id"), table(2, "d_w_id", "d_id"), table(3, "i_id"), table(4, "s_w_id", "s_i_id")


def use(chance: random.Random, *keys: bytes) -> list[Access]:
    """Read keys one after the other, and sometimes write them."""
    return [Access((one,), 1) for one in keys] + [Access(keys, len(keys), is_write=True)] * (chance.random() < 0.2)


def order(chance: random.Random) -> list[Access]:
    tenant = chance.randrange(600)
    return use(chance, key(WAREHOUSE, tenant), key(DISTRICT, tenant, chance.randrange(10)), key(STOCK, tenant, chance.randrange(1000)))


def described(table_id: int, source: Table) -> TableDescriptor:
    ids = {name: IndexColumn(at) for at, name in enumerate(source.columns, 1)}
    primary, *others = [
        IndexDescriptor(index_id=at, name=name, columns=tuple(map(ids.get, columns)), unique=columns[-1] != "at")
        for at, (name, columns) in enumerate(source.indexes.items(), 1)
    ]
    return replace(table(table_id, *ids), primary=primary, indexes=tuple(others), next_index_id=9)


class GeneratedLoad:
    """The tables and transactions of a generated application."""

    def __init__(self, seed: int) -> None:
        self.application, self.chance = Application(seed), random.Random(seed)
        self.tables = [described(table_id, source) for table_id, source in enumerate(self.application.tables, 100)]
        self.prefixes = {
            index.name: index_prefix(1, each.table_id, index.index_id) for each in self.tables for index in (each.primary, *each.indexes)
        }

    def draw(self, _: object = None) -> list[Access]:
        def access(entries: list[Entry], *, is_write: bool) -> list[Access]:
            keys = tuple(self.prefixes[index] + b"".join(map(value_encoder(BIGINT), values)) for index, values in entries)
            return [Access(keys, len(keys), is_write)] if keys else []

        steps = self.application.draw(self.chance)
        reads = [found for step in steps for found in access(step.read, is_write=False)]
        return reads + access([entry for step in steps for entry in step.written], is_write=True)


class World:
    """Stores, and ranges that store 1 leads."""

    def __init__(self, nodes: int = 3, bounds: Sequence[bytes] = (), tables: Sequence[TableDescriptor] = TABLES, size: int = 0) -> None:
        self.view, self.limits, self.chance = ClusterView(), SplitLimits({}), random.Random(1)
        self._tables = tables
        for number in range(1, nodes + 1):
            self.view.put_store(StoreView(store_id=StoreId(number), node_id=NodeId(number)))
        replicas = tuple(ReplicaDescriptor(ReplicaId(number), NodeId(number), StoreId(number)) for number in (1, 2, 3))
        for number, (start, end) in enumerate(itertools.pairwise([SYSTEM_END, *sorted(bounds), KEY_MAX]), 2):
            desc = RangeDescriptor(RangeId(number), start, end, 1, replicas, ReplicaId(4))
            self.view.put_range(RangeView(desc=desc, leaseholder=StoreId(1), size_bytes=size))
        schemas = [SchemaDescriptor(schema_id=one, database_id=1, name=f"s{one}") for one in {each.schema_id for each in tables} - {0}]
        catalog = Catalog(1, [DatabaseDescriptor(database_id=1, name="d")], tables, [], schemas=schemas)
        self.layout: Layout = finished(current_layout(self.view, KeyShapes(catalog)))

    @classmethod
    def with_sites(cls, nodes: int, sites: Mapping[bytes, Site], tables: Sequence[TableDescriptor]) -> "World":
        """sites: by the first key of each range."""
        world = cls(nodes, [start for start in sites if start > SYSTEM_END], tables)
        for found in world.layout.ranges:
            if site := sites.get(found.desc.start_key):
                desc = replace(found.desc, replicas=tuple(ReplicaDescriptor(at, one, one) for at, one in enumerate(site.voters, 1)))
                world.view.put_range(replace(found, desc=desc, leaseholder=site.leaseholder))
        world.layout = finished(current_layout(world.view, world.layout.shapes))
        return world

    def site_at(self, start: bytes) -> Site:
        return site_of(self.layout.ranges[self.layout.span_of(start)])

    def sites_after(self, plan: Spread) -> dict[bytes, Site]:
        """Return the site of each range, by its first key, once a plan is carried out."""
        sites = {start: self.site_at(start) for start in (*self.layout.starts, *plan.keys)}
        after = World.with_sites(len(self.view.stores), sites, self._tables).layout
        targets = {after.group_of(start): site for start, site in plan.sites.items()}
        return {start: targets.get(group) or site_of(after.head(group)) for start, group in zip(after.starts, after.group_at)}

    def lead(self, *stores: int) -> None:
        """Give the leases of the first ranges to some stores."""
        for found, store_id in zip(list(self.view.ranges.values()), stores):
            self.view.put_range(replace(found, leaseholder=StoreId(store_id)))
        self.layout = finished(current_layout(self.view, self.layout.shapes))

    def plan(
        self,
        draw: Callable[[random.Random], list[Access]],
        *,
        gateways: int = 0,
        error: float = 1.0,
        retries: float = 0.0,
        is_routed: bool = False,
        margin: float = 0.05,
        cores: float = 0.0,
    ) -> Spread | None:
        """Plan with loads as the model has them.  error: a factor for that of store 1; cores: all stores share so many."""
        stores, count = list(self.view.stores), 150 * len(self.view.stores)
        txns = [SampledTxn(stores[at % (gateways or len(stores))], 1.0, 2 * at > count, draw(self.chance)) for at in range(count)]
        txns = [replace(txn, is_retry=at < retries * count, timestamps=int(txn.accesses[-1].is_write)) for at, txn in enumerate(txns)]
        txns = finished(as_routed(txns, self.layout, self.layout.group_at if is_routed else ()))
        workload = finished(workload_of(txns, self.layout))
        costs = finished(workload.costs(present_sites(workload, self.layout), StoreId(1)))
        costs[StoreId(1)] *= error
        loads = {store_id: costs[store_id] * len(stores) / sum(costs.values()) for store_id in stores}
        context = PlanContext(self.view, (), Settings())
        given = SpreadInput(
            context=context, layout=self.layout, limits=self.limits, txns=txns, loads=loads, oracle=StoreId(1), margin=margin
        )
        plan = finished(plan_spread(replace(given, cores={tuple(stores): cores} if cores else {})))
        self.refusal = plan.refusal
        return None if plan.refusal else plan
