"""Encodes sorted changes as transactions of pgoutput.

    Begin ▸ Origin ▸ Truncate ▸ all deletes ▸ for each table: its updates (`in_safe_order`), then its inserts ▸ Commit
                     └─ once for each part, if schema changes have cut the transaction ─────────────────────┘

A transaction that has committed at timestamp T has the position T, and ends at T + 1.  Its Begin and each change have a position below T
(`positions`).  Origin, Type and Relation repeat that of the Begin or row before them, because Debezium accepts only positions of these.

Invariants:
- A transaction without a published change is left out.
- The latest Relation message of a table fits each of its rows.
- Memory is bounded, however large a transaction is.
"""

from collections import deque
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import NamedTuple, TypeAlias

from dsdb.protocol.postgres.replication_messages import begin_message, commit_message, origin_message, truncate_message
from dsdb.publishing.positions import positions_below
from dsdb.publishing.relations import Header, Relation
from dsdb.publishing.sorted_changes import CHANGE_BYTES, PART_RANKS, Change, Kind, SortedChanges
from dsdb.sql.catalog.jobs.subscriptions import origin_of
from dsdb.sql.ports.transaction_ids import id_at
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import IndexEntries
from dsdb.storage.timestamp import COUNTER_BITS, SPACING

Messages: TypeAlias = list[tuple[int, bytes]]
"""Messages of pgoutput, each with its position."""

PIECE_BYTES = 64 << 10
PIECE_CHANGES = 256
"""Messages, or changes, after which the encoder pauses."""
ORDERED_BYTES_MAX = 2 << 20
"""Memory for the updates of unique columns in one table and transaction.  Beyond it, each is sent as a delete and an insert."""
_FIRST_ID, _IDS = 3, 2**32 - 3
"""PostgreSQL's transaction ids have 32 bits, and the first three are special."""

Step: TypeAlias = tuple[Row | None, Row | None]
"""A row before and after: an update, or one of the two halves into which it was split."""


class Tables(NamedTuple):
    """What the changes of one read refer to.  A transaction that has changed the catalogue has one for each of its parts."""

    relations: Mapping[int, Relation]
    truncated: Sequence[int] = ()
    restarts_identity: bool = False


class TransactionEncoder:
    """Encodes the stream of one consumer.  is_local_only: it wants no transaction that a subscription has applied."""

    def __init__(self, directory: Path, *, is_local_only: bool) -> None:
        self._directory, self._is_local_only = directory, is_local_only
        self._headers: dict[int, Header] = {}
        """The latest that was sent, by oid."""
        self._messages: Messages = []
        self._bytes = 0
        self._ts = 0
        self._positions: Iterator[int] = iter(())
        """Those that the transaction has left."""
        self._position = 0
        """Of its Begin or its last row."""
        self._has_begun = False
        self._origin: bytes | None = None

    def pieces(self, changes: SortedChanges, parts: Sequence[Tables]) -> Iterator[Messages]:
        """Yield the messages for some whole transactions, a few at a time.  A piece may be empty.  Raises SqlErrors."""
        for count, _ in enumerate(self._encode(changes, parts), start=1):
            if self._bytes >= PIECE_BYTES or count % PIECE_CHANGES == 0:
                yield self._take()
        yield self._take()

    def _take(self) -> Messages:
        messages, self._messages, self._bytes = self._messages, [], 0
        return messages

    def _encode(self, changes: SortedChanges, parts: Sequence[Tables]) -> Iterator[None]:
        """Add the messages, and yield after each change."""
        ahead = groupby(changes, itemgetter(0))
        for (ts, rank, kind, table_id), group in groupby(changes, itemgetter(0, 1, 2, 3)):
            tables = parts[rank // PART_RANKS]
            if ts != self._ts:
                self._commit()
                self._ts, self._origin = ts, None
                self._positions = positions_below(ts, (yield from _positions_needed(next(ahead)[1])))
            if kind == Kind.ORIGIN:
                *_, key, value = next(group)
                self._origin = origin_message(*origin_of(key or b"", value or b""))
            elif kind == Kind.TRUNCATE:
                self._truncate(tables)
            elif self._is_left_out(relation := tables.relations[table_id]):
                yield from (None for _ in group)
            elif kind == Kind.UPDATE:
                yield from self._updates(relation, group)
            else:
                for *_, old, new in group:
                    row = relation.decode(old or new or b"")
                    if relation.publishes("insert" if old is None else "delete", row):
                        self._step(relation, (None, row) if old is None else (row, None))
                    yield
        self._commit()

    def _is_left_out(self, relation: Relation) -> bool:
        return self._origin is not None and (self._is_local_only or relation.source.is_local_only)

    def _truncate(self, tables: Tables) -> None:
        truncated = [tables.relations[table_id] for table_id in tables.truncated]
        headers = [each.header for each in truncated if not self._is_left_out(each)]
        for header in headers:
            self._announce(header)
        if headers:
            oids = list(dict.fromkeys([each.oid for each in headers]))
            self._add(next(self._positions), truncate_message(oids, restarts_identity=tables.restarts_identity))

    def _updates(self, relation: Relation, changes: Iterator[Change]) -> Iterator[None]:
        """Add the updates of one table.  Those of unique columns wait for the others, to be put in order."""
        waiting, size = list[tuple[Row, Row]](), 0
        for *_, before, after in changes:
            assert before is not None and after is not None  # noqa: PT018
            old, new = relation.decode(before), relation.decode(after)
            if relation.constraints and moves_entries(old, new, relation.constraints):
                waiting.append((old, new))
                size += CHANGE_BYTES + len(before) + len(after)
                if size > ORDERED_BYTES_MAX:
                    yield from self._split_updates(relation, waiting, changes)
                    return
            elif not relation.is_fill(old, new):
                self._update(relation, (old, new))
            yield
        for step in in_safe_order(waiting, relation.constraints) if waiting else ():
            self._update(relation, step)
            yield

    def _split_updates(self, relation: Relation, first: Sequence[tuple[Row, Row]], changes: Iterator[Change]) -> Iterator[None]:
        """Add too many updates of unique columns as deletes, and then as inserts."""
        for old, _ in first:
            self._update(relation, (old, None))
            yield
        with SortedChanges(self._directory) as later:
            for ts, rank, kind, table_id, before, after in changes:
                old, new = relation.decode(before or b""), relation.decode(after or b"")
                is_split = moves_entries(old, new, relation.constraints)
                self._update(relation, (old, None if is_split else new))
                if is_split:
                    later.add((ts, rank, kind, table_id, None, after))
                yield
            for _, new in first:
                self._update(relation, (None, new))
                yield
            for *_, after in later:
                self._update(relation, (None, relation.decode(after or b"")))
                yield

    def _update(self, relation: Relation, step: Step) -> None:
        """Add an update, or a half of one.  A row that enters the row filter is inserted, and one that leaves it is deleted."""
        old, new = [row if row is not None and relation.publishes("update", row) else None for row in step]
        self._step(relation, (old, new))

    def _step(self, relation: Relation, step: Step) -> None:
        old, new = step
        if old is not None:
            self._announce(relation.old_header)
            self._add_next(relation.delete(old) if new is None else relation.update(old, new))
        elif new is not None:
            self._announce(relation.header)
            self._add_next(relation.insert(new))

    def _announce(self, header: Header) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._add_next(begin_message(self._ts, self._time_us, _transaction_id(self._ts)))
            if self._origin is not None:
                self._add(self._position, self._origin)
        if self._headers.get(header.oid) != header:
            self._headers[header.oid] = header
            for message in header.messages:
                self._add(self._position, message)

    def _add_next(self, message: bytes) -> None:
        self._position = next(self._positions)
        self._add(self._position, message)

    def _add(self, position: int, message: bytes) -> None:
        self._messages.append((position, message))
        self._bytes += len(message)

    def _commit(self) -> None:
        if self._has_begun:
            self._has_begun = False
            self._messages.append((self._ts + 1, commit_message(self._ts, self._ts + 1, self._time_us)))

    @property
    def _time_us(self) -> int:
        return self._ts * 1000 >> COUNTER_BITS


def _transaction_id(ts: int) -> int:
    """Return an id that consumers can compare with a snapshot.  The commits of older nodes are too close for that, and keep theirs."""
    return _FIRST_ID + ts % _IDS if (ts + 1) % SPACING else max(id_at(ts) % 2**32, _FIRST_ID)


def _positions_needed(changes: Iterable[Change]) -> Generator[None, None, int]:
    """Count the positions that a transaction can need, and yield now and then.  An update may be sent as a delete and an insert."""
    count = 1
    for seen, change in enumerate(changes, start=1):
        count += 2 if change[2] == Kind.UPDATE else 1
        if seen % PIECE_CHANGES == 0:
            yield
    return count


def moves_entries(old: Row, new: Row, indexes: Sequence[IndexEntries]) -> bool:
    """Tell whether an update may give a row another entry in one of some indexes."""
    return any(repr(old[at]) != repr(new[at]) for index in indexes for at in index.inputs)


def in_safe_order(updates: Sequence[tuple[Row, Row]], indexes: Sequence[IndexEntries]) -> Iterator[Step]:
    """Yield each update after those whose old entries it takes.  One update of each cycle is split.

    The stream knows only the net change of each row, and not the order of the statements.  A value may have passed from one row to another:

        row 1: a ▸ b,  row 2: b ▸ c       update row 2, then row 1
        row 1: a ▸ b,  row 2: b ▸ a       delete row 1, update row 2, insert row 1

    Invariants:
    - After each step, no two rows conflict in a unique index or under EXCLUDE, if that was so before and after the transaction.
    """
    if len(updates) == 1:
        yield updates[0]
        return
    if any(index.index.exclusion for index in indexes):
        # Entries do not tell which rows conflict under EXCLUDE.
        yield from [*[(old, None) for old, _ in updates], *[(None, new) for _, new in updates]]
        return
    yield from _in_topological_order(updates, _waits_for(updates, indexes))


def _waits_for(updates: Sequence[tuple[Row, Row]], indexes: Sequence[IndexEntries]) -> dict[int, set[int]]:
    """Return for each update, by its number, the others whose old entries it takes."""
    holders = {key: number for number, (old, _) in enumerate(updates) for key in _keys(old, indexes)}
    return {number: {holders.get(key, number) for key in _keys(new, indexes)} - {number} for number, (_, new) in enumerate(updates)}


def _in_topological_order(updates: Sequence[tuple[Row, Row]], waits_for: dict[int, set[int]]) -> Iterator[Step]:
    """Yield the updates that wait for no other.  If all wait, delete one row now and insert it last.  Empties `waits_for`."""
    takers: dict[int, list[int]] = {}
    for number, others in waits_for.items():
        for other in sorted(others):
            takers.setdefault(other, []).append(number)
    ready, split = deque([number for number, others in waits_for.items() if not others]), list[Row]()
    unvisited = (number for number in range(len(updates)) if number in waits_for)
    while waits_for:
        if ready:
            number = ready.popleft()
            yield updates[number]
        else:
            number = next(unvisited)
            yield updates[number][0], None
            split.append(updates[number][1])
        del waits_for[number]
        for taker in [each for each in takers.get(number, ()) if each in waits_for]:
            waits_for[taker].remove(number)
            if not waits_for[taker]:
                ready.append(taker)
    yield from ((None, new) for new in split)


def _keys(row: Row, indexes: Sequence[IndexEntries]) -> list[bytes]:
    return [index.rows.key(entry) for index in indexes for entry in index.entries(row)]
