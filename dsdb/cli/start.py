"""`dsdb start`: one node in the foreground, until SIGTERM or Ctrl-C.

first signal: stop taking sessions, let statements finish, hand leases over, end; while the node still opens its store or joins, end at once
second signal: end at once
an event loop that stands still: end after --stall-limit, or soon after a signal (`dsdb.env.watchdog`)
a damaged file of the store: start again in the same process, because only a start repairs it (`dsdb.node.damaged_store`)
SIGHUP: with certificates, read their files again now; without them, as SIGTERM, since the terminal is gone

Not here: options from a file and the environment, and the log (`deployment`); several nodes as one machine (`machine`).
"""

import contextlib
import gc
import ipaddress
import logging
import os
import shlex
import signal
import sys
import threading
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, NoReturn
from urllib.parse import quote

import click
import msgspec
import pyarrow as pa
import trio

from dsdb.cli.deployment.node_log import FORMATS, LEVELS, RECOVERED, close_log, log_path, open_log, tell
from dsdb.cli.deployment.option_sources import ConfiguredCommand
from dsdb.cli.free_memory import limit_arenas, release_after_growth
from dsdb.cli.key_options import key_options, key_source
from dsdb.cli.machine.layout import checked_count, process_count
from dsdb.cli.machine.member import Member, end_with_supervisor
from dsdb.cli.machine.messages import ProcessSettings, Serves
from dsdb.cli.machine.supervisor import EXIT_DAMAGED, Supervisor
from dsdb.coordinator.coordinator import DEAD_AFTER_S
from dsdb.env import Address, memory_bytes, parse_address
from dsdb.env.clock import LoopClock
from dsdb.env.control_groups import usable_cores
from dsdb.env.garbage_collector import COLLECTOR
from dsdb.env.huge_pages import collapse_while_busy
from dsdb.env.poller import install_poller
from dsdb.env.watchdog import STALL_LIMIT_S, Watchdog
from dsdb.large_imports import import_without_collections
from dsdb.low_level import disabled
from dsdb.node.cluster.founding import WAITS
from dsdb.node.damaged_store import StoreDamagedError
from dsdb.node.http.access import checked_origin
from dsdb.node.node import Node
from dsdb.node.node_config import (
    DEFAULT_HTTP_PORT,
    DEFAULT_PORT,
    QUERY_BYTES,
    NodeConfig,
    PythonConfig,
    StartError,
    default_cache_bytes,
    default_query_bytes,
)
from dsdb.node.shutdown_notice import describe_shutdown
from dsdb.node.store_directory import check_place, full_disk_at_start
from dsdb.session.spans import checked_endpoint
from dsdb.sql.catalog.postgres_versions import POSTGRES_VERSIONS
from dsdb.sql.resources.sized_cache import cached_bytes, drop_listeners, eviction_listeners
from dsdb.sql.statements.plan_cache import UNCOLLECTED_PARTS
from dsdb.sql.types.collation import built_in_collations
from dsdb.storage.encryption.encrypted_store import EncryptedStore, check_plain
from dsdb.storage.encryption.secret_key import KeySource
from dsdb.storage.errors import DiskError, OpenFilesError, StorageError, full_disk_reason
from dsdb.store.store_config import ROWS_CACHE_BYTES

SWITCH_INTERVAL_S = 0.0005
"""How long a thread of the engine or the disk may keep the event loop waiting.  Python's 5 ms would halve the durable writes."""
EXIT_UNEXPECTED = 70
"""An error in dsdb itself (EX_SOFTWARE), or of the disk."""
CLEAN_STOP_S = 20.0
"""A node that still runs this long after the first signal ends at once.  Its own limits add up to 8 s, without closing its files."""
QUICK_STOP_S = 2.0
"""The same after a second signal."""
FAILED_STOP_S = 1.0
"""The same after the store has failed.  Usually the node has closed it long before, but a broken disk may hang."""
ENDING_SIGNALS = ("SIGTERM", "SIGINT", "SIGQUIT", "SIGXCPU")
"""Signals that stop the node."""

REPAIRS_MAX = 5
"""Times that a process starts again to repair its store.  A disk that damages more files must be replaced."""
_REPAIRS = "_DSDB_REPAIRS"
"""The environment variable that counts them."""

log = logging.getLogger("dsdb")
_last_duties = contextlib.ExitStack()
"""What the process does when it ends, after it has closed its log."""
_is_told_to_stop = threading.Event()
_failing = threading.Lock()
"""Held by the thread that ends the process after an error, so that the error is told once."""


class _Mebibytes(click.IntRange):
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Check the range, and name the unit if the value is no number."""
        try:
            int(value)
        except ValueError:
            self.fail(f"{value!r} is not a whole number of MiB, without a unit.", param, ctx)
        return super().convert(value, param, ctx)


class _Seconds(click.FloatRange):
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Check the range, and name the unit if the value is no number."""
        try:
            float(value)
        except ValueError:
            self.fail(f"{value!r} is not a number of seconds, without a unit.", param, ctx)
        return super().convert(value, param, ctx)


def _addresses(text: str | None) -> tuple[Address, ...]:
    return tuple(parse_address(part.strip(), default_port=DEFAULT_PORT) for part in (text or "").split(",") if part.strip())


def _locality(text: str | None) -> tuple[tuple[str, str], ...]:
    pairs = []
    for part in (text or "").split(","):
        if part:
            key, _, value = (word.strip() for word in part.partition("="))
            # Placements could not name such a locality.
            if not key or not value or "=" in value or key[0] in "+-":
                raise ValueError(f"{part!r} is not a locality: expected KEY=VALUE")
            pairs.append((key, value))
    if len({key for key, _ in pairs}) < len(pairs):
        raise ValueError(f"{text!r} names a tier twice")
    return tuple(pairs)


def _check_loopback(address: Address) -> None:
    """Refuse an address that other machines can reach, as there are no certificates.  Raises ValueError."""
    if address.host == "localhost":
        return
    try:
        is_loopback = ipaddress.ip_address(address.host).is_loopback
    except ValueError:
        is_loopback = False
    if not is_loopback:
        raise ValueError(
            f"{address} is reachable from other machines: give --certs-dir with certificates (`dsdb cert` makes them), "
            "or say --insecure if everybody in the network may read and change everything"
            + ("; nodes read DSDB_NODE_CERTS_DIR, and only clients DSDB_CERTS_DIR" if "DSDB_CERTS_DIR" in os.environ else "")
        )


def _check_together(config: NodeConfig, key: KeySource | None, *, insecure: bool) -> None:
    """Refuse options that contradict each other.  Raises ValueError."""
    if config.certs_dir is not None and insecure:
        raise ValueError("--certs-dir turns TLS on and --insecure turns it off: say one of them")
    if key is not None and config.store is None:
        raise ValueError("--memory keeps no store that a key could encrypt")
    if config.waits_for_init and not config.join:
        raise ValueError("--wait-for-init needs --join with the addresses of the first nodes, the same list at each of them")
    for address in (config.listen, config.advertise, config.http):
        if address is not None and config.certs_dir is None and not insecure:
            _check_loopback(address)


@click.command("start", cls=ConfiguredCommand)
@click.option(
    "--store", type=click.Path(path_type=Path, file_okay=False), default=Path("dsdb-data"), show_default=True, help="Data directory."
)
@click.option("--memory", is_flag=True, help="Keep everything in memory instead of a store; gone when the node ends.")
@click.option(
    "--listen", default=f"127.0.0.1:{DEFAULT_PORT}", show_default=True, help="HOST:PORT for nodes and clients; port 0: any free one."
)
@click.option("--advertise", default=None, help="HOST:PORT at which other nodes reach this one; default: that of --listen.")
@click.option("--join", default=None, help="HOST:PORT[,HOST:PORT…] of nodes of the cluster to join.")
@click.option(
    "--wait-for-init", is_flag=True, help="With an empty store, wait until `dsdb init` founds the cluster of the nodes of --join."
)
@click.option(
    "--postgres",
    type=click.Choice(list(POSTGRES_VERSIONS)),
    default=None,
    help="The version of PostgreSQL that a new cluster behaves as; default: 15, with serializable transactions at every level.",
)
@click.option(
    "--http",
    default=f"127.0.0.1:{DEFAULT_HTTP_PORT}",
    show_default=True,
    help="HOST:PORT for the console, /health and /metrics; 'off': none.",
)
@click.option("--http-origin", multiple=True, metavar="URL", help="Where browsers open the console through a proxy: https://HOST[:PORT].")
@click.option("--locality", default=None, help="KEY=VALUE,… from the widest to the narrowest.")
@click.option(
    "--certs-dir", type=click.Path(path_type=Path, file_okay=False), default=None, help="Directory of this node's certificates: TLS is on."
)
@key_options("", "File with the key of this store, from its first start on: encrypts all that the node writes there.")
@click.option(
    "--dead-after",
    type=_Seconds(min=1.0),
    default=DEAD_AFTER_S,
    show_default=True,
    metavar="SECONDS",
    help="Replace the replicas of a node that has not answered for so long.  Use the same value at every node.",
)
@click.option(
    "--cache",
    type=_Mebibytes(min=1),
    default=None,
    metavar="MIB",
    help="Memory for the column cache; default: a sixteenth of the machine's.",
)
@click.option(
    "--query-memory",
    type=_Mebibytes(min=64),
    default=QUERY_BYTES >> 20,
    show_default=True,
    metavar="MIB",
    help="Memory for DuckDB, and for the rows that a query collects; beyond it they go to files. With little memory the default is lower.",
)
@click.option(
    "--stall-limit",
    type=_Seconds(min=0.0),
    default=STALL_LIMIT_S,
    show_default=True,
    metavar="SECONDS",
    help="End the node if its event loop stands still for so long; 0: never.",
)
@click.option(
    "--processes",
    type=checked_count,
    default=None,
    metavar="N|auto",
    help="Run so many nodes as one machine, which share --listen and the memory; auto: one a core; default: those of the store, or 1.",
)
@click.option("--python", is_flag=True, help="Run superusers' functions in Python, with the privileges of this process's user.")
@click.option(
    "--python-workers",
    type=click.IntRange(min=1),
    default=PythonConfig().workers,
    show_default=True,
    metavar="N",
    help="Most processes for plpython3u, and as many for plpyarrow.",
)
@click.option(
    "--python-timeout",
    type=_Seconds(min=0.1, max=86_400),
    default=PythonConfig().timeout_s,
    show_default=True,
    metavar="SECONDS",
    help="Longest call of a function in Python, and longest wait for a process.",
)
@click.option(
    "--python-memory",
    type=_Mebibytes(min=256, max=1 << 30),
    default=PythonConfig().memory_bytes >> 20,
    show_default=True,
    metavar="MIB",
    help="Memory of each of these processes.",
)
@click.option("--otlp-endpoint", default=None, metavar="URL", help="Send statements as OpenTelemetry spans to this receiver of OTLP/HTTP.")
@click.option("--log-level", type=click.Choice(LEVELS, case_sensitive=False), default="info", show_default=True, help="Least level to log.")
@click.option("--log-format", type=click.Choice(FORMATS), default="text", show_default=True, help="json: one object a line.")
@click.option("--log-stderr", is_flag=True, help="Write the log also to standard error, for journald or a container's log.")
@click.option("--insecure", is_flag=True, help="No TLS, also at addresses that other machines can reach.")
def start_command(
    store: Path,
    memory: bool,
    listen: str,
    advertise: str | None,
    join: str | None,
    wait_for_init: bool,
    postgres: str | None,
    http: str,
    http_origin: tuple[str, ...],
    locality: str | None,
    certs_dir: Path | None,
    key_file: Path | None,
    key_command: str | None,
    dead_after: float,
    cache: int | None,
    query_memory: int,
    stall_limit: float,
    processes: str | None,
    python: bool,
    python_workers: int,
    python_timeout: float,
    python_memory: int,
    otlp_endpoint: str | None,
    log_level: str,
    log_format: str,
    log_stderr: bool,
    insecure: bool,
) -> None:
    """Start a node: found a cluster, restart the store's own, or (--join) join one."""
    cache_bytes = default_cache_bytes(memory_bytes()) if cache is None else cache << 20
    try:
        config = NodeConfig(
            store=None if memory else store,
            listen=parse_address(listen, default_port=DEFAULT_PORT),
            advertise=parse_address(advertise, default_port=DEFAULT_PORT) if advertise else None,
            join=_addresses(join),
            waits_for_init=wait_for_init,
            postgres_version=postgres,
            http=None if http == "off" else parse_address(http, default_port=DEFAULT_HTTP_PORT),
            http_origins=tuple(map(checked_origin, http_origin)),
            locality=_locality(locality),
            certs_dir=certs_dir,
            dead_after_s=dead_after,
            cores=usable_cores(),
            cache_bytes=cache_bytes,
            rows_cache_bytes=min(cache_bytes, ROWS_CACHE_BYTES),
            query_bytes=query_memory << 20,
            python=PythonConfig(workers=python_workers, timeout_s=python_timeout, memory_bytes=python_memory << 20) if python else None,
            otlp_endpoint=checked_endpoint(otlp_endpoint) if otlp_endpoint else None,
        )
        key = key_source(key_file, key_command)
        _check_together(config, key, insecure=insecure)
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    config = _with_readable_store(config, key)
    # Backups and changefeeds contain rows, so only the node's user may read their files, as those of the store.
    os.umask(0o077)
    count = _count_or_exit(config, processes)
    if click.get_current_context().get_parameter_source("query_memory") is click.core.ParameterSource.DEFAULT:
        config = msgspec.structs.replace(config, query_bytes=default_query_bytes(memory_bytes(), count))
    settings = ProcessSettings(node=config, stall_limit_s=stall_limit, log_level=log_level, log_format=log_format, log_stderr=log_stderr)
    _run_machine(settings, count)


def _count_or_exit(config: NodeConfig, wanted: str | None) -> int:
    """Return the number of processes, or exit with the reason why they cannot start."""
    try:
        return process_count(config, wanted)
    except (StartError, OSError) as error:
        tell(str(error), err=True)
        _last_duties.close()
        sys.exit(1)


def _run_machine(settings: ProcessSettings, count: int) -> NoReturn:
    """Run the only node in this process, or supervise several."""
    config = settings.node
    if count == 1:
        run_node(settings)
    # The logs in the store belong to the nodes.
    if settings.log_stderr or config.store is None:
        open_log(None, level=settings.log_level, format=settings.log_format, to_stderr=settings.log_stderr)
    else:
        log.addHandler(logging.NullHandler())
    try:
        supervisor = Supervisor(settings, count, partial(_announce, config, is_logged=False))
        _leave(trio.run(supervisor.run, [signal.Signals[name] for name in _ending_signals(config)]))
    except BaseException as error:  # the root of the process
        _fail(error)


def run_node(settings: ProcessSettings, member: Member | None = None) -> NoReturn:
    """Run a node until the process ends.  member: its link to the supervisor, if it is one of several."""
    config = settings.node
    has_crashed = open_log(config.store, level=settings.log_level, format=settings.log_format, to_stderr=settings.log_stderr)
    if member is not None:
        end_with_supervisor(lambda: _leave(0))
    if names := sorted(disabled()):
        log.info("DSDB_DISABLE switches off: %s", ", ".join(names))
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    limit_arenas(config.cores)
    pa.set_cpu_count(config.cores)  # Arrow knows neither quotas nor the other processes
    import_libraries()
    # Exempt the imported objects: a full collection of them stops the interpreter for 100 ms, every few seconds under load.
    gc.collect()
    gc.freeze()
    # The objects made while the node opens stay, so collections would find nothing, and take a third of the time.
    gc.disable()
    try:
        trio.run(_serve, config, Watchdog(limit_s=settings.stall_limit_s, end=_end_stalled), member, has_crashed, clock=LoopClock())
    except BaseException as error:  # the root of the process: log every error
        _fail(error, is_alone=member is None)
    _leave(0)


def import_libraries() -> None:
    """Import what libraries would import at their first use, and then stall all sessions for 50 ms or more."""
    built_in_collations()  # ICU, which every pg_dump needs
    for name in ("numpy.ma", "numpy.random", "pyarrow.csv", "hypercorn.trio.tcp_server"):
        import_without_collections(name)


def _with_readable_store(config: NodeConfig, key: KeySource | None) -> NodeConfig:
    """Make an encrypted store readable until the process ends.  Refuse a key for a plain store, or an encrypted one without its key."""
    if config.store is None:
        return config
    try:
        check_place(config.store)
        if key is None:
            check_plain(config.store)
            return config
        store = EncryptedStore(config.store, key)
    except (StorageError, OSError) as error:
        click.echo(f"dsdb: {full_disk_at_start(config.store, error) or f'{error}.'}", err=True)
        sys.exit(1)
    _last_duties.callback(_hide, store)
    return msgspec.structs.replace(config, store=store.files)


def _hide(store: EncryptedStore) -> None:
    try:
        is_hidden = store.close()
    except OSError as error:
        click.echo(f"dsdb: the kernel still has the key of {store.files}: {error.strerror}", err=True)
    else:
        if not is_hidden:
            click.echo(f"dsdb: some files in {store.files} stay readable until the next clean stop or restart of the machine", err=True)


def _fail(error: BaseException, *, is_alone: bool = False) -> NoReturn:
    """End the process after an error.  is_alone: it runs a node, and no supervisor of dsdb would start it again."""
    with _failing:
        code, repairs = _told(error), int(os.environ.get(_REPAIRS, 0))
        if code == EXIT_DAMAGED and is_alone and repairs < REPAIRS_MAX and not _is_told_to_stop.is_set():
            tell("the node starts again", err=True, is_logged=False)
            _close(code)
            os.execve(sys.executable, sys.orig_argv, {**os.environ, _REPAIRS: str(repairs + 1)})
        _leave(code)


def _fail_soon(error: Exception, *, is_alone: bool) -> None:
    """End the process after an error if the node has not stopped within FAILED_STOP_S."""
    timer = threading.Timer(FAILED_STOP_S, _fail, [error], {"is_alone": is_alone})
    timer.daemon = True
    timer.start()


def _end_stalled(reason: str | None) -> NoReturn:
    """End the process, whose event loop stands still.  reason: None if a signal ends its start, which is no error."""
    with _failing:
        if reason is None:
            _leave(0)
        tell(f"the node ends, because {reason}; its log has the stack.", err=True, is_logged=False)
        _leave(EXIT_UNEXPECTED)


def _told(error: BaseException) -> int:
    """Tell in the log and at the terminal why the node ends; return the exit code."""
    first = _first(error)
    if isinstance(first, StartError):
        log.error("%s", first)
        tell(str(first), err=True)
        return EXIT_DAMAGED if isinstance(first, StoreDamagedError) else 1
    if isinstance(first, KeyboardInterrupt):
        return 128 + signal.SIGINT
    if (trouble := _disk_trouble(error)) is not None:
        log.critical("%s", trouble)
        tell(trouble, err=True)
        return EXIT_UNEXPECTED
    log.critical("the node ends by an error that nobody expected", exc_info=error)
    tell(f"the node ends by an error that nobody expected: {type(first).__name__}: {first}; its log has more.", err=True)
    return EXIT_UNEXPECTED


def _disk_trouble(error: BaseException) -> str | None:
    """Describe an error of the disk, with the next step; None for other errors."""
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, map(_disk_trouble, error.exceptions)), None)
    if isinstance(error, OpenFilesError):
        return f"the node stops, because {error}"
    if isinstance(error, StorageError | OSError) and (reason := full_disk_reason(error)) is not None:
        return f"the node stops, because its disk is full ({reason}). Free some space or enlarge the disk, then start the node again."
    if isinstance(error, DiskError):
        return (
            f"the node stops, because its disk failed: {error}. Check the disk and its file system (dmesg, df), then start the node again. "
            "If the disk is lost, start a node with an empty store and --join, and decommission this one."
        )
    return None


def _leave(code: int) -> NoReturn:
    """End the process without the interpreter's clean-up, in which the engine's bindings would report every object left."""
    _close(code)
    os._exit(code)


def _close(code: int) -> None:
    close_log(code)
    _last_duties.close()
    sys.stdout.flush()
    sys.stderr.flush()


def _leave_after(seconds: float) -> None:
    """End the process after this time if it still runs: RocksDB may wait very long before it closes.  All synced writes are in its log."""
    timer = threading.Timer(seconds, _leave, [0])
    timer.daemon = True
    timer.start()


async def _serve(config: NodeConfig, watchdog: Watchdog, member: Member | None, has_crashed: bool) -> None:
    poller = install_poller()
    node = Node(config, listener=member, http_listener=None if member is None else member.http)
    if member is not None:
        node.after_drain = member.wait_others_drained
        if poller is not None:
            poller.answers_nodes_first = True
    if config.join and (member is None or config.listed_as is not None):
        tell(f"asks {', '.join(map(str, config.join))} for the cluster (--join)", is_logged=False)
    node.on_store_failure = partial(_fail_soon, is_alone=member is None)
    node.on_waiting = lambda: tell(WAITS)
    node.on_unused_option = partial(tell, err=True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watchdog.run)
        await nursery.start(_obey_signals, node, _ending_signals(config), nursery.cancel_scope, watchdog, log_path(config.store), member)
        if config.certs_dir is not None and hasattr(signal, "SIGHUP"):
            nursery.start_soon(_read_certificates_on_hangup, node)
        await nursery.start(node.run)
        watchdog.is_serving, watchdog.on_stall = True, node.note_stall
        if has_crashed:
            node.note_crash()
            log.warning(RECOVERED)
        COLLECTOR.skipped_classes = UNCOLLECTED_PARTS
        eviction_listeners.append(COLLECTOR.note_evicted)
        drop_listeners.append(COLLECTOR.note_dropped)
        nursery.start_soon(COLLECTOR.run, cached_bytes, lambda: 0 if node.parts is None else node.parts.store.cached_objects())
        nursery.start_soon(release_after_growth)
        COLLECTOR.is_overloaded = lambda: node.parts is not None and node.parts.sessions.admission.is_overloaded
        nursery.start_soon(collapse_while_busy, lambda: node.parts is not None and node.parts.tasks.traffic.heeds_backlogs)
        if member is None:
            _announce(config, node.address, node.http_address, Serves(node.node_id, node.has_founded, node.replaces), is_logged=True)
        else:
            nursery.start_soon(member.report_state, node)
        await node.ended.wait()
        nursery.cancel_scope.cancel()


def _announce(config: NodeConfig, address: Address, http: Address | None, node: Serves, *, is_logged: bool) -> None:
    where = "in memory" if config.store is None else f"in {config.store}"
    tell(f"node {node.node_id} serves at {address}, data {where}", is_logged=is_logged)
    if node.has_founded:
        tell("this is the first node of a new cluster; --join would add it to another one")
    if node.replaces is not None:
        tell(
            f"the store had a damaged file, so node {node.node_id} replaces node {node.replaces} and copies its rows from other nodes. "
            f"Delete the store's damaged-* directory once `dsdb node ls` shows node {node.replaces} as decommissioned"
        )
    if http is not None:
        scheme = "http" if config.certs_dir is None else "https"
        tell(f"console, metrics and health at {scheme}://{http}/", is_logged=False)
    # These come last, because programs read the lines above by their order.
    for command in _client_commands(config, address):
        tell(f"connect with: {command}", is_logged=False)


def _client_commands(config: NodeConfig, address: Address) -> list[str]:
    """Return the commands with which dsdb's shell and psql reach a node as root."""
    if config.certs_dir is not None and config.advertise is not None:  # the certificate may name only that host
        address = Address(config.advertise.host, config.advertise.port or address.port)
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address.host, address.host)
    ours = theirs = f"root@{Address(host, address.port)}/defaultdb"
    if config.certs_dir is not None:
        # A node's directory often lacks the client's certificate, which `dsdb cert` writes to certs by default.
        certs = quote(str(config.certs_dir.absolute())) if (config.certs_dir / "client.root.crt").exists() else "certs"
        ours += f"?certs_dir={certs}"
        theirs += f"?sslmode=verify-full&sslrootcert={certs}/ca.crt&sslcert={certs}/client.root.crt&sslkey={certs}/client.root.key"
    return [shlex.join(["dsdb", "sql", f"dsdb://{ours}"]), shlex.join(["psql", f"postgresql://{theirs}"])]


def _ending_signals(config: NodeConfig) -> Sequence[str]:
    return ENDING_SIGNALS if config.certs_dir is not None else (*ENDING_SIGNALS, "SIGHUP")


async def _read_certificates_on_hangup(node: Node) -> None:
    with trio.open_signal_receiver(signal.SIGHUP) as signals:
        async for _ in signals:
            node.refresh_certificates()


async def _obey_signals(
    node: Node,
    names: Sequence[str],
    scope: trio.CancelScope,
    watchdog: Watchdog,
    log_file: Path | None,
    member: Member | None,
    *,
    task_status: trio.TaskStatus[None],
) -> None:
    """Stop at the first of these signals, and at once at the second.  Signals that the system lacks are left out.

    scope: everything that runs, also the start of the node.  watchdog: obeys the signals if the loop stands still.
    A member ignores the second signal, because a service manager and the supervisor may both send one.
    """
    numbers = [getattr(signal, name) for name in names if hasattr(signal, name)]
    with trio.open_signal_receiver(*numbers) as signals, watchdog.obeying(numbers, log_file):
        task_status.started()
        count = 0
        async for number in signals:
            watchdog.beat()
            if count and member is not None:
                continue
            count += 1
            _is_told_to_stop.set()
            log.info("%s: the node is to stop%s", signal.Signals(number).name, " at once" if count > 1 else "")
            if count > 1 or node.parts is None:
                _leave_after(QUICK_STOP_S)
                scope.cancel()
                return
            _leave_after(CLEAN_STOP_S)
            node.stop()
            if member is None and (left := describe_shutdown(node.parts)) is not None:
                log.info("%s", left)
                tell(left)


def _first(error: BaseException) -> BaseException:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
