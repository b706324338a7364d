"""Counts the messages, requests and Raft commands of the nodes in this process, by wrapping a few of their methods."""

import contextlib
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from unittest.mock import patch

from dsdb.kv.lock_requests import LockedReadRequest
from dsdb.kv.requests import ReadRequest, ScanRequest
from dsdb.rpc.frames import FrameKind
from dsdb.rpc.method import Method
from dsdb.rpc.send_queue import SendQueue
from dsdb.store.replica.replica import Replica
from dsdb.store.requests.local_reads import LocalReads
from dsdb.store.requests.request_server import RequestServer

MESSAGES, REQUESTS, COMMANDS = "messages", "requests", "Raft commands"
"""A count is named by one of these, a colon, and a kind.  Messages pass between nodes; requests are all that stores serve."""
_LATCHED = "latched" if hasattr(LocalReads, "read_latched") else "fenced"  # `--against` also runs version 0.5
_LOCAL_CALLS = {"read": ReadRequest, "scan": ScanRequest, "lock": LockedReadRequest}
_LOCAL_CALLS |= {f"read_{_LATCHED}": ReadRequest, f"scan_{_LATCHED}": ScanRequest}
_SHOWN_MIN = 0.005


@contextlib.contextmanager
def counting() -> Iterator[Callable[[], Counter[str]]]:
    """Yield a function that returns the counts so far.  Nodes must start afterwards, because they keep bound methods."""
    frames, requests, commands = Counter[bytes](), Counter[type](), Counter[type]()
    modules = [module for name, module in sys.modules.copy().items() if name.startswith("dsdb.")]
    methods = {each.number: each.name for module in modules for each in vars(module).values() if type(each) is Method}

    def counted(owner: type, name: str, counter: Counter[Any], kind_of: Callable[[Any], object]) -> Any:
        method, may_decline = getattr(owner, name), owner is LocalReads or name.startswith("try_")

        def call(self: object, first: object, *rest: object, **options: object) -> object:
            result = method(self, first, *rest, **options)
            if result is not None or not may_decline:
                counter[kind_of(first)] += 1
            return result

        return patch.object(owner, name, call)

    def read() -> Counter[str]:
        found = Counter({f"{REQUESTS}:{kind.__name__.removesuffix('Request')}": count for kind, count in requests.items()})
        found.update({f"{COMMANDS}:{kind.__name__.removesuffix('Command')}": count for kind, count in commands.items()})
        for header, count in frames.items():
            name = methods.get(int.from_bytes(header[1:], "little")) or FrameKind(header[0]).name.lower()
            found[f"{MESSAGES}:{name}"] += count
        return found

    with contextlib.ExitStack() as stack:
        stack.enter_context(counted(SendQueue, "send", frames, lambda frame: bytes(frame[4:7])))
        stack.enter_context(counted(Replica, "propose", commands, type))
        for name in ("try_start", "serve"):
            stack.enter_context(counted(RequestServer, name, requests, type))
        for name, kind in _LOCAL_CALLS.items():
            stack.enter_context(counted(LocalReads, name, requests, _always(kind)))
        yield read


def _always(kind: type) -> Callable[[object], type]:
    return lambda _: kind


def kinds_of(counts: Mapping[str, int], what: str) -> Counter[str]:
    """Return the MESSAGES, REQUESTS or COMMANDS by kind."""
    return Counter({name.partition(":")[2]: count for name, count in counts.items() if name.startswith(f"{what}:")})


def describe(counts: Mapping[str, int], transactions: int) -> str:
    """Return three lines with the counts of a mean transaction."""
    lines = []
    for what in (MESSAGES, REQUESTS, COMMANDS):
        kinds = kinds_of(counts, what)
        parts = [f"{kind} {count / transactions:.2f}" for kind, count in kinds.most_common() if count >= _SHOWN_MIN * transactions]
        lines.append(f"  {what:14}{kinds.total() / transactions:.2f}: {', '.join(parts)}")
    return "\n".join(lines)
