"""A node's environment: clock, network and disk thread, each as a Protocol with its real implementation.

A node depends only on these, on seeded randomness and on its inputs.  The simulation replaces them, so that the same seed gives the same
run.  `tasks` runs a node's background tasks, and `traffic` knows the statements to which they yield.
"""

from dsdb.env.clock import Clock, SystemClock
from dsdb.env.disk import DiskThread, InlineDisk, Offload
from dsdb.env.memory import memory_bytes
from dsdb.env.network import Address, Network, NodeListener, NodeStream, TcpListener, TcpNetwork, TcpStream, parse_address
from dsdb.env.tls import TlsNetwork, TlsStream, UntrustedError

__all__ = [
    "Address",
    "Clock",
    "DiskThread",
    "InlineDisk",
    "Network",
    "NodeListener",
    "NodeStream",
    "Offload",
    "SystemClock",
    "TcpListener",
    "TcpNetwork",
    "TcpStream",
    "TlsNetwork",
    "TlsStream",
    "UntrustedError",
    "memory_bytes",
    "parse_address",
]
