"""Derives the settings of a machine's nodes from those of `dsdb start`: their number, stores, ports, localities and shares of memory.

    process 1   DIR                 port + 1   locality …,machine=NAME,process=1   joins as --join says, serves HTTP
    process 2   DIR/processes/2     port + 2   locality …,machine=NAME,process=2   joins process 1

Invariants:
- Process 1 has the store of a node without --processes, so such a store grows without moving a file.
- Every store that exists gets a process.
- All nodes have the same `machine`, which no other machine has unless the operator names it.
"""

import math
import os
import secrets
import socket
from collections.abc import Sequence
from pathlib import Path

import msgspec

from dsdb.coordinator.placement import Locality
from dsdb.coordinator.view import MACHINE, PROCESS
from dsdb.env import Address, memory_bytes
from dsdb.env.control_groups import usable_cores
from dsdb.node.node_config import QUERY_BYTES_MIN, NodeConfig, StartError
from dsdb.node.store_directory import PROCESSES, count_processes, has_engine, store_of, sync_directory

PROCESSES_MAX = 256
"""Each node keeps connections to all others."""
AUTO_BYTES = 1 << 30
"""`auto` starts at most one process for so much of the machine's memory."""
PORT_MAX = 65_535
_NAME_FILE = "machine"


def checked_count(text: str) -> str:
    """Check the value of --processes.  Raises ValueError."""
    if text != "auto" and not (text.isdecimal() and 1 <= int(text) <= PROCESSES_MAX):
        raise ValueError(f"expected auto or a number from 1 to {PROCESSES_MAX}, not {text!r}")
    return text


def process_count(config: NodeConfig, wanted: str | None) -> int:
    """Return how many processes to run.  wanted: a number, "auto", or None for those of the store.  Raises StartError."""
    present = 1 if config.store is None else count_processes(config.store)
    if wanted is None:
        count = present
    elif wanted == "auto":
        count = max(min(usable_cores(), memory_bytes() // AUTO_BYTES, config.query_bytes // QUERY_BYTES_MIN, PROCESSES_MAX), present)
    elif (count := int(wanted)) < present:
        assert config.store is not None
        raise StartError(
            f"the store {config.store} has {present} processes, and each holds a part of the data: say --processes {present} or more. "
            f"To have fewer, decommission the node of process {present}, stop, and remove {store_of(config.store, present)}."
        )
    if count > 1:
        _check(config, count, present)
    return count


def _check(config: NodeConfig, count: int, present: int) -> None:
    if config.query_bytes // count < QUERY_BYTES_MIN:
        raise StartError(f"{count} processes share --query-memory, which must be at least {count * QUERY_BYTES_MIN >> 20} MiB for them.")
    if any(key == PROCESS for key, _ in config.locality):
        raise StartError(f'each of several processes gets the tier "{PROCESS}" of its own: leave it out of --locality.')
    highest = max(own_ports(config, count))
    if max(highest, _advertised(config, Address(config.listen.host, highest)).port) > PORT_MAX:
        raise StartError(f"{count} processes need the {count} ports after that of --listen and --advertise: choose a lower one.")
    if config.store is not None and present > 1 and not has_engine(config.store) and not config.join:
        raise StartError(f"the store {config.store} lacks the data of process 1: put it back, or say --join to replace that node.")


def own_ports(config: NodeConfig, count: int) -> list[int]:
    """Return the ports at which other nodes reach each process: those after the shared one, except the HTTP port.  0: any free one."""
    if config.listen.port == 0:
        return [0] * count
    following = range(config.listen.port + 1, config.listen.port + count + 2)
    return [port for port in following if config.http is None or port != config.http.port][:count]


def machine_name(config: NodeConfig) -> str:
    """Return the name that the store has recorded, else a new one.  Host names alone are not unique, least of all in containers."""
    if config.store is not None and (path := config.store / PROCESSES / _NAME_FILE).exists() and (name := path.read_text().strip()):
        return name
    return f"{socket.gethostname().partition('.')[0]}-{secrets.token_hex(3)}"


def record_machine_name(store: Path, name: str) -> None:
    """Keep the name for later starts, and make the directory of the further stores durable.  Raises OSError."""
    path = store / PROCESSES / _NAME_FILE
    if path.exists() and path.read_text().strip() == name:
        return
    path.parent.mkdir(mode=0o700, exist_ok=True)
    with path.open("w") as file:
        file.write(f"{name}\n")
        file.flush()
        os.fsync(file.fileno())
    sync_directory(path.parent)
    sync_directory(store)


def make_stores(store: Path, count: int) -> None:
    """Create the directories of the further stores, durably.  Raises OSError."""
    for number in range(2, count + 1):
        store_of(store, number).mkdir(mode=0o700, exist_ok=True)
    sync_directory(store / PROCESSES)


def member_configs(config: NodeConfig, name: str, shared: Address, addresses: Sequence[Address]) -> list[NodeConfig]:
    """Return the settings of each node.  name: of the machine, unless the locality has one; shared, addresses: the ports in use."""
    count = len(addresses)
    locality: Locality = config.locality if MACHINE in dict(config.locality) else (*config.locality, (MACHINE, name))
    python = config.python and msgspec.structs.replace(config.python, workers=max(config.python.workers // count, 1))
    # The processes seldom all run large queries at once, so each may use two cores.
    cores = max(math.ceil(config.cores / count), min(config.cores, 2))
    first = _advertised(config, addresses[0])
    return [
        msgspec.structs.replace(
            config,
            store=config.store and store_of(config.store, number),
            listen=address,
            advertise=_advertised(config, address),
            listed_as=_advertised(config, shared) if number == 1 else None,
            join=config.join if number == 1 else (first,),
            waits_for_init=config.waits_for_init and number == 1,
            http=config.http if number == 1 else None,
            processes=count,
            cores=cores,
            locality=(*locality, (PROCESS, str(number))),
            cache_bytes=config.cache_bytes // count,
            rows_cache_bytes=config.rows_cache_bytes // count,
            query_bytes=config.query_bytes // count,
            python=python,
        )
        for number, address in enumerate(addresses, 1)
    ]


def _advertised(config: NodeConfig, own: Address) -> Address:
    """Return the address of a process for other nodes.  It is as far from the advertised port as its own is from the shared one."""
    if config.advertise is None:
        return own
    if config.advertise.port == 0 or config.listen.port == 0:
        return Address(config.advertise.host, own.port)
    return Address(config.advertise.host, config.advertise.port + own.port - config.listen.port)
