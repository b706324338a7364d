"""Runs PgBouncer and HAProxy with the configurations of docs/operations/proxies.md.  Only addresses and paths are replaced."""

import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from tests.deployment.deployment_pages import blocks
from tests.deployment.loopback import free_ports, wait_until

PAGE = "proxies.md"


def program(name: str) -> str:
    found = shutil.which(name, path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    return found or pytest.skip(f"needs {name}")


@contextlib.contextmanager
def _running(command: Sequence[str], files: Mapping[str, str], folder_of_page: str, port: int) -> Iterator[int]:
    """Run a program in a new folder with these files, and yield its port once that is open."""
    # PgBouncer refuses to run as root, and another user cannot enter pytest's folders.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory(prefix="dsdb-proxy-") as folder:
        for name, text in files.items():
            Path(folder, name).write_text(text.replace(folder_of_page, folder))
        for path in (folder, *Path(folder).iterdir()) if user else ():
            shutil.chown(path, user)
        log = Path(folder, "log")
        with log.open("w") as output, subprocess.Popen(command, cwd=folder, user=user, stdout=output, stderr=output) as process:

            def listens() -> bool:
                assert process.poll() is None
                with socket.socket() as probe:
                    return probe.connect_ex(("127.0.0.1", port)) == 0

            try:
                wait_until(listens)
                yield port
            finally:
                process.kill()
                print(log.read_text())


def _without(text: str, *words: str) -> str:
    return "".join(line for line in text.splitlines(keepends=True) if not any(word in line for word in words))


def haproxy(ports: Sequence[int], authority: Path | None = None) -> contextlib.AbstractContextManager[int]:
    """Run HAProxy before the nodes at three ports.  authority: the certificate of theirs, if they use TLS."""
    (port,) = free_ports(1)
    text = blocks(PAGE, "HAProxy", "haproxy")[0].replace("127.0.0.1:5432", f"127.0.0.1:{port}")
    for number, node_port in enumerate(ports, 1):
        text = text.replace(f"db{number}:7432", f"127.0.0.1:{node_port}")
    assert ":7432" not in text
    files = {"haproxy.cfg": text, "ca.crt": authority.read_text()} if authority else {"haproxy.cfg": _without(text, "check-ssl")}
    return _running([program("haproxy"), "-db", "-n", "100", "-f", "haproxy.cfg"], files, "/etc/haproxy", port)


def pgbouncer(node_port: int, authority: Path | None = None, **changed: str | None) -> contextlib.AbstractContextManager[int]:
    """Run PgBouncer before a node.  changed: other values of options; None for PgBouncer's default."""
    (port,) = free_ports(1)
    text = blocks(PAGE, "PgBouncer", "ini")[0].replace("host=db1 port=7432", f"host=127.0.0.1 port={node_port}")
    assert "db1" not in text
    changed["listen_port"] = str(port)
    text = _without(text, *(f"{name} =" for name in changed), *(() if authority else ("server_tls",)))
    text += "".join(f"{name} = {value}\n" for name, value in changed.items() if value is not None)
    files = {"pgbouncer.ini": text, "userlist.txt": blocks(PAGE, "PgBouncer", "text")[0]}
    files |= {"ca.crt": authority.read_text()} if authority else {}
    return _running([program("pgbouncer"), "pgbouncer.ini"], files, "/etc/pgbouncer", port)
