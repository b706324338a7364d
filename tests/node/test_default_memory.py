"""The default budgets of a node follow the memory of its machine or container."""

import os

import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli import start
from dsdb.node import embedded
from dsdb.node.node_config import PROCESS_BYTES

GIB = 1 << 30


def started_config(monkeypatch, memory, *options):
    found = []
    monkeypatch.setattr(os, "umask", lambda mask: mask)
    monkeypatch.setattr(start, "memory_bytes", lambda: memory)
    monkeypatch.setattr(start, "_run_machine", lambda settings, _: found.append(settings.node))
    result = CliRunner().invoke(start.start_command, ["--memory", *options], catch_exceptions=False)
    assert found, result.output
    return found[0]


def budgets(config):
    return config.cache_bytes + config.rows_cache_bytes + 3.5 * config.query_bytes


@pytest.mark.parametrize("gib", [1, 2, 4, 6])
def test_the_default_budgets_fit_into_a_container(monkeypatch, gib):
    assert budgets(started_config(monkeypatch, gib * GIB)) + PROCESS_BYTES < gib * GIB


def test_a_large_machine_and_a_given_option_keep_their_query_memory(monkeypatch):
    assert started_config(monkeypatch, 64 * GIB).query_bytes == GIB
    assert started_config(monkeypatch, GIB, "--query-memory", "2048").query_bytes == 2 * GIB


def test_the_default_is_enough_for_each_process(monkeypatch):
    assert started_config(monkeypatch, 2 * GIB, "--processes", "4").query_bytes == 4 * 64 << 20


def test_an_embedded_node_fits_into_a_container(monkeypatch):
    configs, node_class = [], embedded.Node
    monkeypatch.setattr(embedded, "memory_bytes", lambda: GIB)
    monkeypatch.setattr(embedded, "Node", lambda config: configs.append(config) or node_class(config))
    dsdb.connect().close()
    assert budgets(configs[0]) + PROCESS_BYTES < GIB
