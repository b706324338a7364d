"""What the supervisor of a machine and its members tell each other.

    supervisor ── standard input: one line with the settings; its end means "end at once" ──▶ member
               ── channel: one byte for each order, with the socket of a connection ───────▶
               ◀─ channel: one line of JSON for each report ────────────────────────────────
               ── HTTP channel: one byte with each connection of the HTTP port ────────────▶ process 1, its HTTP thread

The supervisor outlives an upgrade of the package if it restarts its members after a crash, so messages only gain optional fields.
"""

import os
from pathlib import Path
from typing import TypeAlias

import msgspec

from dsdb.node.node_config import NodeConfig

SHARED_CONNECTION = b"s"
"""Order: serve this connection of the shared port, and report its end."""
OWN_CONNECTION = b"o"
"""Order: serve this connection of the member's own port."""
ALL_DRAINED = b"d"
"""Order: no member has a session any more, so the node may close its store."""


class ProcessSettings(msgspec.Struct, frozen=True, kw_only=True):
    """All that the process of a node needs of the options of `dsdb start`."""

    node: NodeConfig
    stall_limit_s: float
    log_level: str
    log_format: str
    log_stderr: bool


def encode_settings(settings: ProcessSettings) -> bytes:
    """Return settings as one line.  JSON would lack infinite limits, and paths that are no UTF-8."""
    return msgspec.msgpack.encode(settings, enc_hook=os.fsencode).hex().encode() + b"\n"


def decode_settings(line: bytes) -> ProcessSettings:
    """Read the line of `encode_settings`."""
    return msgspec.msgpack.decode(bytes.fromhex(line.decode()), type=ProcessSettings, dec_hook=lambda _, path: Path(os.fsdecode(path)))


class Accepts(msgspec.Struct, frozen=True, tag=True):
    """The member takes connections.  A node that waits for its cluster does so before it serves."""


class Serves(msgspec.Struct, frozen=True, tag=True):
    """The node has started."""

    node_id: int
    has_founded: bool
    replaces: int | None = None
    """The node whose damaged store this one has just replaced."""


class Refuses(msgspec.Struct, frozen=True, tag=True):
    """The node has begun or ceased to refuse new sessions, because an operator has drained or decommissioned it."""

    is_refusing: bool


class Closed(msgspec.Struct, frozen=True, tag=True):
    """A connection of the shared port has ended."""


class Drained(msgspec.Struct, frozen=True, tag=True):
    """The node is stopping, has ended its sessions, and waits for ALL_DRAINED."""


Report: TypeAlias = Accepts | Serves | Refuses | Closed | Drained
