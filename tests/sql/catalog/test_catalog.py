"""The stored catalogue, and the leases on its versions."""

from collections.abc import Callable

import pytest
import trio
import trio.testing

from dsdb.sql.catalog import catalog_rows
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.lease_trust import LeaseTrust
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.errors import CannotConnectNowError
from dsdb.sql.ports.transactions import AmbiguousCommitError, TransactionRetryError
from tests.sql.conformance import telling
from tests.sql.local_txn import LocalStore, LocalTransaction


def leases_on(store: LocalStore, node_id: int, others: list[CatalogLeases] | None = None, **options: int) -> CatalogLeases:
    notify = telling(*others or ())
    return CatalogLeases(node_id=node_id, transactions=store.begin, fresh_timestamp=store.fresh_timestamp, notify=notify, **options)


def adding(name: str) -> Callable[[CatalogEditor], object]:
    async def edit(editor: CatalogEditor) -> int:
        database_id = await editor.new_id()
        editor.add_database(DatabaseDescriptor(database_id=database_id, name=name))
        return database_id

    return edit


def ignore() -> None:
    """Ignore that the change is committed."""


async def new_catalogue() -> tuple[LocalStore, CatalogLeases]:
    store = LocalStore()
    leases = leases_on(store, 1)
    await leases.found()
    return store, leases


def test_a_change_is_stored_and_increments_the_version() -> None:
    async def scenario() -> None:
        store, leases = await new_catalogue()
        first = await leases.change(adding("one"), committed=ignore)
        second = await leases.change(adding("two"), committed=ignore)
        loaded = await load_catalog(store.begin())
        assert [database.name for database in loaded.databases()] == ["defaultdb", "one", "two"]
        assert (loaded.version, second) == (3, first + 1)
        await leases.found()
        assert (await load_catalog(store.begin())).version == 3

    trio.run(scenario)


def test_a_statement_after_the_change_sees_it() -> None:
    async def scenario() -> None:
        _, leases = await new_catalogue()
        before = await leases.acquire()
        leases.release(before.edition)
        await leases.change(adding("one"), committed=ignore)
        after = await leases.acquire()
        assert after.database("one") is not None
        assert before.database("one") is None
        assert after.version == before.version + 1

    trio.run(scenario)


def test_a_change_waits_until_no_node_uses_the_version_before_the_last() -> None:
    async def scenario() -> None:
        store, leases = await new_catalogue()
        other = leases_on(store, 2)
        leases._notify = telling(other)
        old = await other.acquire()
        done: list[str] = []

        async def change(name: str) -> None:
            await leases.change(adding(name), committed=ignore)
            done.append(name)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(change, "one")
            while (await load_catalog(store.begin())).version == old.version:  # noqa: ASYNC110 (the catalogue has no event)
                await trio.sleep(0.001)
            # New statements use the new version, but the change returns only when no statement uses the old one.
            new = await other.acquire()
            while new.version == old.version:
                other.release(new.edition)
                await trio.sleep(0.001)
                new = await other.acquire()
            assert done == []
            other.release(new.edition)
            other.release(old.edition)
        assert done == ["one"]

    trio.run(scenario)


def test_a_change_waits_for_a_dead_nodes_lease_to_expire() -> None:
    async def scenario() -> None:
        store, leases = await new_catalogue()
        dead = leases_on(store, 2, duration_ms=30)
        held = await dead.acquire()

        async def tick() -> None:
            while True:
                store.clock = type(store.clock)(store.clock + (1 << 18))
                await trio.sleep(0.001)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(tick)
            await leases.change(adding("one"), committed=ignore)
            assert store.timestamp() > held.lease_expiration
            nursery.cancel_scope.cancel()

    trio.run(scenario)


def test_a_change_outwaits_the_trust_in_a_lease_although_the_oracle_has_jumped() -> None:
    async def scenario() -> None:
        store = LocalStore()
        changer, cut_off = (leases_on(store, node, trust=LeaseTrust(trio.current_time, lambda: store.clock)) for node in (1, 2))
        await changer.found()
        held = await cut_off.acquire()
        store.clock = held.lease_expiration + 1
        assert cut_off.is_trusted(held)
        with trio.fail_after(6):
            await changer.change(adding("one"), committed=ignore)
        assert not cut_off.is_trusted(held)

    trio.run(scenario, clock=trio.testing.MockClock(autojump_threshold=0))


def test_a_conflicting_change_is_retried() -> None:
    async def scenario() -> None:
        store, leases = await new_catalogue()
        refusals = [TransactionRetryError("conflict")]

        def refuse(txn: LocalTransaction) -> None:
            if catalog_rows.VERSION_KEY in txn.writes and refusals:
                raise refusals.pop()

        store.before_commit = refuse
        await leases.change(adding("one"), committed=ignore)
        assert refusals == []
        assert (await load_catalog(store.begin())).database("one") is not None

    trio.run(scenario)


def test_an_ambiguous_lease_renewal_fails_all_waiting_statements_with_a_definite_error() -> None:
    async def scenario() -> None:
        store, leases = await new_catalogue()
        commits, errors = [], []

        def lose(txn: LocalTransaction) -> None:
            commits.append(txn)
            raise AmbiguousCommitError("no answer")

        async def renew() -> None:
            with pytest.raises(CannotConnectNowError) as caught:
                await leases.renew()
            errors.append(str(caught.value))

        store.before_commit = lose
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(renew)
        # The statements share one renewal.  Separate ones would run one after the other.
        assert (len(commits), len(errors)) == (1, 3)

    trio.run(scenario)


@pytest.mark.parametrize("is_used", [True, False])
def test_only_a_lease_in_use_is_renewed(is_used: bool) -> None:
    async def scenario() -> None:
        _, leases = await new_catalogue()
        async with trio.open_nursery() as nursery:
            await nursery.start(leases.run)
            first = await leases.acquire()
            leases.release(first.edition)
            before = first.lease_expiration
            leases._is_used = is_used
            await trio.sleep(10)
            assert (first.lease_expiration > before) is is_used
            nursery.cancel_scope.cancel()

    trio.run(scenario, clock=trio.testing.MockClock(autojump_threshold=0))
