"""Starts the nodes of a released version, and runs statements at them."""

import subprocess
import sys

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from tests.released.sources import source_of


def released_launcher(commit: str) -> tuple[str, ...]:
    """Return the command of a release."""
    try:
        source = source_of(commit)
    except subprocess.CalledProcessError:
        pytest.skip(f"this clone lacks commit {commit}")
    return ("env", "-C", str(source), sys.executable, "-m", "dsdb.cli")


def run(node: NodeProcess, text: str) -> list[tuple[object, ...]]:
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        cursor = connection.execute(text)
        return cursor.fetchall() if cursor.description else []
