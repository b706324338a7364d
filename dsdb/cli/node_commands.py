"""`dsdb node`: lists nodes, and empties one before it stops or leaves.

ls                list the nodes
upgrade-check     say whether any node may stop now (`upgrade_check`)
drain N           before a restart: move its leases to other nodes, refuse new sessions
decommission N    before it leaves for good: move its replicas, too
recommission N    undo either
rotate-key        give an encrypted store another key (`key_options`)

All but the last is SQL (ALTER NODE … SET STATE, system.nodes).  The cluster stores the wanted state,
and works towards it whether or not a command waits.
"""

import contextlib
from collections.abc import Iterable, Iterator, Mapping

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.key_options import rotate_key
from dsdb.cli.operator_session import OperatorSession, format_option, print_rows, url_options
from dsdb.cli.upgrade_check import FREE_BYTES_MIN, SILENT_NODE_ADVICE, upgrade_check
from dsdb.cli.url_options import url_argument

BUSY_S = 5.0
"""A draining node that has been silent for a shorter time may only be busy, so the command waits for it."""
_LOW_SPACE_ADVICE = (
    "Free some space. Inserts and updates fail while most nodes of a range have only their reserve left: "
    "256 MiB, or a quarter of a smaller disk."
)
_COLUMNS = {
    "node_id": "node",
    "address": "address",
    "is_live": "live",
    "state": "state",
    "ranges": "replicas",
    "behind": "behind",
    "leases": "leases",
    "locality": "locality",
    "version": "version",
}
"""Column of system.nodes → title."""
_node_argument = click.argument("node_id", type=click.IntRange(1), metavar="NODE")
_no_wait_option = click.option("--no-wait", is_flag=True, help="Return immediately; the cluster continues alone.")


@click.group("node")
def node_command() -> None:
    """List the nodes of a cluster; drain, decommission and recommission one."""


node_command.add_command(upgrade_check)
node_command.add_command(rotate_key)


@node_command.command("ls")
@url_argument(is_default_of_option=True)
@format_option
@certs_dir_option
def list_nodes(output_format: str, url: str) -> None:
    """List the nodes with their addresses, states, replicas and leases."""
    from dsdb.errors import Error

    with OperatorSession(url) as asking:
        nodes = asking.records("SELECT * FROM system.nodes ORDER BY node_id")
        print_rows(list(_COLUMNS.values()), [[node.get(name) for name in _COLUMNS] for node in nodes], output_format)
        members = [node for node in nodes if node.get("state") != "decommissioned"]
        notes = [*state_notes(members), *address_notes(members)]
        with contextlib.suppress(Error):  # without a quorum nobody knows
            stores = asking.records("SELECT * FROM system.stores ORDER BY node_id")
            notes += store_notes(store for store in stores if any(node["node_id"] == store["node_id"] for node in members))
        for note in notes:
            click.echo(note, err=True)


def state_notes(nodes: Iterable[Mapping[str, object]]) -> Iterator[str]:
    """Explain why the rows of system.nodes have no state."""
    if any(node.get("state") is None for node in nodes):
        yield (
            'The columns "state" and "behind" are empty because the node that coordinates the cluster did not answer. '
            "If most nodes are up, another one takes over: try again in a few seconds."
        )


def address_notes(nodes: Iterable[Mapping[str, object]]) -> Iterator[str]:
    """Explain why nodes have the same address, from the rows of system.nodes in the order of their ids."""
    earlier: dict[object, Mapping[str, object]] = {}
    for node in nodes:
        other = earlier.get(node["address"])
        if other is not None and other.get("state") == "decommissioning":
            yield (
                f"Node {node['node_id']} has a new store at the address of node {other['node_id']}, which is being decommissioned. "
                "A node does this by itself after its store was damaged; its log says so."
            )
        elif other is not None:
            yield (
                f"Nodes {other['node_id']} and {node['node_id']} have the same address, with different stores. "
                "If a --store was mistyped or a store is lost, decommission the node that will not return."
            )
        earlier[node["address"]] = node


def store_notes(stores: Iterable[Mapping[str, object]]) -> Iterator[str]:
    """Explain what the list of nodes does not show, from the rows of system.stores."""
    for store in stores:
        if store["liveness"] == "full":
            advice = "Free some space. A range takes writes only while most of its nodes have room."
            yield f"The disk of node {store['node_id']} is full. {advice}"
        capacity, used = store.get("capacity_bytes"), store.get("used_bytes")
        if store["liveness"] == "live" and isinstance(capacity, int) and isinstance(used, int) and capacity - used < FREE_BYTES_MIN:
            yield f"The disk of node {store['node_id']} has only {max(capacity - used, 0) >> 20} MiB left. {_LOW_SPACE_ADVICE}"
        if store.get("why_slow"):
            yield f"Node {store['node_id']} is slow, and gets no leases: {store['why_slow']}."
        elif store["liveness"] == "slow":
            yield f"Node {store['node_id']} takes no writes: it is overloaded, or its disk is slow."
        if store["liveness"] == "dead":
            yield f"Node {store['node_id']} counts as dead. Its replicas are replaced where another node can take them."
        if left := _left_to_move(store):
            yield f"Left to move from node {store['node_id']}: {left}."
        if store.get("broken_links"):
            yield f"Node {store['node_id']} reaches node {store['broken_links']} only through another node. Check the network."
        if store.get("waits_for"):
            yield f"Node {store['node_id']}: {store['waits_for']}."


def _left_to_move(store: Mapping[str, object]) -> str:
    """Describe the bytes and the time that a row of system.stores has left; empty if no replica must leave."""
    size, seconds = store.get("bytes_left"), store.get("seconds_left")
    if not isinstance(size, int):
        return ""
    text = f"{size / 2**20:.1f} MiB" if size < 2**30 else f"{size / 2**30:,.1f} GiB"
    if not isinstance(seconds, int):
        return text
    unit, length = ("s", 1) if seconds < 120 else ("min", 60) if seconds < 7200 else ("h", 3600)
    return f"{text}, about {round(seconds / length)} {unit}"


@node_command.command("drain")
@_node_argument
@_no_wait_option
@url_options
def drain(node_id: int, no_wait: bool, url: str) -> None:
    """Move a node's leases away, and refuse new sessions there, until `recommission`."""
    with OperatorSession(url) as asking:
        asking.rows(f"ALTER NODE {node_id} SET STATE draining")
        asking.go_on = (
            f"Node {node_id} goes on giving its leases away. To wait again: dsdb node drain {node_id}; "
            f"to have it serve again: dsdb node recommission {node_id}."
        )
        if no_wait:
            click.echo(f"node {node_id} is to be drained")
            return

        silence_s = 0.0

        def left() -> int:
            nonlocal silence_s
            ((state,),) = asking.rows("SELECT state FROM system.nodes WHERE node_id = ?", (node_id,))
            _check_state(node_id, state, ("draining",))
            if state is None:
                return 1  # the cluster does not know now
            # One row decides.  A node that has answered the request for it has also learnt its state.
            (store,) = asking.records(f"SELECT * FROM system.stores WHERE node_id = {node_id}")
            silence_s = store["silence_s"]
            return int(store["leases"] or bool(store.get("waits_for")) or 0 < silence_s < BUSY_S)

        asking.wait(f"Draining node {node_id}", left, unit="leases", why=lambda: _job(asking, node_id))
        if not silence_s:
            click.echo(f"node {node_id} is drained: it leads no range, and takes no sessions; it may be stopped")
        else:
            click.echo(f"node {node_id} does not answer: no range is known to be led by it, but it may take sessions until it answers")


@node_command.command("decommission")
@_node_argument
@_no_wait_option
@url_options
def decommission(node_id: int, no_wait: bool, url: str) -> None:
    """Move all replicas of a node to others, for good."""
    with OperatorSession(url) as asking:
        rows = asking.rows("SELECT state FROM system.nodes WHERE node_id = ?", (node_id,))
        if rows != [("decommissioned",)]:
            asking.rows(f"ALTER NODE {node_id} SET STATE decommissioning")
        asking.go_on = (
            f"Node {node_id} goes on giving its replicas away. To wait again: dsdb node decommission {node_id}; "
            f"to keep it: dsdb node recommission {node_id}."
        )
        if no_wait:
            click.echo(f"node {node_id} is to be decommissioned")
            return

        def left(column: str) -> int:
            (row,) = asking.rows(f"SELECT state, {column} FROM system.nodes WHERE node_id = ?", (node_id,))
            _check_state(node_id, row[0], ("decommissioning", "decommissioned"))
            return 0 if row[0] == "decommissioned" else 1 if row[1] is None else int(row[1])

        asking.wait(
            f"Decommissioning node {node_id}",
            lambda: left("ranges"),
            unit="replicas",
            why=lambda: _job(asking, node_id),
            detail=lambda: _progress(asking, node_id),
        )
        asking.wait(f"Confirming that no range needs node {node_id}", lambda: left("1"), unit="step", why=lambda: _job(asking, node_id))
        click.echo(f"node {node_id} is decommissioned: it has no replica left, and may be stopped for good")


@node_command.command("recommission")
@_node_argument
@url_options
def recommission(node_id: int, url: str) -> None:
    """Let a drained or decommissioned node serve again; replicas and leases return gradually."""
    with OperatorSession(url) as asking:
        asking.rows(f"ALTER NODE {node_id} SET STATE active")
        asking.go_on = f"Node {node_id} is to be active: that is kept."

        def left() -> int:
            (row,) = asking.rows("SELECT state FROM system.nodes WHERE node_id = ?", (node_id,))
            return int(row[0] != "active")

        asking.wait(f"Recommissioning node {node_id}", left, unit="step", why=lambda: "the coordinator has not confirmed the new state yet")
        is_live = asking.rows("SELECT 1 FROM system.nodes WHERE node_id = ? AND is_live", (node_id,))
        click.echo(f"node {node_id} is active" + ("" if is_live else f", but does not answer: {SILENT_NODE_ADVICE}"))


def _progress(asking: OperatorSession, node_id: int) -> str:
    """Return the bytes and the time that a decommission has left, after a comma; empty if the cluster does not tell now."""
    from dsdb.errors import Error

    try:
        stores = asking.records(f"SELECT * FROM system.stores WHERE node_id = {node_id}")
    except Error:
        return ""
    return "".join(f", {left}" for left in map(_left_to_move, stores) if left)


def _job(asking: OperatorSession, node_id: int) -> str:
    """Describe the cluster's work to empty a node, and what holds it up; empty if the cluster does not answer now."""
    from dsdb.errors import Error

    try:
        rows = asking.rows("SELECT what FROM system.jobs WHERE node_id = ? AND kind IN ('drain', 'decommission')", (node_id,))
    except Error:
        return ""
    return str(rows[0][0]) if rows else ""


def _check_state(node_id: int, state: str | None, wanted: tuple[str, ...]) -> None:
    """End the command if someone else has changed the wanted state of the node."""
    if state is not None and state not in wanted:
        raise click.ClickException(f"somebody else wants something else of node {node_id} by now: it is {state}")
