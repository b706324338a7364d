"""Cluster settings: documented defaults match the code, values survive formatting and parsing, and changes take effect at once."""

from pathlib import Path

import pytest
import trio
from hypothesis import given as generated
from hypothesis import strategies as st

from dsdb.coordinator.coordinator import DEAD_AFTER_S
from dsdb.coordinator.plan_context import Settings
from dsdb.env import Address
from dsdb.jobs import table_statistics, version_holds
from dsdb.kv.shortcuts import Shortcuts
from dsdb.node.cluster.read_settings import SPREAD_S
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS, NEW_CLUSTER_VALUES, SettingKind
from dsdb.sql.ddl.roles.passwords import PASSWORD_CHARS_MIN
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage import formats
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.store.maintenance.folding import RowPagePolicy
from dsdb.store.reports import cold_ranges
from dsdb.store.store_config import StoreConfig
from tests.jobs.one_node import run
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.sim.simulated_time import freezer


def test_defaults_match_the_modules_that_use_them() -> None:
    parts = {
        "admission": 1,
        "admission_slots": 0,
        "audit_bytes": 0,
        "check_bytes_per_s": StoreConfig().check_bytes_per_s,
        "check_interval": StoreConfig().check_interval_s,
        "closed_lag": StoreConfig().closed_lag_s,
        "dead_after": DEAD_AFTER_S,
        **{f"enable_{name}": getattr(Shortcuts(), name) for name in Shortcuts.__struct_fields__},
        "fold_percent": 100 * StoreConfig().fold_share,
        "merge_after": 0,
        "password_chars_min": PASSWORD_CHARS_MIN,
        "postgres_version": 0,
        "rebalance_moves_max": Settings().moves_max,
        "row_pages": RowPagePolicy.AHEAD,
        "idle_in_transaction_session_timeout": 0,
        "isolation_mode": 0,
        "statement_timeout": 0,
        "snapshot_bytes_per_s": StoreConfig().snapshot_bytes_per_s,
        "statistics_percent": table_statistics.PERCENT_DEFAULT,
        "version": formats.CLUSTER,
        "version_age": version_holds.AGE_S,
        "version_hold": version_holds.HOLD_S,
    }
    assert {name: setting.default for name, setting in CLUSTER_SETTINGS.items()} == parts
    assert NEW_CLUSTER_VALUES["merge_after"] == cold_ranges.REST_S
    assert all(setting.read(setting.spelled(setting.default)) == setting.default for setting in CLUSTER_SETTINGS.values())


@generated(data=st.data(), name=st.sampled_from(sorted(CLUSTER_SETTINGS)))
def test_formatted_values_parse_to_the_same_value(data: st.DataObject, name: str) -> None:
    setting = CLUSTER_SETTINGS[name]
    value = data.draw(st.integers(int(setting.least) + 1, int(setting.most)))
    assert setting.read(setting.spelled(value)) == value
    if setting.kind is SettingKind.DURATION:
        assert setting.read(setting.spelled(value - 0.25)) == value - 0.25


def test_setting_and_reset_take_effect_while_the_node_runs() -> None:
    given = {
        "check_bytes_per_s": 65_536.0,
        "check_interval": 86_000.0,
        "closed_lag": 1.5,
        "dead_after": 7.0,
        "fold_percent": 3.0,
        "rebalance_moves_max": 3.0,
        "snapshot_bytes_per_s": 131_072.0,
        "version_age": 11.0,
        "version_hold": 12.0,
    }

    async def main() -> None:
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=MemoryEngine())
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            defaults = obeyed(node)
            assert all(given[name] != default for name, default in defaults.items())
            for text in ("SET CLUSTER SETTING {} = {}", "RESET CLUSTER SETTING {}"):
                for name, value in given.items():
                    await execute(node, text.format(name, value if name in ("closed_lag", "dead_after", "version_age") else int(value)))
                assert obeyed(node) == (given if text.startswith("SET") else defaults)
            nursery.cancel_scope.cancel()

    trio.run(main)


def test_a_restarted_node_reads_the_settings_at_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.node.cluster.read_settings.READ_S", 3600.0)

    async def main(is_restart: bool) -> None:
        node = Node(NodeConfig(store=tmp_path, listen=Address("127.0.0.1", 0)))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            if not is_restart:
                await execute(node, "SET CLUSTER SETTING version_hold = 12")
            with trio.fail_after(60):
                while obeyed(node)["version_hold"] != 12:  # noqa: ASYNC110 (the node has no event to wait for)
                    await trio.sleep(0.02)
            nursery.cancel_scope.cancel()

    trio.run(main, False)
    trio.run(main, True)


def obeyed(node: Node) -> dict[str, float]:
    """Return the values that the parts of a node currently use."""
    assert node.parts is not None
    parts = node.parts
    sent, taken = parts.store.snapshot_rates
    assert sent.bytes_per_s == taken.bytes_per_s
    return {
        "check_bytes_per_s": parts.store.consistency.throttle.bytes_per_s,
        "check_interval": parts.store.consistency.interval_s,
        "closed_lag": parts.store.closed_timestamps._issued.lag_s,
        "dead_after": parts.coordinator._dead_after_s,
        "fold_percent": 100 * parts.store.folding.share,
        "rebalance_moves_max": parts.coordinator._settings.moves_max,
        "snapshot_bytes_per_s": sent.bytes_per_s,
        "version_age": parts.version_holds.age_s,
        "version_hold": parts.version_holds.limit_s,
    }


async def execute(node: Node, text: str) -> None:
    assert node.parts is not None
    (statement,) = node.parts.executor.prepare(text)
    await node.parts.executor.run(SessionState(), statement, [])


def test_all_nodes_follow_a_statement_when_it_returns(tmp_path: Path) -> None:
    async def body(hosts: Hosts) -> None:
        source = await hosts.start(Host("source", Address("10.0.1.1", 7432), postgres_version="18"))
        await run(source, f"SET CLUSTER SETTING isolation_mode = 'postgres'; BACKUP CLUSTER INTO '{tmp_path}'")
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        nodes = [first, *[await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), first) for at, name in ((2, "b"), (3, "c"))]]
        await until(lambda: has_replicas(first, {1, 2, 3}))
        for text, wanted in (
            (f"RESTORE CLUSTER FROM '{tmp_path}'", {"postgres_version": "18", "isolation_mode": "postgres"}),
            ("RESET CLUSTER SETTING isolation_mode", {"postgres_version": "18"}),
        ):
            await run(nodes[1], text)
            assert [host.parts.sessions.default_settings for host in nodes] == [wanted] * 3
        # A node that does not answer delays the statement only for a while.
        freezer().freeze(nodes[2].task)
        with trio.fail_after(SPREAD_S + 3):
            await run(nodes[1], "RESET CLUSTER SETTING postgres_version")
        freezer().thaw(nodes[2].task)
        assert first.parts.sessions.default_settings == {}

    simulate(body)
