"""The settings of a machine's nodes follow from those of `dsdb start`, and no store is ever left without its process."""

from pathlib import Path

import pytest

import dsdb
from dsdb.cli.machine import layout
from dsdb.cli.machine.messages import ProcessSettings, decode_settings, encode_settings
from dsdb.env import Address
from dsdb.node.node_config import NodeConfig, PythonConfig, StartError


def members(config: NodeConfig, count: int) -> list[NodeConfig]:
    addresses = [Address(config.listen.host, port) for port in layout.own_ports(config, count)]
    return layout.member_configs(config, "m", config.listen, addresses)


def store_with(directory: Path, *numbers: int) -> Path:
    for number in numbers:
        (layout.store_of(directory, number) / "db").mkdir(parents=True)
    return directory


def test_processes_share_the_memory_and_the_machine_but_no_store_or_port() -> None:
    config = NodeConfig(
        store=Path("data"),
        listen=Address("0.0.0.0", 7432),
        advertise=Address("db1", 9000),
        http=Address("0.0.0.0", 7434),
        join=(Address("db2", 9000),),
        waits_for_init=True,
        locality=(("zone", "a"),),
        cache_bytes=300 << 20,
        query_bytes=900 << 20,
        python=PythonConfig(workers=2),
    )
    found = members(config, 3)
    assert [str(one.store) for one in found] == ["data", "data/processes/2", "data/processes/3"]
    assert [(one.listen.port, str(one.advertise)) for one in found] == [(7433, "db1:9001"), (7435, "db1:9003"), (7436, "db1:9004")]
    assert [one.locality for one in found] == [(("zone", "a"), ("machine", "m"), ("process", number)) for number in "123"]
    assert {(one.cache_bytes >> 20, one.rows_cache_bytes >> 20, one.query_bytes >> 20, one.python) for one in found} == {
        (100, 128, 300, PythonConfig(workers=1))
    }
    assert [(one.http, one.join, one.waits_for_init) for one in found] == [
        (config.http, config.join, True),
        *[(None, (Address("db1", 9001),), False)] * 2,
    ]


@pytest.mark.parametrize(("cores", "count", "each"), [(64, 4, 16), (8, 3, 3), (8, 8, 2), (2, 2, 2), (1, 2, 1)])
def test_processes_share_the_cores(cores: int, count: int, each: int) -> None:
    assert [one.cores for one in members(NodeConfig(cores=cores), count)] == [each] * count


def test_the_operator_may_name_the_machine() -> None:
    assert members(NodeConfig(locality=(("machine", "own"),)), 2)[1].locality == (("machine", "own"), ("process", "2"))


def test_a_store_keeps_the_name_of_its_machine_and_two_stores_have_two(tmp_path: Path) -> None:
    config = NodeConfig(store=tmp_path)
    name = layout.machine_name(config)
    assert layout.machine_name(config) != name
    layout.record_machine_name(tmp_path, name)
    assert layout.machine_name(config) == name


def test_every_store_gets_its_process(tmp_path: Path) -> None:
    config = NodeConfig(store=store_with(tmp_path, 1, 15))
    layout.store_of(tmp_path, 16).mkdir()  # its process never joined
    assert [layout.process_count(config, wanted) for wanted in (None, "15", "16")] == [15, 15, 16]
    assert layout.process_count(config, "auto") >= 15
    with pytest.raises(StartError, match=r"has 15 processes.*say --processes 15 or more"):
        layout.process_count(config, "14")
    with pytest.raises(dsdb.OperationalError, match="has 15 processes"):
        dsdb.connect(str(tmp_path))


def test_a_machine_without_its_first_store_founds_no_second_cluster(tmp_path: Path) -> None:
    with pytest.raises(StartError, match="lacks the data of process 1"):
        layout.process_count(NodeConfig(store=store_with(tmp_path, 2)), None)


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        (NodeConfig(query_bytes=100 << 20), "at least 128 MiB"),
        (NodeConfig(locality=(("process", "x"),)), "leave it out of --locality"),
        (NodeConfig(listen=Address("127.0.0.1", 65_534)), "choose a lower one"),
        (NodeConfig(advertise=Address("127.0.0.1", 65_535)), "choose a lower one"),
    ],
)
def test_options_that_do_not_fit_several_processes_are_refused(config: NodeConfig, reason: str) -> None:
    assert layout.process_count(config, "1") == 1
    with pytest.raises(StartError, match=reason):
        layout.process_count(config, "2")


@pytest.mark.parametrize("text", ["0", "-1", "257", "1.5", "", "all"])
def test_a_bad_number_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="expected auto or a number"):
        layout.checked_count(text)


def test_a_member_gets_its_settings_unchanged() -> None:
    node = NodeConfig(store=Path("a\n\udcff"), certs_dir=Path("certs"), dead_after_s=float("inf"), python=PythonConfig())
    settings = ProcessSettings(node=members(node, 2)[0], stall_limit_s=0.0, log_level="info", log_format="json", log_stderr=True)
    [line] = encode_settings(settings).splitlines(keepends=True)
    assert decode_settings(line) == settings
