"""`dsdb init`: has nodes that were started with --wait-for-init found their cluster.  The nodes decide (`dsdb.node.cluster.founding`)."""

import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import click
import trio

from dsdb.cli.deployment.option_sources import variable_of
from dsdb.cli.operator_session import EXIT_NO_ANSWER, EXIT_REFUSED
from dsdb.cli.url_options import url_argument
from dsdb.driver.target import parse_target
from dsdb.env import Address, SystemClock, TcpNetwork, TlsNetwork
from dsdb.errors import Error
from dsdb.node.cluster.founding import InitRequest, InitState, call_init, peers_of_stranger
from dsdb.rpc import Peers
from dsdb.tls.credentials import NodeCredentials
from dsdb.tls.errors import CertificateError

TIMEOUT_S = 120.0
"""Default time for all nodes to start."""
PAUSE_S = 0.1
"""Time between two calls."""


@click.command("init")
@url_argument()
@click.option(
    "--certs-dir",
    type=click.Path(path_type=Path, file_okay=False),
    envvar=variable_of("certs-dir"),
    show_envvar=True,
    help="Directory of a node's certificate, as `dsdb start` has it.",
)
@click.option(
    "--timeout", type=click.FloatRange(min=1.0), default=TIMEOUT_S, show_default=True, metavar="SECONDS", help="Longest wait for the nodes."
)
def init_command(url: str, certs_dir: Path | None, timeout: float) -> None:
    """Found the cluster of nodes that were started with --wait-for-init.

    URL names any of them: dsdb://host:7432.  All nodes of their --join must run.  Repeating the command is safe.  The exit code is 0 if
    the cluster exists in the end, 1 if the options or certificates of the nodes do not fit together, 2 if a node does not answer.
    """
    try:
        addresses = [Address(*host) for host in parse_target(url).hosts]
        network = TcpNetwork() if certs_dir is None else TlsNetwork(NodeCredentials(certs_dir))
    except (Error, CertificateError) as error:
        raise click.UsageError(str(error)) from error
    sys.exit(trio.run(initialize, partial(peers_of_stranger, network, SystemClock()), addresses, timeout))


async def initialize(peers_of: Callable[[Address], Peers], addresses: Sequence[Address], timeout_s: float) -> int:
    """Call the nodes in turn until one of them serves in a cluster.  Return the exit code."""
    has_founded, told = False, set[str]()
    with trio.move_on_after(timeout_s):
        while True:
            for address in addresses:
                reply = await call_init(peers_of, address, InitRequest())
                if reply.state is InitState.MEMBER:
                    click.echo("The cluster is founded." if has_founded else "The cluster exists already; nothing was changed.")
                    return 0
                if reply.state is InitState.REFUSED:
                    click.echo(f"Refused: {reply.reason}.", err=True)
                    return EXIT_REFUSED
                has_founded |= reply.state is InitState.FOUNDED
                if not has_founded and reply.reason not in told:
                    told.add(reply.reason)
                    click.echo(f"Waiting for {reply.reason}", err=True)
            await trio.sleep(PAUSE_S)
    state = "The first node founds the cluster, but does not serve" if has_founded else "Not all nodes of --join have answered"
    click.echo(f"{state} after {timeout_s:g} s. Look into their logs, then run this command again.", err=True)
    return EXIT_NO_ANSWER
