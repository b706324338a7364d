"""Options of `dsdb start` come from the command line, the environment or a file, and errors name their source."""

import os
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from dsdb.cli.deployment.option_sources import without_options
from dsdb.cli.start import start_command


@pytest.fixture(autouse=True)
def _own_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in [name for name in os.environ if name.startswith("DSDB_")]:
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)


def options_of(*arguments: str) -> dict[str, Any]:
    return start_command.make_context("start", list(arguments)).params


def test_the_command_line_overrides_variables_which_override_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("etc").mkdir()
    Path("etc/dsdb.toml").write_text(
        'store = "data"\ncache = 1\nquery-memory = 100\ndead-after = 10\ninsecure = true\npython = true\n'
        'join = ["a:1", "b:2"]\nhttp-origin = ["https://a", "https://b"]\nlocality = { zone = "a", rack = 7 }\n'
    )
    for name, value in {"CONFIG": "etc/dsdb.toml", "CACHE": "2", "QUERY_MEMORY": "200", "PYTHON": "false", "DEAD_AFTER": ""}.items():
        monkeypatch.setenv(f"DSDB_{name}", value)
    assert options_of("--cache", "3").items() >= {
        "store": Path("etc/data"),
        "cache": 3,
        "query_memory": 200,
        "dead_after": 10.0,
        "insecure": True,
        "python": False,
        "join": "a:1,b:2",
        "http_origin": ("https://a", "https://b"),
        "locality": "zone=a,rack=7",
        "listen": "127.0.0.1:7432",
    }.items()  # fmt: skip


@pytest.mark.parametrize(
    ("text", "variables", "said"),
    [
        ("query_memory = 100", {}, "dsdb.toml has the unknown key 'query_memory'; did you mean query-memory?"),
        ("[node]\ncache = 1", {}, "unknown key 'node'; the keys are the options of --help, without a [section]"),
        ('config = "other.toml"', {}, "unknown key 'config'"),
        ("store = /var/lib", {}, "dsdb.toml is not valid TOML: Invalid value (at line 1, column 9)"),
        ("cache = 1.5", {}, "Invalid value for cache in dsdb.toml: '1.5' is not a whole number of MiB"),
        ("cache = true", {}, "Invalid value for cache in dsdb.toml: expected a number, not True"),
        ('insecure = "no"', {}, "Invalid value for insecure in dsdb.toml: expected true or false"),
        ('store = ""', {}, "Invalid value for store in dsdb.toml: expected a path in quotes"),
        ('listen = ["a", "b"]', {}, "Invalid value for listen in dsdb.toml: expected a text in quotes"),
        ("listen = 7432", {}, "(--listen from listen in dsdb.toml)"),
        ("", {"DSDB_QUERY_MEMORY": "1"}, "Invalid value for DSDB_QUERY_MEMORY: 1 is not in the range x>=64"),
        ("", {"DSDB_INSECURE": "perhaps"}, "Invalid value for DSDB_INSECURE"),
        ("", {"DSDB_LOCALITY": "zone=a,b"}, "'b' is not a locality: expected KEY=VALUE (--locality from DSDB_LOCALITY)"),
        ("insecure = true", {"DSDB_NODE_CERTS_DIR": "c"}, "(--certs-dir from DSDB_NODE_CERTS_DIR; --insecure from insecure in dsdb.toml)"),
        ('advertise = "n1"', {"DSDB_CERTS_DIR": "c"}, "nodes read DSDB_NODE_CERTS_DIR, and only clients DSDB_CERTS_DIR"),
    ],
)
def test_an_error_names_its_source(text: str, variables: dict[str, str], said: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "umask", lambda _: pytest.fail("the node starts"))
    Path("dsdb.toml").write_text(text)
    found = CliRunner().invoke(start_command, ["--config", "dsdb.toml"], env=variables)
    assert (found.exit_code, said in found.output) == (2, True), found.output


def test_variables_of_kubernetes_and_of_clients_set_nothing(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    defaults = options_of()
    links = "PORT SERVICE_HOST SERVICE_PORT SERVICE_PORT_HTTP PORT_7432_TCP PORT_7432_TCP_ADDR PORT_7432_TCP_PORT PORT_7432_TCP_PROTO"
    for service in ("DSDB", "DSDB_HTTP", "DSDB_CLIENTS"):
        for name in links.split():
            monkeypatch.setenv(f"{service}_{name}", "tcp://127.0.0.1:7432")
    for name in ("DSDB_CERTS_DIR", "DSDB_PASSWORD", "DSDB_LISTN"):
        monkeypatch.setenv(name, "x")
    assert options_of() == defaults
    assert capsys.readouterr().err == "WARNING: the variable DSDB_LISTN names no option and is ignored; did you mean DSDB_LISTEN?\n"


def test_nodes_of_the_demo_and_of_tests_ignore_the_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    defaults = options_of()
    monkeypatch.setenv("DSDB_JOIN", "127.0.0.1:1")
    monkeypatch.setenv("DSDB_CONFIG", "missing.toml")
    monkeypatch.setattr(os, "environ", without_options())
    assert options_of() == defaults
