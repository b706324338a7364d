"""`dsdb debug recover`: brings back ranges that lost most of their replicas with nodes that are gone for good.

find ranges without a quorum ─▶ tell what may be missing ─▶ ask ─▶ go on with the replicas left ─▶ repeat until all have one
"""

import sys
import time
from collections.abc import Sequence
from datetime import UTC
from pathlib import Path
from typing import TYPE_CHECKING

import click

from dsdb.cli.operator_session import EXIT_NO_ANSWER, EXIT_REFUSED, print_table
from dsdb.cli.url_options import url_argument

if TYPE_CHECKING:
    from dsdb.env import Address
    from dsdb.node.cluster.lost_quorums import LostRange, RecoveryClient
    from dsdb.node.cluster.recovery import RecoveryState

SERVED_S = 30.0
"""How long to wait until the ranges are served again."""
LOOK_S = 0.5
"""Time between two looks."""


@click.command("recover")
@url_argument()
@click.option("--yes", is_flag=True, help="Do not ask: go on without the nodes that do not answer.")
@click.option(
    "--certs-dir",
    type=click.Path(path_type=Path, file_okay=False),
    default=None,
    help="Directory of a node's certificate, as `dsdb start` has it: this speaks to nodes as a node does.",
)
def recover_command(url: str, yes: bool, certs_dir: Path | None) -> None:
    """Bring back ranges most of whose replicas are lost for good, without what only the lost ones had.

    URL names one node that is left, or several: dsdb://host:7432.  Nothing is changed before you agree.  Start nodes that can be started
    instead: then nothing is lost.  The exit code is 0 if every range has a quorum in the end, 1 if not, 2 if no node answers.
    """
    import trio

    from dsdb.driver.target import parse_target
    from dsdb.env import Address
    from dsdb.errors import Error

    try:
        addresses = [Address(*host) for host in parse_target(url).hosts]
    except Error as error:
        raise click.UsageError(str(error)) from error
    sys.exit(trio.run(_recover, addresses, yes, certs_dir))


async def _recover(addresses: "Sequence[Address]", yes: bool, certs_dir: Path | None) -> int:
    import trio

    from dsdb.kv.errors import KvError
    from dsdb.node.cluster.lost_quorums import find_lost
    from dsdb.rpc import RpcError

    rescuer = _recovery_client(certs_dir)
    recovered: set[int] = set()
    while True:
        states = await rescuer.ask(addresses)
        if rescuer.outdated:
            where = ", ".join(sorted(map(str, rescuer.outdated)))
            click.echo(f"These nodes run an older version of dsdb: {where}. Restart them with this version first.", err=True)
            return EXIT_REFUSED
        if rescuer.refusing:
            for address, reason in sorted(rescuer.refusing.items()):
                click.echo(f"The node at {address} runs, but refuses this command: {reason}.", err=True)
            return EXIT_REFUSED
        if not states:
            click.echo(f"No node answers at {', '.join(map(str, addresses))}: start those that can be started.", err=True)
            return EXIT_NO_ANSWER
        lost = find_lost(states)
        usable = [one for one in lost if one.survivor is not None]
        if not usable:
            return _report(lost, recovered, states)
        _show(lost, states)
        # Ask once only: an unfinished split may bring up another range, which lost the same nodes.
        if not recovered and not yes and not click.confirm("Go on without them?", default=False, err=True):
            click.echo("Nothing was changed.", err=True)
            return EXIT_REFUSED
        try:
            await rescuer.recover(states, usable)
        except (KvError, RpcError) as error:
            click.echo(f"Refused: {getattr(getattr(error, 'detail', None), 'reason', error)}.", err=True)
            return EXIT_REFUSED
        recovered |= {one.range_id for one in usable}
        click.echo(f"Waiting up to {SERVED_S:.0f} s until the recovered ranges have elected their leaders.", err=True)
        deadline = time.monotonic() + SERVED_S
        while time.monotonic() < deadline:
            again = {one.range_id for one in find_lost(await rescuer.ask(addresses))}
            if not again & recovered:
                break
            await trio.sleep(LOOK_S)
        else:
            click.echo(f"Ranges {_listed(sorted(again & recovered))} are not served yet: look into the logs of their nodes.", err=True)
            return EXIT_REFUSED


def _recovery_client(certs_dir: Path | None) -> "RecoveryClient":
    from dsdb.env import SystemClock, TcpNetwork, TlsNetwork
    from dsdb.node.cluster.founding import peers_of_stranger
    from dsdb.node.cluster.lost_quorums import RecoveryClient
    from dsdb.tls.credentials import NodeCredentials
    from dsdb.tls.errors import CertificateError

    try:
        network = TcpNetwork() if certs_dir is None else TlsNetwork(NodeCredentials(certs_dir))
    except CertificateError as error:
        raise click.UsageError(str(error)) from error
    return RecoveryClient(lambda address: peers_of_stranger(network, SystemClock(), address))


def _show(lost: "Sequence[LostRange]", states: "Sequence[RecoveryState]") -> None:
    """Print the lost nodes, the ranges without a quorum, and which writes may be missing."""
    from dsdb.node.cluster.lost_quorums import find_silent

    gone = sorted({node_id for one in lost for node_id in one.lost_nodes})
    addresses = {entry.node_id: str(entry.address) for state in states for entry in state.nodes}
    named = [f"{node_id} ({addresses.get(node_id, 'unknown address')})" for node_id in gone]
    click.echo(f"Nodes that do not answer: {', '.join(named)}. Ranges that have no quorum without them:", err=True)
    rows = [
        (
            one.range_id,
            ", ".join(one.tables) or ("the cluster's own data" if one.range_id == 1 else ""),
            f"{len(one.lost_nodes)} of {one.voters}",
            one.problem or f"node {one.node_id}",
            _time_of(one),
        )
        for one in lost
    ]
    print_table(("range", "tables", "replicas lost", "goes on with", "complete up to"), rows)
    click.echo(
        "What was written after that may be missing, and of a transaction over several ranges a part.\n"
        "If one of these nodes can be started again, start it instead: then nothing is lost.\n"
        "If one still runs, and only the network is cut, mend that instead: it may serve others, and have newer rows.\n"
        "If you go on, they can never come back: their stores must be removed.",
        err=True,
    )
    given_up = {node_id for state in states for node_id in state.given_up}
    if others := [node_id for node_id in find_silent(states) if node_id not in gone and node_id not in given_up]:
        click.echo(
            f"Nodes {_listed(others)} do not answer either, and these ranges may have moved there. Unless they are decommissioned, start "
            "them first, or never again.",
            err=True,
        )


def _time_of(one: "LostRange") -> str:
    from datetime import datetime

    from dsdb.storage.timestamp import MIN_TIMESTAMP, to_milliseconds

    if one.survivor is None:
        return ""
    if one.complete_ts == MIN_TIMESTAMP:
        return "not known"
    return datetime.fromtimestamp(to_milliseconds(one.complete_ts) / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def _report(lost: "Sequence[LostRange]", recovered: set[int], states: "Sequence[RecoveryState]") -> int:
    """Print how it ended; return the exit code."""
    from dsdb.node.cluster.lost_quorums import find_missing, find_silent, tables_in

    if missing := find_missing(states, lost):
        tables = ", ".join(tables_in(missing, states)) or "none known"
        click.echo(
            f"Some ranges (tables: {tables}) cannot be recovered, because no node that answers has a "
            f"current replica. Start nodes {_listed(find_silent(states))}, or restore a backup.",
            err=True,
        )
    for one in lost:
        click.echo(f"Range {one.range_id} cannot be recovered: {one.problem}.", err=True)
    if recovered:
        click.echo(f"Ranges {_listed(sorted(recovered))} are served again. They are copied to other nodes as soon as there are enough.")
    elif not lost and not missing:
        click.echo("Every range has a quorum: there is nothing to recover.")
    return EXIT_REFUSED if lost or missing else 0


def _listed(numbers: Sequence[int]) -> str:
    return ", ".join(map(str, numbers))
