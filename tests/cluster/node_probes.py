"""Asks node processes for their health and metrics, and why they cannot start."""

import json
import ssl
import subprocess
import sys
import urllib.request

from dsdb.cli.processes import NodeProcess
from tests.cluster.cut_cluster import PATIENCE_S, wait_equal


def metric(node: NodeProcess, name: str) -> float:
    with urllib.request.urlopen(f"http://{node.http_address}/metrics", timeout=PATIENCE_S) as response:
        return next(float(line.split()[1]) for line in response if line.startswith(f"{name} ".encode()))


def ranges_without_quorum(node: NodeProcess) -> float:
    return metric(node, "dsdb_ranges_without_quorum")


def run_start(*arguments: str) -> tuple[int, str]:
    """Run a `dsdb start` that should fail, and return its exit code and output."""
    command = [sys.executable, "-m", "dsdb.cli", "start", "--http", "off", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    said = done.stdout + done.stderr
    assert "Traceback" not in said
    return done.returncode, said


def wait_healthy(base: str, context: ssl.SSLContext | None = None) -> dict[str, object]:
    """Return the first answer of /health without an error.  A busy node answers 503."""
    body: dict[str, object] = {}

    def status() -> int:
        try:
            with urllib.request.urlopen(f"{base}/health", timeout=PATIENCE_S, context=context) as response:
                body.update(json.load(response))
                return response.status
        except urllib.error.HTTPError as error:
            with error:
                return error.code

    wait_equal(status, 200)
    return body
