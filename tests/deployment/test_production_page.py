"""Follows docs/operations/production.md: a shell runs its commands, with only hosts, ports and paths replaced."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from dsdb.cli.deployment.option_sources import without_options
from tests.deployment.deployment_pages import PAGES
from tests.deployment.loopback import PATIENCE_S, free_ports
from tests.driver.manual_examples import FILE_NAME, examples

HOSTS = ("db1", "db2", "db3", "db4")
ON_HOSTS = re.compile(r"^# on (.*)\n", re.MULTILINE)
"""The comment that names the hosts of the commands after it."""


class Site:
    """The workstation and the hosts of the page, in one directory and at ports of 127.0.0.1."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        # In ascending order, so that addresses sort as the names of the hosts do.
        names = [f"{host}.example.com:{port}" for port in (7432, 7480) for host in HOSTS]
        self._addresses = {name: f"127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)))}
        self._exports = ""
        self._nodes: dict[str, subprocess.Popen[str]] = {}
        self._environment = {name: value for name, value in without_options().items() if not name.startswith(("DSDB_", "PG"))}
        self._environment |= {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}", "no_proxy": "*"}

    def run(self, language: str, text: str) -> str:
        """Run a block, and return what it prints, with the hosts' names in place of their addresses."""
        printed = ""
        if language == "kill":
            self._kill(self._nodes.pop(text))
        elif language == "python":
            named = FILE_NAME.match(text)
            assert named, "a program begins with the name of its file"
            (self._folder / named[1]).write_text(self._replaced(text))
        elif language == "sql":
            printed = self._shell(f"dsdb sql \"$URL\" <<'SQL'\n{text}SQL\n")
        elif text.startswith("export "):
            self._exports += text
        elif ON_HOSTS.match(text):
            parts = ON_HOSTS.split(text)
            for hosts, commands in zip(parts[1::2], parts[2::2]):
                printed += "".join(self._on_host(host, commands) for host in re.findall(r"db\d", hosts))
        else:
            printed = self._shell(text)
        for name, address in self._addresses.items():
            printed = printed.replace(address, name)
        return printed

    def close(self) -> None:
        """Kill the nodes."""
        for node in self._nodes.values():
            self._kill(node)

    def _on_host(self, host: str, commands: str) -> str:
        if not commands.startswith("dsdb start"):
            return self._shell(commands, host)
        if not (config := self._folder / f"{host}.toml").exists():
            config.write_text(self._options_of(host))
        with (self._folder / f"{host}.out").open("w") as output:
            self._nodes[host] = self._launch(self._replaced(commands, host), output.fileno())
        return ""

    def _options_of(self, host: str) -> str:
        """Return db1's options as a copy of them reads on another host."""
        text = (self._folder / "db1.toml").read_text().replace(f"{self._folder}/db1", f"{self._folder}/{host}")
        for option, port in (("listen", 7432), ("http", 7480)):
            address = self._addresses[f"{host}.example.com:{port}"]
            text = re.sub(f"(?m)^{option} = .*", f'{option} = "{address}"', text)
        return text

    def _replaced(self, text: str, host: str = "") -> str:
        text = text.replace("0.0.0.0", f"{host}.example.com")
        for name, address in self._addresses.items():
            text = text.replace(name, address)
        paths = {
            "/etc/dsdb/certs": f"{host}-certs",
            "/etc/dsdb/dsdb.toml": f"{host}.toml",
            "/etc/dsdb/backup.key": "backup.key",
            "/var/lib/dsdb": host,
            "/backups": "backups",
        }
        text = re.sub("|".join(paths), lambda found: str(self._folder / paths[found[0]]), text)
        return re.sub(r"db\d\.example\.com", "127.0.0.1", text)

    def _launch(self, commands: str, output: int) -> subprocess.Popen[str]:
        return subprocess.Popen(
            ["bash", "-e", "-o", "pipefail", "-c", commands],
            cwd=self._folder,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def _shell(self, commands: str, host: str = "") -> str:
        with self._launch(self._replaced(commands if host else self._exports + commands, host), subprocess.PIPE) as shell:
            try:
                printed = shell.communicate(timeout=2 * PATIENCE_S)[0]
            finally:
                if shell.returncode is None:
                    self._kill(shell)
        assert shell.returncode == 0, f"{commands}\n{printed}"
        return printed

    @staticmethod
    def _kill(process: subprocess.Popen[str]) -> None:
        """Kill a shell with all that it has started."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def _words(text: str) -> list[str]:
    """Return the lines of an output without the widths of its columns, which depend on the replaced addresses."""
    return [" ".join(re.sub(r"([-─])\1+", r"\1", line).split()) for line in text.rstrip().splitlines()]


@pytest.mark.long
@pytest.mark.skipif(not (shutil.which("curl") and shutil.which("openssl")), reason="the page needs curl and openssl")
def test_an_operator_can_follow_the_page(tmp_path: Path) -> None:
    with contextlib.closing(Site(tmp_path)) as site:
        for line, language, text, output in examples(PAGES / "production.md"):
            printed = site.run(language, text)
            if output is not None:
                shown = ["(?:.*\n)*" if one == "…" else re.escape(one).replace("…", ".*") + "\n" for one in _words(output)]
                assert re.fullmatch("".join(shown), "".join(f"{one}\n" for one in _words(printed))), f"line {line} prints:\n{printed}"
