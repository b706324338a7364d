"""A node reads only the changed descriptors of a new catalogue version, and cached plans hold only the descriptors that they use."""

import gc
import itertools
import random
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from dsdb.env.thread_gate import profile_hook
from dsdb.sql.catalog import catalog_rows
from dsdb.sql.catalog.catalog import Catalog, SchemaBarrier, schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import CHANGES_KEY, load_catalog, take_id
from dsdb.sql.catalog.descriptors import (
    FIRST_DATABASE_ID,
    CheckDescriptor,
    ColumnDescriptor,
    DatabaseDescriptor,
    IndexColumn,
    IndexDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.temporary import SessionCatalog
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.types.sql_type import INT
from dsdb.storage.timestamp import Timestamp
from tests.sql.conformance import LocalDatabase
from tests.sql.local_txn import LocalStore

PRIMARY = IndexDescriptor(index_id=1, name="primary", columns=(IndexColumn(1),))


def table(table_id: int, name: str, database_id: int = FIRST_DATABASE_ID) -> TableDescriptor:
    columns = (ColumnDescriptor(column_id=1, name="id", type=INT, nullable=False),)
    return TableDescriptor(
        table_id=table_id,
        database_id=database_id,
        name=name,
        version=1,
        columns=columns,
        primary=PRIMARY,
        next_column_id=2,
        next_index_id=2,
    )


def contents(catalog: Catalog) -> list[Any]:
    """Return all descriptors of a catalogue, by name and by id."""
    found: list[Any] = [catalog.version, sorted(catalog.barriers.items()), catalog.recent]
    for database in catalog.databases():
        found += [database, catalog.descriptor("database", database.database_id)]
        for each in catalog.tables(database.database_id):
            found += [each, catalog.table(database.database_id, each.name), catalog.table_by_id(each.table_id)]
        for sequence in catalog.sequences(database.database_id):
            found += [sequence, catalog.sequence(database.database_id, sequence.name), catalog.sequence_by_id(sequence.sequence_id)]
    return found


def edit_something(editor: CatalogEditor, number: int, chance: random.Random) -> None:
    """Add, replace or remove a database, table, sequence or barrier.  number: an unused id."""
    databases = editor.catalog.databases()
    owner = chance.choice(databases)
    tables, sequences = editor.catalog.tables(owner.database_id), editor.catalog.sequences(owner.database_id)
    match chance.randrange(8):
        case 0:
            editor.add_database(DatabaseDescriptor(database_id=number, name=f"d{number}"))
        case 1 if len(databases) > 1:
            editor.remove_database(databases[-1])
        case 2 if tables:
            editor.remove_table(chance.choice(tables))
        case 3 if tables:
            editor.set_barrier(SchemaBarrier(chance.choice(tables).table_id, b"owner", Timestamp(1)))
        case 4 if editor.catalog.barriers:
            editor.remove_barrier(min(editor.catalog.barriers))
        case 5 if sequences:
            # A table may take its name, too.
            editor.remove_sequence(sequences[0])
            editor.add_table(table(number, sequences[0].name, owner.database_id))
        case 6:
            editor.add_sequence(SequenceDescriptor(sequence_id=number, database_id=owner.database_id, name=f"s{number}"))
        case _:
            editor.add_table(table(number, f"t{number}", owner.database_id))


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5))
def test_reading_only_changes_gives_the_same_catalogue_as_reading_all(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(catalog_rows, "CHANGES_MAX", 12)
    monkeypatch.setattr(catalog_rows, "LATEST_VERSIONS", 3)

    async def scenario() -> None:
        chance, store = random.Random(seed), LocalStore()
        await found(store)
        known = [await load_catalog(store.begin())]
        for _ in range(80):
            txn = store.begin()
            catalog = await load_catalog(txn, chance.choice(known))
            editor = CatalogEditor(catalog, lambda txn=txn: take_id(txn))
            edit_something(editor, await editor.new_id(), chance)
            await editor.write(txn)
            if chance.random() < 0.1:
                # A node of an earlier release writes no list of changes.
                txn._log = [entry for entry in txn._log if not entry or entry[0] != CHANGES_KEY]
                txn.writes.pop(CHANGES_KEY, None)
            await txn.commit()
            whole = contents(await load_catalog(store.begin()))
            for earlier in (catalog, *known[-6:]):
                assert contents(await load_catalog(store.begin(), earlier)) == whole
            known.append(await load_catalog(store.begin(), known[-1]))

    trio.run(scenario)


def test_a_commit_stores_few_changes_and_a_node_far_behind_finds_all() -> None:
    async def scenario() -> None:
        store, sizes = LocalStore(), []
        await found(store)
        first = catalog = await load_catalog(store.begin())
        for number in range(200, 250):
            txn = store.begin()
            await catalog_rows.write_changes(txn, catalog, {("table", number): (None, table(number, f"t{number}"))}, ())
            sizes.append(len(txn.writes[CHANGES_KEY]))
            await txn.commit()
            catalog = await load_catalog(store.begin(), catalog)
            assert catalog.changed_since(first.version) == [("table", each) for each in range(200, number + 1)]
        assert max(sizes) == sizes[catalog_rows.LATEST_VERSIONS]

    trio.run(scenario)


def test_indexes_constraints_and_owned_sequences_are_found_after_any_changes() -> None:
    chance, catalog = random.Random(1), Catalog(1, [], [], [])
    names, schemas = ("a", "b", "c"), (FIRST_DATABASE_ID, 50)
    tables: dict[int, TableDescriptor | None] = {}
    sequences: dict[int, SequenceDescriptor | None] = {}
    for _ in range(200):
        number, earlier = chance.randrange(100, 104), catalog
        changed = replace(
            table(number, f"t{number}"),
            schema_id=chance.choice((0, 50)),
            primary=replace(PRIMARY, name=chance.choice(names)),
            checks=tuple(CheckDescriptor(name=name, expression="true") for name in chance.sample(names, chance.randrange(3))),
        )
        owner = chance.choice((None, 100, 101))
        sequence = SequenceDescriptor(sequence_id=number + 10, database_id=FIRST_DATABASE_ID, name=f"s{number}", owner_table_id=owner)
        tables[number], sequences[number] = chance.choice((None, changed, changed)), chance.choice((None, sequence, sequence))
        before = [earlier.index(FIRST_DATABASE_ID, name) for name in names]
        catalog = catalog.with_objects({("table", number): tables[number], ("sequence", number + 10): sequences[number]})
        assert [earlier.index(FIRST_DATABASE_ID, name) for name in names] == before
        present, counters = ([each for _, each in sorted(known.items()) if each] for known in (tables, sequences))
        for each in (catalog, Catalog(2, [], present[::-1], counters)):
            for schema_id, name in itertools.product(schemas, names):
                there = [one for one in present if schema_of(one) == schema_id]
                assert each.index(schema_id, name) == next(((one, one.primary) for one in there if one.primary.name == name), None)
                checked = [one.table_id for one in there if any(check.name == name for check in one.checks)]
                assert list(each.tables_with_constraint(schema_id, name)) == checked
            assert list(each.owned_sequences(100)) == [one for one in counters if one.owner_table_id == 100]


async def found(store: LocalStore) -> None:
    txn = store.begin()
    await catalog_rows.bootstrap(txn)
    await txn.commit()


def test_reading_a_change_costs_the_same_with_a_thousand_tables(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        decoded = []
        whole = catalog_rows._decoded
        monkeypatch.setattr(catalog_rows, "_decoded", lambda decode, stored, what: decoded.append(what) or whole(decode, stored, what))

        async def descriptors_read() -> int:
            decoded.clear()
            await database.run(session, "CREATE TABLE one (id INT PRIMARY KEY)")
            await database.run(session, "DROP TABLE one")
            return len(decoded)

        await descriptors_read()
        few = await descriptors_read()
        await database.run(
            session, "BEGIN; " + "; ".join(f"CREATE TABLE t{number} (id INT PRIMARY KEY)" for number in range(300)) + "; COMMIT"
        )
        await descriptors_read()
        assert await descriptors_read() == few
        database.close()

    trio.run(scenario)


def test_creating_and_extending_a_table_takes_no_more_calls_beside_many_tables() -> None:
    columns = "(id SERIAL PRIMARY KEY, n INT UNIQUE CHECK (n > 0))"

    async def scenario() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()

        async def calls(name: str) -> int:
            count = itertools.count()
            with profile_hook(lambda _, event, __: next(count) if event == "call" else None):
                await database.run(session, f"CREATE TABLE {name} {columns}")
                await database.run(session, f"ALTER TABLE {name} ADD COLUMN more INT")
            return next(count)

        await calls("first")
        few = await calls("second")
        await database.run(session, "BEGIN; " + "; ".join(f"CREATE TABLE t{number} {columns}" for number in range(40)) + "; COMMIT")
        assert await calls("third") - few < 40
        database.close()

    trio.run(scenario)


def reachable_tables(root: object) -> set[str]:
    """Return the names of the tables that an object refers to, directly or indirectly."""
    seen, found, waiting = set[int](), set[str](), [root]
    while waiting:
        each = waiting.pop()
        if id(each) in seen or isinstance(each, type) or type(each).__name__ in ("module", "function", "builtin_function_or_method"):
            if type(each).__name__ == "function" and id(each) not in seen:
                seen.add(id(each))
                waiting += [cell.cell_contents for cell in each.__closure__ or ()]  # type: ignore[attr-defined]
            continue
        seen.add(id(each))
        if isinstance(each, TableDescriptor):
            found.add(each.name)
        waiting += gc.get_referents(each)
    return found


STATEMENTS = (
    "SELECT * FROM t1 WHERE id = 1",
    "SELECT count(*) FROM t1 JOIN t2 USING (id)",
    "INSERT INTO t1 VALUES (1)",
    "INSERT INTO t1 SELECT id FROM t2",
    "UPDATE t1 SET id = 2 WHERE id = 1",
    "DELETE FROM t1 WHERE id > 1",
    "SELECT * FROM t1 FOR UPDATE",
    "SELECT nextval('s')",
    "EXPLAIN SELECT * FROM t1",
)


@pytest.mark.parametrize("text", STATEMENTS)
def test_a_cached_plan_refers_only_to_its_own_tables_and_survives_changes_of_others(text: str) -> None:
    session, planner = SessionState(), StatementPlanner()
    databases = [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name="defaultdb")]
    tables = [table(number, f"t{number}") for number in range(2, 9)]
    sequences = [SequenceDescriptor(sequence_id=20, database_id=FIRST_DATABASE_ID, name="s")]
    own = Catalog(1, databases, [*tables, table(10, "t1")], sequences)
    [statement] = planner.prepare(text)
    plan = planner.plan(session, statement, (), own)
    assert reachable_tables(plan) <= {"t1", "t2"}
    later = trio.run(own.later, 2, (), {("table", 8): None, ("table", 11): table(11, "new")})
    assert planner.plan(session, statement, (), later).plan is plan.plan
    if "t1" in text:
        changed = trio.run(later.later, 3, (), {("table", 10): table(12, "t1")})
        assert planner.plan(session, statement, (), changed).plan is not plan.plan


def test_a_cached_plan_of_a_session_with_temporary_tables_does_not_keep_the_shared_catalogue() -> None:
    planner = StatementPlanner()
    shared = Catalog(1, [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name="defaultdb")], [table(2, "t1"), table(3, "other")], [])
    [statement] = planner.prepare("SELECT * FROM t1")
    plan = planner.plan(SessionState(), statement, (), SessionCatalog(shared, {("table", 4): table(4, "own")}))
    assert reachable_tables(plan) == {"t1"}


def test_the_plan_cache_keeps_to_its_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.sql.statements.planning.PLANS_BYTES_MAX", 1_000_000)
    session, planner = SessionState(), StatementPlanner()
    catalog = Catalog(1, [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name="defaultdb")], [table(2, "t1")], [])
    plans = []
    for number in range(300):
        [statement] = planner.prepare(f"SELECT 1 AS a{number} FROM t1 WHERE id IN ({', '.join(['1'] * 60)})")
        plans.append(planner.plan(session, statement, (), catalog))
    kept = planner._plans
    assert 500_000 < kept.size <= 1_000_000
    assert len(kept) < 300
    assert planner.plan(session, statement, (), catalog) is plans[-1]


def test_a_node_with_more_memory_keeps_more_plans(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.sql.statements.planning.PLANS_MAX", 8)
    catalog = Catalog(1, [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name="defaultdb")], [], [])
    for cache_mib, kept in ((1, 8), (1_500, 24)):
        planner = StatementPlanner(cache_mib << 20)
        for number in range(30):
            planner.plan(SessionState(), planner.prepare(f"SELECT 1 AS a{number}")[0], (), catalog)
        assert len(planner._plans) == kept


def test_set_has_one_plan_for_all_search_paths() -> None:
    session, planner = SessionState(), StatementPlanner()
    catalog = Catalog(1, [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name="defaultdb")], [], [])
    [statement] = planner.prepare("SET search_path = one")
    first = planner.plan(session, statement, (), catalog)
    session.settings = session.settings.with_values({"search_path": "other"}, None)
    assert planner.plan(session, statement, (), catalog) is first


def test_catalogue_statements_are_not_cached() -> None:
    session, planner = SessionState(), StatementPlanner()
    catalog = Catalog(1, [DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name="defaultdb")], [], [])
    for text in ("CREATE TABLE a (id INT PRIMARY KEY)", "DROP TABLE IF EXISTS a", "CREATE DATABASE d", "TRUNCATE t1"):
        [statement] = planner.prepare(text)
        if not text.startswith("TRUNCATE"):
            planner.plan(session, statement, (), catalog)
    assert (len(planner._texts._texts), len(planner._plans)) == (0, 0)
