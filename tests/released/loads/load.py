"""A load with timeouts, and what its clients have seen.  Both pass as JSON to and from the process that runs the nodes."""

import msgspec

CLIENT_STATEMENT, CLIENT_TRANSACTION = "client's statement timeout", "client's transaction timeout"
SLOW_FROM_S, RECOVERY_S = 2.0, 10.0
"""When the nodes of some loads become slow, and the time for which errors do not count afterwards."""


class Load(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, repr_omit_defaults=True):
    """Connections that repeat one kind of transaction, and retry at once after an error.  All times are virtual."""

    seed: int = 1
    nodes: int = 1
    slowdown: float = 1.0
    """The nodes' work takes so many times as long as on a fast machine.  That makes a virtual second cheaper."""
    connections: int = 100
    statements: int = 20
    """Of a transaction, without BEGIN and COMMIT.  A single one runs in autocommit."""
    write_part: float = 1.0
    """The part of them that update a row.  The others read one."""
    shared_rows: int = 0
    """The statements choose among so many rows; 0: each connection has its own."""
    think_s: float = 0.0
    rest_s: float = 0.0
    """Mean pauses between statements, and between transactions."""
    start_s: float = 1.0
    """The clients begin within this time."""
    seconds: float = 6.0
    slow_s: float = 0.0
    """The nodes work very slowly for so long.  Errors count only once they have recovered."""
    timeouts_s: dict[str, float] = {}
    """By the names of settings, and by CLIENT_STATEMENT and CLIENT_TRANSACTION."""
    cancels: bool = False
    """At its own timeouts a client sends a cancel request.  Otherwise it disconnects."""
    set_up: tuple[str, ...] = ()
    """Further statements before the load."""


class Outcome(msgspec.Struct, kw_only=True):
    """What the clients of a load have seen."""

    errors: dict[str, int] = {}
    """By SQLSTATE, by the name of a client's timeout, or as `lost leases`."""
    commits: list[int] = []
    """In each second."""
    statement_s: float = 0.0
    transaction_s: float = 0.0
    """The slowest statement, and the slowest transaction."""
