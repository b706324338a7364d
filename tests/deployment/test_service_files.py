"""The commands in docs/deployment run three nodes on the loopback.  Only host names, ports and paths are replaced."""

import configparser
import json
import os
import re
import shlex
import shutil
import signal
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml

from dsdb.cli.start import CLEAN_STOP_S, start_command
from tests.deployment.deployment_pages import DOCS, PAGES, blocks
from tests.deployment.loopback import PATIENCE_S, free_ports, wait_until

SERVICE_LINKS = {"DSDB_PORT": "tcp://127.0.0.1:1", "DSDB_CLIENTS_PORT_7432_TCP": "tcp://127.0.0.1:1", "DSDB_CLIENTS_SERVICE_PORT_SQL": "1"}
"""Some of the variables that Kubernetes gives to each pod."""


class Site:
    """Three machines, as directories and ports of this one."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.hosts: Sequence[str] = ()
        ports = free_ports(6)
        self.ports, self.http_ports = ports[:3], ports[3:]
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("DSDB_")}

    def local(self, text: str, number: int = 0) -> str:
        """Replace the addresses and paths in a text, as one of the machines sees them."""
        ports = {f"{host}:7432": port for host, port in zip(self.hosts, self.ports)}
        ports |= {f"127.0.0.1:{7432 + step}": port for step, port in enumerate(self.ports)}
        ports |= {f"127.0.0.1:{7480 + step}": port for step, port in enumerate(self.http_ports)}
        ports |= {"0.0.0.0:7432": self.ports[number], "0.0.0.0:7480": self.http_ports[number]}
        # An unknown address is a KeyError, so that nothing is sent elsewhere.
        text = re.sub(r"[\w.-]+:74\d\d\b", lambda found: f"127.0.0.1:{ports[found[0]]}", text)
        for path, own in (("/var/lib/dsdb", f"data{number}"), ("/etc/dsdb/certs", "node-certs"), ("/etc/dsdb/", f"etc{number}-")):
            text = text.replace(path, str(self.home / own))
        return text

    def _popen(self, words: Sequence[str], variables: Mapping[str, str], number: int, **streams: Any) -> "subprocess.Popen[bytes]":
        assert Path(words[0]).name == "dsdb", words
        environment = self._environment | {name: self.local(value, number) for name, value in variables.items()}
        return subprocess.Popen(["dsdb", *(self.local(word, number) for word in words[1:])], env=environment, cwd=self.home, **streams)

    def start(self, number: int, words: Sequence[str], variables: Mapping[str, str]) -> None:
        with (self.home / f"output{number}").open("ab") as output:
            self.nodes[number] = self._popen(words, variables, number, stdout=output, stderr=output)

    def stop(self, number: int) -> None:
        self.nodes[number].terminate()
        assert self.nodes[number].wait(PATIENCE_S) == 0

    def output(self, number: int) -> str:
        return (self.home / f"output{number}").read_text()

    def run(self, words: Sequence[str], variables: Mapping[str, str] | None = None, *, code: int = 0) -> str:
        if list(words[1:3]) == ["cert", "create-node"]:
            assert set(self.hosts) <= set(words)
            words = [*words, "127.0.0.1"]
        with self._popen(words, variables or {}, 0, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            said = process.communicate()[0].decode()
        assert process.returncode == code, said
        return said

    def probe(self, number: int, path: str, scheme: str = "http") -> int | None:
        """Return the status of a probe; None if the port is closed."""
        context = ssl.create_default_context(cafile=self.home / "certs/ca.crt") if scheme == "https" else None
        try:
            with urllib.request.urlopen(f"{scheme}://127.0.0.1:{self.http_ports[number]}{path}", context=context) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as error:
            error.close()
            return error.code
        except OSError:
            return None

    def wait_for(self, status: int, path: str, scheme: str = "http", numbers: Sequence[int] = (0, 1, 2)) -> None:
        def holds() -> bool:
            for number in numbers:
                assert self.nodes[number].poll() is None, self.output(number)
            return all(self.probe(number, path, scheme) == status for number in numbers)

        wait_until(holds)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    made = Site(tmp_path)
    yield made
    for node in made.nodes.values():
        node.kill()
        node.wait()


def commands(page: str, heading: str) -> list[list[str]]:
    """Return the dsdb commands of a section, also those that run in a pod."""
    lines = [line.rpartition(" -- ")[2] for block in blocks(page, heading, "sh") for line in block.splitlines()]
    return [shlex.split(line) for line in lines if line.startswith("dsdb ")]


def image() -> tuple[list[str], dict[str, str]]:
    """Return the program and the variables of the Dockerfile."""
    text = (DOCS / "Dockerfile").read_text()
    (entrypoint,) = map(json.loads, re.findall(r"^ENTRYPOINT (.*)$", text, re.MULTILINE))
    return entrypoint[entrypoint.index("--") + 1 :], dict(re.findall(r"^ENV (\w+)=(.*)$", text, re.MULTILINE))


def test_the_pages_list_every_option_and_the_file_is_valid(tmp_path: Path) -> None:
    page = (PAGES / "commands.md").read_text()
    assert [option.opts for option in start_command.params if f"`{option.opts[0]}" not in page] == []
    (tmp_path / "dsdb.toml").write_text(blocks("deployment.md", "Options", "toml")[0])
    assert start_command.make_context("start", ["--config", str(tmp_path / "dsdb.toml")]).params["locality"] == "region=eu,zone=a"


def test_the_package_runs_as_a_module() -> None:
    done = subprocess.run([sys.executable, "-m", "dsdb", "--version"], check=True, capture_output=True, text=True)
    assert done.stdout.startswith("dsdb, version ")


@pytest.mark.long
def test_the_commands_of_the_first_page(site: Site) -> None:
    for number, words in enumerate(commands("deployment.md", "Starting and stopping nodes")):
        defaults = {"DSDB_LISTEN": "127.0.0.1:7432", "DSDB_HTTP": "127.0.0.1:7480"}
        site.start(number, words, defaults | {"DSDB_LOG_LEVEL": "error"})
        site.wait_for(200, "/health", numbers=[number])
    site.stop(1)
    site.stop(0)
    log = (site.home / "n2/dsdb.log").read_text().splitlines()
    assert [line.partition(" INFO ")[2] for line in log if " INFO " in line] == ["dsdb: the process ends with code 0"]

    heading = "The same command on every node"
    variables = dict(re.findall(r"export (\w+)=(.*)", blocks("deployment.md", heading, "sh")[0]))
    *starts, init = commands("deployment.md", heading)
    for number, words in enumerate(starts[:2]):
        site.start(number, words[:-1], variables)
    site.wait_for(200, "/health/live", numbers=[0, 1])
    assert "Not all nodes of --join have answered" in site.run([*init, "--timeout", "1"], code=2)
    with pytest.raises(psycopg.OperationalError, match="waits for `dsdb init`"):
        psycopg.connect(host="127.0.0.1", port=site.ports[0], user="root")
    site.stop(1)
    for number in (1, 2):
        site.start(number, starts[number][:-1], variables)
    assert "The cluster is founded." in site.run(init)
    site.wait_for(200, "/health/ready")


@pytest.mark.long
def test_the_systemd_unit(site: Site) -> None:
    unit = configparser.ConfigParser(interpolation=None)
    unit.read(DOCS / "dsdb.service")
    assert float(unit["Service"]["TimeoutStopSec"]) > CLEAN_STOP_S
    assert unit["Service"]["OOMPolicy"] == "continue"
    site.hosts = ("db1", "db2", "db3")
    *certificates, init, query = commands("services.md", "systemd")
    for words in certificates:
        site.run(words)
    starts = [shlex.split(unit["Service"]["ExecStart"].replace("%H", host)) for host in site.hosts]
    site.run(starts[0], code=int(unit["Service"]["RestartPreventExitStatus"]))  # its file is missing
    for number, words in enumerate(starts):
        Path(site.local("/etc/dsdb/dsdb.toml", number)).write_text(site.local((DOCS / "dsdb.toml").read_text(), number))
        site.start(number, words, {})
    site.wait_for(200, "/health/live", "https")
    assert "Refused: " in site.run(init[:3], code=1), "only the holder of a node's certificate may found"
    assert "The cluster is founded." in site.run(init)
    site.wait_for(200, "/health/ready", "https")
    site.nodes[1].send_signal(signal.Signals["SIG" + unit["Service"]["ExecReload"].split()[1].lstrip("-")])
    site.run(query)
    site.stop(1)
    site.start(1, starts[1], {})
    site.wait_for(200, "/health/ready", "https")
    site.run(query)


@pytest.mark.long
@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="needs systemd")
def test_systemd_finds_no_mistake_in_the_unit(tmp_path: Path) -> None:
    text = (DOCS / "dsdb.service").read_text().replace("/opt/dsdb/bin/dsdb", sys.executable)
    (tmp_path / "dsdb.service").write_text(text.replace("/bin/kill", shutil.which("kill") or sys.executable))
    done = subprocess.run(["systemd-analyze", "verify", tmp_path / "dsdb.service"], check=False, capture_output=True, text=True)
    assert (done.returncode, [line for line in done.stderr.splitlines() if "dsdb" in line]) == (0, [])


@pytest.mark.long
def test_the_compose_file(site: Site) -> None:
    program, variables = image()
    services = yaml.safe_load((DOCS / "compose.yaml").read_text())["services"]
    init = [*program, *services.pop("init")["command"]]
    site.hosts = tuple(services)
    for said in ("The cluster is founded.", "The cluster exists already"):
        for number, service in enumerate(services.values()):
            assert (DOCS / service["build"]["context"] / service["build"]["dockerfile"]).exists()
            site.start(number, [*program, *service["command"]], variables | service["environment"])
        assert said in site.run(init, variables)
        site.wait_for(200, "/health/ready")
        check = site.local(services["db1"]["healthcheck"]["test"][-1])
        wait_until(lambda check=check: subprocess.run([sys.executable, "-c", check], check=False).returncode == 0)
        site.run(*commands("services.md", "Docker Compose"))
        for number in (2, 1, 0):
            site.stop(number)


@pytest.mark.long
def test_the_stateful_set(site: Site) -> None:
    program, variables = image()
    (stateful,) = [one for one in yaml.safe_load_all((DOCS / "kubernetes.yaml").read_text()) if one["kind"] == "StatefulSet"]
    (container,) = stateful["spec"]["template"]["spec"]["containers"]
    pods = [f"{stateful['metadata']['name']}-{number}" for number in range(stateful["spec"]["replicas"])]
    site.hosts = [f"{pod}.{stateful['spec']['serviceName']}" for pod in pods]
    live, ready = (
        (probe["path"], probe["scheme"].lower()) for probe in (container[name]["httpGet"] for name in ("livenessProbe", "readinessProbe"))
    )
    *certificates, init = commands("services.md", "Kubernetes")
    for words in certificates:
        site.run(words)
    variables |= SERVICE_LINKS | {one["name"]: one.get("value", "") for one in container["env"]}
    for number, pod in enumerate(pods):
        own = {name: value.replace("$(POD_NAME)", pod) for name, value in variables.items()}
        site.start(number, [*program, *container["args"]], own)
    site.wait_for(200, *live)
    site.wait_for(503, *ready)
    assert "The cluster is founded." in site.run(init, own)
    site.wait_for(200, *ready)

    # Without the first node and another one, the last is not ready, but must not be restarted.
    for number in (0, 1):
        site.nodes[number].kill()
    site.wait_for(503, *ready, numbers=[2])
    assert site.probe(2, *live) == 200
    site.stop(2)
    lines = [json.loads(line) for line in site.output(2).splitlines()]
    assert list(lines[0]) == list(json.loads(blocks("deployment.md", "Logs", "json")[0]))
    assert lines[-1]["message"] == "the process ends with code 0"
    assert site.output(2) == (site.home / "data2/store/dsdb.log").read_text()
