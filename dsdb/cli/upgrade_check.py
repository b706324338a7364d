"""`dsdb node upgrade-check`: says whether a node may stop now, as before each step of a rolling restart.

Every range must be served, up to date and without work under way on every other node.  Nodes of the first release have
fewer columns in system tables, which then count as being in order.
"""

import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.operator_session import EXIT_REFUSED, OperatorSession, print_table
from dsdb.cli.url_options import url_argument
from dsdb.sql.text.plurals import counted

FREE_BYTES_MIN = 512 << 20
"""Free space that a node needs to receive writes that it missed."""
NAMED_MAX = 5
"""Ranges or nodes that a sentence names."""
SILENT_NODE_ADVICE = "wait if it has just started; otherwise start it, or decommission it"
"""The coordinator asks a silent node only once a second, so one that has restarted counts as silent a little longer."""

Row = dict[str, Any]


@click.command("upgrade-check")
@url_argument(is_default_of_option=True)
@certs_dir_option
def upgrade_check(url: str) -> None:
    """Say whether any one node may stop now without a pause, as in a rolling restart.

    The exit code is 0 if so, 1 if not, with the reasons, and 2 if the cluster does not answer.
    """
    with OperatorSession(url) as asking:
        nodes = asking.records("SELECT * FROM system.nodes ORDER BY node_id")
        columns = ("node_id", "address", "is_live", "state", "behind", "version")
        print_table(("node", "address", "live", "state", "behind", "version"), [[node.get(name) for name in columns] for node in nodes])
        ranges = asking.records("SELECT * FROM system.ranges")
        stores = asking.records("SELECT * FROM system.stores ORDER BY node_id")
        found = [
            *node_problems(nodes),
            *range_problems(ranges, {node["node_id"] for node in nodes if node["is_live"]}),
            *link_problems(stores),
            *disk_problems(stores),
            *job_problems(asking.records("SELECT * FROM system.jobs")),
        ]
    for problem in found:
        click.echo(f"- {problem}")
    if found:
        click.echo("Do not stop a node now.")
        sys.exit(EXIT_REFUSED)
    click.echo("Any one node may stop now. Check again before you stop the next one.")


def node_problems(nodes: Sequence[Row]) -> Iterator[str]:
    """Say which nodes are down, draining or behind."""
    for node in nodes:
        name, state = f"node {node['node_id']}", node["state"]
        if state == "decommissioned":
            continue
        if not node["is_live"]:
            yield f"{name} does not answer: {SILENT_NODE_ADVICE}"
        elif state == "draining":
            yield f"{name} is draining: restart it if that is due, and then recommission it"
        elif state not in ("active", None):
            yield f"{name} is {state}: wait until it has left, or recommission it"
        elif node.get("behind", 0) is None:
            yield f"it is not known yet whether {name} has all data: wait"
        elif node.get("behind"):
            yield f"{name} still lacks data of {counted(node['behind'], 'replica')}: wait"


def range_problems(ranges: Iterable[Row], live: set[int]) -> Iterator[str]:
    """Say which ranges would lose their quorum without one more node."""
    single, weak = [], []
    for row in ranges:
        replicas = _node_ids(row["replicas"])
        serving = (replicas & live) - _node_ids(row.get("quarantined"))
        if len(replicas) == 1:
            single.append(row["range_id"])
        elif 2 * (len(serving) - 1) <= len(replicas):
            weak.append(row["range_id"])
    if single:
        advice = "use three nodes" if len(live) < 3 else "check `replicas` in the placement of its table, or wait for more replicas"
        yield f"{counted(len(single), 'range')} with one replica ({_named(single)}) would pause with its node: {advice}"
    if weak:
        yield f"{counted(len(weak), 'range')} ({_named(weak)}) would lose the quorum with one more node: wait, or add a node"


def link_problems(stores: Iterable[Row]) -> Iterator[str]:
    """Say which links are broken.  If the node that relays for one stops, its ends lose each other."""
    for store in stores:
        if store.get("broken_links"):
            yield f"node {store['node_id']} reaches node {store['broken_links']} only through another node: mend the network"


def disk_problems(stores: Iterable[Row]) -> Iterator[str]:
    """Say which disks are full or nearly so, and which nodes are slow."""
    for store in stores:
        free = None if not store["capacity_bytes"] else store["capacity_bytes"] - store["used_bytes"]
        if store["liveness"] == "full":
            yield f"the disk of node {store['node_id']} is full"
        elif store.get("why_slow"):
            yield f"node {store['node_id']} is slow: {store['why_slow']}"
        elif store["liveness"] == "slow":
            yield f"node {store['node_id']} is overloaded, or its disk is slow"
        elif free is not None and free < FREE_BYTES_MIN and store["liveness"] == "live":
            yield f"the disk of node {store['node_id']} has only {free >> 20} MiB left: free at least {FREE_BYTES_MIN >> 20} MiB"


def job_problems(jobs: Iterable[Row]) -> Iterator[str]:
    """Say which schema changes are not finished."""
    for job in jobs:
        if job["kind"] == "schema change" and job.get("ended_at") is None:
            yield f"a schema change is not finished: {job['what']}"


def _node_ids(text: str | None) -> set[int]:
    return {int(part) for part in (text or "").strip("{}").split(",") if part}


def _named(numbers: Sequence[int]) -> str:
    return ", ".join(map(str, numbers[:NAMED_MAX])) + (", …" if len(numbers) > NAMED_MAX else "")
