"""Clients of the simulated cluster that write a table through all nodes while its schema changes.

    write    insert, update, move and delete rows, with single statements and in transactions, which may outlast schema changes;
             some statements are slow, and must move past changes of other tables only
    read     a row by its key, or the rows of an index key
    change   CREATE and DROP INDEX, ADD and DROP COLUMN, ADD and DROP CONSTRAINT, outside transactions and within; CREATE and
             DROP of another table at the same time
    check    compare all indexes with the rows, at one timestamp (`index_entries`)

Only one client writes a row, so it knows every value.  After a write with an unknown outcome nobody writes the row any more.

Invariants:
- Each PUBLIC index has exactly the entries of the rows, in every version of the table that a node uses.
- Every acknowledged value of every column is there, whichever version of the table the statement knew.
- A change that was reported as done is there on every node, and one that failed has left nothing.
- In the end no change is unfinished.
"""

import random
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

import trio

from dsdb.node.node import Node
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID, IndexState, TableDescriptor
from dsdb.sql.errors import (
    CannotConnectNowError,
    CheckViolationError,
    LockNotAvailableError,
    SerializationError,
    SqlError,
    UndefinedColumnError,
    UniqueViolationError,
)
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.errors import UnknownLayoutError
from tests.checkers.history import Violation
from tests.sim.nodes.clients.index_entries import check_indexes
from tests.sim.nodes.clients.sql_clients import OnSomeHost, RolledBack, Session

SCHEMA = "schema"
"""Kind of client."""
STRICT_BLOCKS = "strict blocks"
"""All changes run in transactions."""
STRICT_UNIQUE = "strict unique"
"""All changes create and drop a unique index, outside transactions."""
IDS = 3_000
"""Keys are below this."""
FIRST_IDS = range(50, IDS, 50)
"""Keys of the first rows.  Nobody writes these, so they keep their layout."""
TABLE = "shifting"
SCHEMA_TABLES: Mapping[str, tuple[str, ...]] = {
    SCHEMA: (
        f"CREATE TABLE {TABLE} (id INT PRIMARY KEY, a INT, b INT NOT NULL, u INT)",
        f"ALTER TABLE {TABLE} SPLIT AT VALUES ({IDS // 3}), ({2 * IDS // 3})",
        f"INSERT INTO {TABLE} SELECT g, g % 7, g, -g FROM generate_series({FIRST_IDS.start}, {IDS - 1}, {FIRST_IDS.step}) s(g)",
    ),
}
"""Kind of client → statements that create its table."""
SCHEMA_SPLITS = 2
CHANGE_S = 100.0
"""Time limit of a statement.  It may wait for the leases of dead hosts."""
UNAVAILABLE = (CannotConnectNowError, LockNotAvailableError, SerializationError, PortError)
"""Errors of schema changes that faults or conflicts may cause."""
REFUSALS = (UniqueViolationError, CheckViolationError, UndefinedColumnError)
"""Errors of writes that a schema change may cause."""
LINGERING_S = (0, 0.1, 0.5)
"""Times for which a statement keeps its version of the table before it reads or writes."""
TWIN_S = (0.4, 0.6)
"""The same for a duplicate that shall commit after the validation of a unique index, and before its statement loses the version."""
FINISH_S = 60.0
"""Simulated time after the last fault in which every change must be finished or undone."""

Values = Mapping[str, Any]


class Column:
    """A column that a client has added.  default: of older rows, too."""

    def __init__(self, default: int | None) -> None:
        self.default = default
        self.state = "changing"
        """changing, there, gone, or unknown."""


class SchemaClients:
    """Runs the workload and checks it."""

    def __init__(self, chance: random.Random, events: Counter[str], on_some_host: OnSomeHost, *, has_accounts: bool) -> None:
        self._chance = chance
        self._events = events
        self._on_some_host = on_some_host
        self._rows: dict[int, dict[int, dict[str, Any]]] = {}
        """Rows by client and id: the values that were written.  Only of those whose state is known."""
        self._unused = [number for number in chance.sample(range(IDS), IDS) if number not in FIRST_IDS]
        self._columns: dict[str, Column] = {}
        self._indexes: dict[str, str] = {}
        """Index → changing, there, gone, or unknown."""
        self._unique: set[str] = set()
        """Indexes that make `u` unique, or shall do so."""
        self._twins = 0
        """Rows with a `u` that another row has: how many were accepted, and are deleted again."""
        self._has_twins = False
        """Whether one of them may be left."""
        self._next = 0
        self._tables = (TABLE, "accounts") if has_accounts else (TABLE,)
        self.changer: Node | None = None
        """The node that runs a schema change now."""
        self.on_change: Callable[[], None] = lambda: None
        """Called when a schema change begins."""
        self.aim: str | None = None
        """STRICT_BLOCKS or STRICT_UNIQUE.  Changes then run in `strict` mode, where no table lock hides a missing barrier or state."""

    async def act(self, client: int) -> str:
        """Do one random action.  Return its name for the trace.  Raises the host's errors."""
        dice = self._chance.random()
        if client == 0 and dice < 0.5 and self.changer is None:
            return await self._change()
        if client == 1 and dice < 0.7 and any(self._indexes[name] == "changing" for name in self._unique):
            return await self._write_twin(client)
        if client == 2 and dice > 0.5 and self._unused:
            return await self._write_slowly(client)
        if client == 1 and dice > 0.85:
            return await self._change_other_table()
        if dice < (0.1 if self.changer is None else 0.25):
            return await self._check_now()
        if dice < 0.35 and self._unique:
            return await self._write_twin(client)
        return await self._read(client) if dice < 0.35 else await self._write(client)

    # ---- Writing and reading rows ----

    def _value(self) -> int:
        return self._chance.randrange(12)

    async def _write(self, client: int) -> str:
        """Run one or several statements on rows of this client, in a transaction or not."""
        chance, own = self._chance, self._rows.setdefault(client, {})
        count = chance.choice((1, 1, 1, 2, 4))
        is_block = count > 1 or chance.random() < 0.3
        pause_s = chance.choice((0, 0, 0.01, 0.3)) if is_block else 0
        after: dict[int, dict[str, Any] | None] = {}
        texts = [self._statement(own, after) for _ in range(count)]

        async def write(node: Node) -> None:
            session = Session(node, statement_s=CHANGE_S)
            try:
                for text in ("BEGIN", *texts, "COMMIT") if is_block else texts:
                    await session.run(text)
                    await trio.sleep(pause_s)
            finally:
                await session.end()

        before = {number: own.pop(number, None) for number in after}
        try:
            await self._on_some_host(write, None, f"{texts}")
        except (SqlError, PortError) as error:
            own.update({number: row for number, row in before.items() if row is not None})
            self._events[f"rows not written: {type(error).__name__}"] += 1
            if not isinstance(error, REFUSALS):
                raise
            return "schema: rows refused"
        own.update({number: row for number, row in after.items() if row is not None})
        return "schema: rows written in a block" if is_block else "schema: rows written"

    async def _write_slowly(self, client: int) -> str:
        """Insert a row with a statement that may last longer than a schema change."""
        number, seconds = self._unused.pop(), self._chance.choice((0.1, 1.5))
        row = {"id": number, "a": self._value(), "b": self._value(), "u": number}
        text = f"INSERT INTO {TABLE} (id, a, b, u) SELECT {', '.join(map(str, row.values()))} WHERE pg_sleep({seconds}) IS NOT NULL"

        async def write(node: Node) -> None:
            await Session(node, statement_s=CHANGE_S).run(text)

        try:
            await self._on_some_host(write, None, text)
        except REFUSALS:
            return "schema: rows refused"
        self._rows.setdefault(client, {})[number] = row
        return "schema: row written slowly"

    async def _write_twin(self, client: int) -> str:
        """Insert a row with the `u` of another one.  It must be refused once a unique index is there, and is deleted otherwise."""
        own = self._rows.get(client)
        if not own or not self._unused:
            return "schema: nothing to copy"
        number, copied = self._unused.pop(), own[self._chance.choice(sorted(own))]
        refusing = [name for name in sorted(self._unique) if self._indexes[name] == "there"]
        seconds = self._chance.choice(TWIN_S if self.aim == STRICT_UNIQUE else LINGERING_S)

        async def write(node: Node) -> None:
            if self.aim == STRICT_UNIQUE:
                # An earlier duplicate would only make the change fail.
                await _wait_write_only(node)
            session = Session(node, statement_s=CHANGE_S)
            await session.run(f"INSERT INTO {TABLE} SELECT {number}, 0, 0, {copied['u']} WHERE pg_sleep({seconds}) IS NOT NULL")

        async def delete(node: Node) -> None:
            await Session(node, statement_s=CHANGE_S).run(f"DELETE FROM {TABLE} WHERE id = {number}")

        self._twins += 1
        has_twins, self._has_twins = self._has_twins, True
        try:
            await self._on_some_host(write, None, "a duplicate")
        except UniqueViolationError:
            self._has_twins = has_twins
            return "schema: duplicate refused"
        if any(self._indexes[name] == "there" for name in refusing):
            raise Violation(f"a duplicate of {copied} is accepted, although {refusing} are unique")
        await self._on_some_host(partial(self._check_table, table=TABLE), None, "a check beside a duplicate")
        await self._on_some_host(delete, None, "the end of a duplicate")
        self._has_twins = has_twins
        return "schema: duplicate accepted"

    def _statement(self, own: Mapping[int, dict[str, Any]], after: dict[int, dict[str, Any] | None]) -> str:
        """Return a random statement, and add the rows that it changes to `after`, with their next values or None."""
        chance = self._chance
        known = {**own, **after}
        there = sorted(number for number, row in known.items() if row is not None)
        added = [name for name, column in sorted(self._columns.items()) if column.state == "there"]
        dice = chance.random()
        if len(there) < 5 or (dice < 0.4 and self._unused):
            number = self._unused.pop()
            row = {"id": number, "a": chance.choice((None, self._value())), "b": self._value(), "u": number}
            if added and chance.random() < 0.5:
                row[chance.choice(added)] = self._value()
            after[number] = row
            return f"INSERT INTO {TABLE} ({', '.join(row)}) VALUES ({', '.join(map(_literal, row.values()))})"
        number = chance.choice(there)
        old = known[number]
        assert old is not None
        if dice < 0.5:
            after[number] = None
            return f"DELETE FROM {TABLE} WHERE id = {number}"
        if dice < 0.6 and self._unused:
            moved = self._unused.pop()
            after[number], after[moved] = None, {**old, "id": moved}
            return f"UPDATE {TABLE} SET id = {moved} WHERE id = {number}"
        name = chance.choice(("a", "b", "u", *added, *added))
        value = number + IDS * chance.randrange(9) if name == "u" else self._value()
        after[number] = {**old, name: value}
        return f"UPDATE {TABLE} SET {name} = {value} WHERE id = {number}"

    async def _read(self, client: int) -> str:
        own = self._rows.get(client)
        if not own:
            return "schema: nothing to read"
        number = self._chance.choice(sorted(own))
        known = dict(own[number])
        name = self._chance.choice(("id", "a", "b", "u"))
        value = known[name]
        condition = f"{name} IS NULL" if value is None else f"{name} = {value}"

        async def read(node: Node) -> None:
            session = Session(node, statement_s=CHANGE_S)
            rows = [row for row in await session.read(f"SELECT * FROM {TABLE} WHERE {condition}") if row["id"] == number]
            if len(rows) != 1:
                raise Violation(f"row {known} is there {len(rows)} times by {condition}")
            self._compare(known, rows[0])

        await self._on_some_host(read, None, f"a read by {condition}")
        return f"schema: rows read by {name}"

    def _compare(self, known: Values, row: Values) -> None:
        """Compare a row with what its client knows.  Raises Violation."""
        for name, value in row.items():
            column = self._columns.get(name)
            wanted = known.get(name, None if column is None else column.default)
            if (column is None or column.state == "there") and value != wanted:
                raise Violation(f"column {name} of row {known} is {value}, not {wanted}")

    # ---- Changing the schema ----

    async def _change(self) -> str:
        chance = self._chance
        self._next += 1
        there = sorted(name for name, state in self._indexes.items() if state == "there")
        columns = sorted(name for name, column in self._columns.items() if column.state == "there")
        if self.aim == STRICT_UNIQUE:
            return await (self._drop_index(there[0]) if there else self._create_index(f"i{self._next}"))
        dice = chance.random()
        if len(there) > 3 or (there and dice < 0.3):
            return await self._drop_index(chance.choice(there))
        if len(columns) > 2 or (columns and dice < 0.4):
            return await self._drop_column(chance.choice(columns))
        if dice < 0.6:
            return await self._add_column(f"x{self._next}")
        return await self._create_index(f"i{self._next}")

    async def _change_other_table(self) -> str:
        async def change(node: Node) -> None:
            session = Session(node, statement_s=CHANGE_S)
            await session.run("CREATE TABLE IF NOT EXISTS passing (id INT PRIMARY KEY)")
            await session.run("DROP TABLE IF EXISTS passing")

        await self._on_some_host(change, None, "changes of another table")
        return "schema: another table changed"

    async def _create_index(self, name: str) -> str:
        chance = self._chance
        table, keys = chance.choice(
            [(TABLE, keys) for keys in ("(a)", "(b DESC, a)", "(a) INCLUDE (u)", "((a + b))", "(b) WHERE a > 3", "(a DESC, id)")]
            + [(table, "(balance)") for table in self._tables[1:]]
        )
        unique = ""
        if self.aim == STRICT_UNIQUE:
            table, unique, keys = TABLE, "UNIQUE ", "(u)"
        elif table == TABLE and chance.random() < 0.4:
            unique, keys = "UNIQUE ", chance.choice(("(u)", "(u)", "(b)", "(a, u)"))
        if unique and keys == "(u)":
            self._unique.add(name)
        try:
            return await self._run(self._indexes, name, f"CREATE {unique}INDEX {name} ON {table} {keys}", "there")
        finally:
            if self._indexes[name] == "gone":
                self._unique.discard(name)

    async def _drop_index(self, name: str) -> str:
        self._unique.discard(name)
        return await self._run(self._indexes, name, f"DROP INDEX {name}", "gone")

    async def _add_column(self, name: str) -> str:
        default = self._chance.choice((None, self._next + 100))
        self._columns[name] = Column(default)
        text = f"ALTER TABLE {TABLE} ADD COLUMN {name} INT" + ("" if default is None else f" NOT NULL DEFAULT {default}")
        return await self._change_column(name, text, "gone", "there")

    async def _drop_column(self, name: str) -> str:
        return await self._change_column(name, f"ALTER TABLE {TABLE} DROP COLUMN {name}", "there", "gone")

    async def _change_column(self, name: str, text: str, before: str, wanted: str) -> str:
        # Writers begin to use a column after the change, and stop before it.  Those that use it already may fail.
        self._columns[name].state = "changing"
        states = {name: before}
        try:
            return await self._run(states, name, text, wanted)
        finally:
            self._columns[name].state = states[name]

    async def _run(self, states: dict[str, str], name: str, text: str, wanted: str) -> str:
        """Run a schema change, within a transaction or not, and record its outcome: `wanted`, the state before, or unknown."""
        chance = self._chance
        before, states[name], twins = states.get(name, "gone"), "changing", self._twins
        is_block, ends_well = chance.random() < 0.25, chance.random() < 0.8
        is_block = is_block if self.aim is None else self.aim == STRICT_BLOCKS
        kind = " ".join(word for word in text.split()[:5] if word.isupper() and word != "UNIQUE")

        async def change(node: Node) -> None:
            session = Session(node, statement_s=CHANGE_S)
            if self.aim is not None:
                session.state.change_setting("isolation_mode", "strict")
            self.changer = node
            self.on_change()
            try:
                for part in ("BEGIN", f"SELECT a FROM {TABLE} WHERE id = {FIRST_IDS[0]}", text, "COMMIT") if is_block else (text,):
                    if part == "COMMIT" and not ends_well:
                        raise RolledBack
                    await session.run(part)
            finally:
                self.changer = None
                await session.end()

        states[name] = "unknown"
        try:
            await self._on_some_host(change, None, text)
        except (SqlError, PortError, RolledBack) as error:
            states[name] = before
            self._events[f"schema: {kind} failed: {type(error).__name__}"] += 1
            if isinstance(error, UNAVAILABLE):
                raise
            is_legal = isinstance(error, RolledBack) or (
                isinstance(error, UniqueViolationError) and ("(u)" not in text or self._has_twins or self._twins > twins)
            )
            if not is_legal:
                raise Violation(f"{text}: {error}") from error
            return f"schema: {kind} undone"
        states[name] = wanted
        if "ADD COLUMN" in text:
            await self._on_some_host(partial(_use_column, name), None, "the use of a new column")
        return f"schema: {kind} in a block" if is_block else f"schema: {kind}"

    # ---- Checks ----

    async def _check_now(self) -> str:
        is_leased = self._chance.random() < 0.7

        async def check(node: Node) -> None:
            for table in self._tables:
                await (self.check_leased if is_leased else self._check_table)(node, table)

        await self._on_some_host(check, None, "a check of all indexes")
        return "schema: indexes checked"

    async def _check_table(self, node: Node, table: str) -> tuple[Catalog, dict[int, Values]]:
        assert node.parts is not None
        catalog, rows = await check_indexes(node.parts.transactions.begin(), table)
        return catalog, {row["id"]: row for row in rows}

    async def check_leased(self, node: Node, table: str, lingering_s: Sequence[float] = LINGERING_S) -> None:
        """Keep a node's version for one of some times, and check its indexes.  It may be older than the present one."""
        assert node.parts is not None
        leases, txn = node.parts.leases, node.parts.transactions.begin()
        catalog = await leases.acquire()
        described = catalog.table(FIRST_DATABASE_ID, table)
        try:
            await trio.sleep(self._chance.choice(lingering_s))
            # Statements wait for the end of a barrier, so they do not use this version of the table.
            if described is not None and described.table_id not in catalog.barriers:
                await check_indexes(txn, table, catalog)
        except Violation, UnknownLayoutError:
            # Once the lease has expired, others may use any version.
            if await txn.read_timestamp() <= catalog.lease_expiration:
                raise
        finally:
            leases.release(catalog.edition)

    async def check(self, nodes: list[Node]) -> None:
        """Check everything after all clients have stopped.  Raises Violation."""
        await self._wait_finished(nodes[0])
        catalog, rows = await self._check_table(nodes[-1], TABLE)
        for table in self._tables[1:]:
            await self._check_table(nodes[0], table)
        for own in self._rows.values():
            for number, known in own.items():
                if number not in rows:
                    raise Violation(f"row {known} was acknowledged, and is not there")
                self._compare(known, rows[number])
        for number in FIRST_IDS:
            self._compare({"id": number, "a": number % 7, "b": number, "u": -number}, rows[number])
        # The same rows, read by the query engine and by key.
        is_in_doubt = any(column.state == "unknown" for column in self._columns.values())
        for node in nodes:
            assert node.parts is not None
            leases = node.parts.leases
            if is_in_doubt and leases.newest is not None and leases.newest.version < catalog.version:
                # The last version of a change that no client waits for may still be on its way to this node.
                await leases.renew()
            session = Session(node, statement_s=CHANGE_S)
            scanned = {row["id"]: row for row in await session.read(f"SELECT * FROM {TABLE}")}
            for number in sorted({*scanned, *rows}):
                if scanned.get(number) != rows.get(number):
                    raise Violation(f"a scan gives {scanned.get(number)}, and {rows.get(number)} is stored")
            for number in self._chance.sample(sorted(rows), 5):
                if await session.read(f"SELECT * FROM {TABLE} WHERE id = {number}") != [rows[number]]:
                    raise Violation(f"row {rows[number]} reads otherwise by its key")
        self._check_outcomes(catalog)

    def _check_outcomes(self, catalog: Catalog) -> None:
        tables = [catalog.table(FIRST_DATABASE_ID, name) for name in self._tables]
        names = {index.name for table in tables if table is not None for index in table.indexes}
        for name, state in self._indexes.items():
            if state != "unknown" and (state == "there") != (name in names):
                raise Violation(f"index {name} ({state}) is {'' if name in names else 'not '}there")
        assert tables[0] is not None
        for name, column in self._columns.items():
            found = tables[0].column(name)
            if column.state == "there" and found is None:
                raise Violation(f"column {name} is not there")

    async def _wait_finished(self, node: Node) -> None:
        assert node.parts is not None
        with trio.move_on_after(FINISH_S):
            while True:
                catalog = await load_catalog(node.parts.transactions.begin())
                left = [table for table in catalog.tables(FIRST_DATABASE_ID) if _is_unfinished(table)]
                if not left:
                    return
                await trio.sleep(0.5)
        raise Violation(f"a schema change is unfinished: {left}")


def split_schema_table(chance: random.Random) -> str:
    """Return a random split of the table."""
    return f"ALTER TABLE {TABLE} SPLIT AT VALUES ({chance.randrange(1, IDS)})"


async def _use_column(name: str, node: Node) -> None:
    """Read a column that was added just before, perhaps through another node.  Raises Violation if the node does not know it."""
    try:
        await Session(node, statement_s=CHANGE_S).run(f"SELECT {name} FROM {TABLE} WHERE id = {FIRST_IDS[0]}")
    except UndefinedColumnError as error:
        raise Violation(f"column {name} was added, and a node does not know it") from error


async def _wait_write_only(node: Node) -> None:
    """Wait, up to a limit, until a node uses the last version in which a new index accepts duplicates."""
    assert node.parts is not None
    with trio.move_on_after(3.0):
        while True:
            catalog = node.parts.leases.newest
            table = None if catalog is None else catalog.table(FIRST_DATABASE_ID, TABLE)
            if table is not None and any(index.state is IndexState.WRITE_ONLY for index in table.indexes):
                return
            await trio.sleep(0.01)


def _is_unfinished(table: TableDescriptor) -> bool:
    key = {part.column_id for part in table.primary.columns}  # hidden in a table without a primary key
    return (
        bool(table.pending)
        or any(index.state is not IndexState.PUBLIC for index in table.indexes)
        or any((column.hidden and column.column_id not in key) or column.is_filling for column in table.columns)
        or not all(check.is_valid for check in table.checks)
    )


def _literal(value: int | None) -> str:
    return "NULL" if value is None else str(value)
