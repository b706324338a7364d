"""Maps the source's tables to local ones, and decides which changes these need.

Invariants:
- Changes are dropped only if the table's first copy has them, or if they are older than the REFRESH PUBLICATION that left the table out.
- A table that the source has added, renamed or replaced since then is an error.  The run goes on by itself if it is a new partition.
- A value is dropped only if both servers generate its column, and the other columns still identify the row.
"""

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from dsdb.postgres_client.pgoutput import Change, Relation
from dsdb.sql.catalog.jobs.subscriptions import SubscribedTable
from dsdb.sql.errors import ObjectNotInStateError, ProtocolViolationError
from dsdb.sql.replication.apply import SentTable


class UnknownTableError(ObjectNotInStateError):
    """The source has changed a table that the subscription does not have under that name."""

    def __init__(self, relation: Relation) -> None:
        super().__init__(
            f'table "{relation.schema}.{relation.name}" is new in the publication, or has been renamed or replaced at the source',
            hint="Make the same change here, and run ALTER SUBSCRIPTION ... REFRESH PUBLICATION.",
        )
        self.relation = relation


class Relations:
    """The tables of one stream."""

    def __init__(self, tables: Iterable[SubscribedTable], refreshed_lsn: int) -> None:
        self._by_oid = {each.source_oid: each for each in tables}
        self._oids = {(each.schema, each.name): oid for oid, each in self._by_oid.items()}
        self._refreshed_lsn = refreshed_lsn
        self._described: dict[int, Relation] = {}
        self._sent: dict[int, SentTable] = {}
        """By the oid of a described table that has had changes."""
        self._kept: dict[int, list[int]] = {}
        """The numbers of the columns whose values are needed, for the described tables that send others too."""

    def describe(self, relation: Relation, computed: Collection[str] = ()) -> None:
        """Note how the next changes of a table come.  computed: the columns that both servers generate."""
        identity, columns = relation.identity, relation.columns
        needed = () if len(identity) == len(columns) else identity
        kept = [at for at, (name, *_) in enumerate(columns) if name not in computed or at in needed]
        self._kept.pop(relation.oid, None)
        if len(kept) < len(columns):
            self._kept[relation.oid] = kept
            numbers = tuple([number for number, at in enumerate(kept) if at in identity])
            relation = replace(relation, columns=tuple([columns[at] for at in kept]), identity=numbers)
        if self._described.get(relation.oid) != relation:
            self._described[relation.oid] = relation
            self._sent.pop(relation.oid, None)

    def narrowed(self, change: Change) -> Change:
        """Return a change without the values that the table here computes itself."""
        if (kept := self._kept.get(change.oid)) is None:
            return change
        old, new = [row and [row[at] for at in kept if at < len(row)] for row in (change.old, change.new)]
        return Change(change.oid, old, new)

    def table(self, oid: int, lsn: int) -> SubscribedTable | None:
        """Return the table for a change that commits at a position; None if it is not needed.  Raises SqlErrors."""
        relation, table = self._described.get(oid), self._by_oid.get(oid)
        if relation is None:
            raise ProtocolViolationError(f"the publisher sent a change of table {oid} without describing it")
        if table is None or table.name != relation.name or table.schema != relation.schema:
            if lsn >= self._refreshed_lsn:
                raise UnknownTableError(relation)
            table = table or self._by_oid.get(self._oids.get((relation.schema, relation.name), -1))
        return table if table is not None and lsn >= table.lsn else None

    def sent(self, oid: int, table: SubscribedTable) -> tuple[SentTable, SubscribedTable | None]:
        """Return how the rows of a table come, and its row if that must be stored with the change, because it has other columns."""
        if oid in self._sent:
            return self._sent[oid], None
        relation = self._described[oid]
        sent = self._sent[oid] = SentTable(table.table_id, relation.columns, relation.identity, table.columns)
        if relation.columns == table.columns:
            return sent, None
        changed = self._by_oid[table.source_oid] = replace(table, columns=relation.columns)
        return sent, changed
