"""Histories: the operations and results of clients, in the form that all checkers of this folder read.

A history is a sequence of transactions.  A single operation is a transaction with one micro-operation.  Each transaction has the process
(client) that ran it, the times of its invocation and its answer, and its outcome:

    ok     acknowledged; it took effect between `invoked` and `completed`
    fail   failed without an effect
    info   unknown; it took effect at any time after `invoked`, or never

Micro-operations are the reads and writes of the client, in order, with their results.  Reads without a result are left out.  The form
is that of Jepsen's and Elle's histories (Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations",
VLDB 2020), with one entry a transaction in place of two.

Invariants:
- Numbers are unique; `ok` has a time of completion, which is not before the invocation.
- A process runs one transaction at a time.  One with an unknown outcome ends when its process begins another.
- Times come from one clock that all processes share.  Without such a clock, checkers must ignore real time.
- A loaded history equals the saved one.

A checker cannot check a version that no client has read, so a workload ends with a read of all data.  Unknown outcomes allow more, so a
history with few known outcomes proves little.

Not here: the invariants of each workload, which are in its checker.
"""

import itertools
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import TypeVar

import msgspec

T = TypeVar("T")
Key = int | str
Value = int | str | None
FORMAT = "dsdb-history-1"


class BadHistoryError(ValueError):
    """A history has the wrong form, or operations that a checker does not support.  This is an error of the workload, not of the system."""


class Violation(AssertionError):
    """An invariant of the system is broken."""


class Outcome(StrEnum):
    """The outcome that the client knows."""

    OK = "ok"
    FAIL = "fail"
    INFO = "info"


class Level(StrEnum):
    """The isolation level that a transaction was promised.  Only checkers of lists look at it."""

    SERIALIZABLE = "serializable"
    REPEATABLE_READ = "repeatable read"
    READ_COMMITTED = "read committed"


# ---- Micro-operations; positional, as histories are also written by hand ----


class Append(msgspec.Struct, frozen=True, tag="append"):
    """Add a value, unique for its list, to the end of a list."""

    key: Key
    value: Value


class ReadList(msgspec.Struct, frozen=True, tag="list"):
    """Read a list.  An absent one is `()`."""

    key: Key
    values: tuple[Value, ...]


class Write(msgspec.Struct, frozen=True, tag="write"):
    """Set a register."""

    key: Key
    value: Value


class Read(msgspec.Struct, frozen=True, tag="read"):
    """Read a register, or a row by its key.  An absent one is None."""

    key: Key
    value: Value


class Cas(msgspec.Struct, frozen=True, tag="cas"):
    """Compare and set: change a register from `old` to `new`.  With another value, the outcome is `fail`."""

    key: Key
    old: Value
    new: Value


class Increment(msgspec.Struct, frozen=True, tag="increment"):
    """Add one to a register.  `result` is the new value, if the client knows it."""

    key: Key
    result: int | None = None


class Insert(msgspec.Struct, frozen=True, tag="insert"):
    """Insert a row.  Each key is inserted once.  `Select` finds rows by `group`."""

    key: Key
    group: Key | None = None


class Scan(msgspec.Struct, frozen=True, tag="scan"):
    """Read all rows with start <= key < end.  None means no bound."""

    keys: tuple[Key, ...]
    start: Key | None = None
    end: Key | None = None

    def covers(self, key: Key) -> bool:
        """Return whether a key is within the bounds.  Raises TypeError if it cannot be compared with them."""
        return (self.start is None or self.start <= key) and (self.end is None or key < self.end)  # type: ignore[operator]


class Select(msgspec.Struct, frozen=True, tag="select"):
    """Read the keys of all rows of a group."""

    group: Key
    keys: tuple[Key, ...]


Op = Append | ReadList | Write | Read | Cas | Increment | Insert | Scan | Select


class Txn(msgspec.Struct, frozen=True, kw_only=True):
    """One transaction as its client saw it."""

    number: int
    process: int
    invoked: int
    completed: int | None = None  # None: no answer, or at an unknown time; ignored for `info`
    outcome: Outcome
    ops: tuple[Op, ...] = ()
    ts: int | None = None  # the commit timestamp, if the client knows it
    error: str = ""  # the error message for `fail` or `info`
    level: Level = Level.SERIALIZABLE

    def ended(self) -> int | None:
        """Return the time after which it can no longer take effect, or None."""
        return self.completed if self.outcome is Outcome.OK else None

    def __str__(self) -> str:
        """Describe it in one line."""
        until = "…" if self.completed is None else self.completed
        ts = "" if self.ts is None else f" at {self.ts}"
        ts += "" if self.level is Level.SERIALIZABLE else f", {self.level}"
        return f"T{self.number} (process {self.process}, {self.invoked}–{until}, {self.outcome}{ts}): {'; '.join(map(describe, self.ops))}"


def describe(op: Op) -> str:
    """Describe a micro-operation briefly."""
    match op:
        case Append():
            return f"append {op.value!r} to {op.key}"
        case ReadList():
            return f"{op.key} is {_shortened(op.values)}"
        case Write():
            return f"{op.key} := {op.value!r}"
        case Read():
            return f"{op.key} is {op.value!r}"
        case Cas():
            return f"{op.key} from {op.old!r} to {op.new!r}"
        case Increment():
            return f"{op.key} += 1" + ("" if op.result is None else f" gives {op.result}")
        case Insert():
            return f"insert {op.key!r}" + ("" if op.group is None else f" into {op.group}")
        case Scan():
            return f"[{op.start}, {op.end}) has {_shortened(op.keys)}"
        case Select():
            return f"{op.group} has {_shortened(op.keys)}"


def _shortened(values: tuple[Value, ...], shown: int = 12) -> str:
    if len(values) <= shown:
        return str(list(values))
    return f"[{len(values) - shown} more, {', '.join(map(repr, values[-shown:]))}]"


class Anomaly(msgspec.Struct, frozen=True, kw_only=True):
    """A part of a history that breaks an invariant of the system."""

    name: str
    explanation: str
    txns: tuple[int, ...] = ()  # numbers of its transactions; for a cycle, in its order

    def __str__(self) -> str:
        """Return the name and the explanation."""
        return f"{self.name}: {self.explanation}"


def anomaly(name: str, explanation: str, *txns: Txn) -> Anomaly:
    """Create an anomaly whose explanation lists its transactions."""
    lines = "".join(f"\n  {txn}" for txn in txns)
    return Anomaly(name=name, explanation=explanation + lines, txns=tuple(txn.number for txn in txns))


class History:
    """Transactions in the order of their invocations.  Raises BadHistoryError if they break the form."""

    def __init__(self, txns: Iterable[Txn], about: str = "") -> None:
        self.txns: tuple[Txn, ...] = tuple(sorted(txns, key=lambda txn: (txn.invoked, txn.number)))
        self.about = about  # its origin, such as the seed
        self._check()

    def _check(self) -> None:
        busy: dict[int, Txn] = {}
        numbers: set[int] = set()
        for txn in self.txns:
            if txn.number in numbers:
                raise BadHistoryError(f"two transactions are number {txn.number}")
            numbers.add(txn.number)
            if txn.outcome is Outcome.OK and (txn.completed is None or txn.completed < txn.invoked):
                raise BadHistoryError(f"{txn} has no time of completion after its invocation")
            before = busy.get(txn.process)
            if before is not None and before.outcome is Outcome.OK and (before.completed or 0) > txn.invoked:
                raise BadHistoryError(f"one process runs two transactions at once: {before} and {txn}")
            busy[txn.process] = txn

    def with_outcome(self, *outcomes: Outcome) -> Iterator[Txn]:
        """Return the transactions with these outcomes."""
        return (txn for txn in self.txns if txn.outcome in outcomes)

    def processes(self) -> dict[int, list[Txn]]:
        """Return the transactions of each process, in order."""
        found: dict[int, list[Txn]] = defaultdict(list)
        for txn in self.txns:
            found[txn.process].append(txn)
        return dict(sorted(found.items()))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, History) and (self.txns, self.about) == (other.txns, other.about)

    def __hash__(self) -> int:
        return hash(self.txns)

    def save(self, path: Path) -> None:
        """Write JSON lines: a header, then one line for each transaction."""
        encode = msgspec.json.encode
        lines = [encode({"format": FORMAT, "about": self.about}), *map(encode, self.txns)]
        path.write_bytes(b"\n".join(lines) + b"\n")


def took_effect[T](history: History, writers: Mapping[T, Txn], seen: Callable[[Txn], Iterable[T]]) -> list[Txn]:
    """Return the transactions that certainly took effect: the acknowledged ones, and unknown ones whose writes one of these has read.

    writers: value → its transaction.  seen: returns the values that a transaction has read.
    """
    committed = {txn.number for txn in history.with_outcome(Outcome.OK)}
    unknown = {what: txn for what, txn in writers.items() if txn.outcome is Outcome.INFO}
    fresh = list(history.with_outcome(Outcome.OK)) if unknown else []
    while fresh:
        found = {unknown[what].number: unknown[what] for txn in fresh for what in seen(txn) if what in unknown}
        fresh = [txn for number, txn in found.items() if number not in committed]
        committed.update(found)
    return [txn for txn in history.txns if txn.number in committed]


def load(path: Path) -> History:
    """Read a file that `save` wrote.  Raises BadHistoryError for other files."""
    header, *lines = path.read_bytes().splitlines() or [b""]
    try:
        start = msgspec.json.decode(header, type=dict[str, str])
        if start.get("format") != FORMAT:
            raise BadHistoryError(f"{path} is of format {start.get('format')!r}, not {FORMAT!r}")
        decode = msgspec.json.Decoder(Txn).decode
        return History(map(decode, lines), start.get("about", ""))
    except msgspec.MsgspecError as error:
        raise BadHistoryError(f"{path} is not a history: {error}") from error


class Pending:
    """A running transaction.  Its client adds each micro-operation once it has the result."""

    def __init__(self, number: int, process: int, invoked: int) -> None:
        self.number = number
        self.process = process
        self.invoked = invoked
        self.ops: list[Op] = []
        self.level = Level.SERIALIZABLE
        self.is_over = False

    def restart(self) -> None:
        """Remove the micro-operations of an attempt that had no effect."""
        self.ops.clear()


class Recorder:
    """Records the history of running clients.

    Without a clock, times are consecutive numbers.  This is right if all clients are in one process, as in a simulation.  Otherwise all
    clients must share `clock`, such as `time.monotonic_ns` on one machine.
    """

    def __init__(self, clock: Callable[[], int] | None = None) -> None:
        self._clock = clock or itertools.count(1).__next__
        self._pending: dict[int, Pending] = {}
        self._txns: list[Txn] = []

    def begin(self, process: int) -> Pending:
        """Record the invocation of a transaction.  Call this before sending anything."""
        number = len(self._txns) + len(self._pending) + 1
        pending = self._pending[number] = Pending(number, process, self._clock())
        return pending

    def ok(self, pending: Pending, ts: int | None = None) -> None:
        """Record that a transaction took effect.  Call this after its answer has arrived."""
        self._end(pending, Outcome.OK, ts=ts)

    def fail(self, pending: Pending, error: str = "") -> None:
        """Record that a transaction had no effect."""
        self._end(pending, Outcome.FAIL, error=error)

    def info(self, pending: Pending, error: str = "") -> None:
        """Record an unknown outcome."""
        self._end(pending, Outcome.INFO, error=error)

    def _end(self, pending: Pending, outcome: Outcome, ts: int | None = None, error: str = "") -> None:
        assert not pending.is_over, f"transaction {pending.number} ended twice"
        pending.is_over = True
        del self._pending[pending.number]
        self._txns.append(self._txn(pending, self._clock(), outcome, ts, error))

    def _txn(self, pending: Pending, completed: int | None, outcome: Outcome, ts: int | None, error: str) -> Txn:
        ops, invoked = tuple(pending.ops), pending.invoked
        return Txn(
            number=pending.number,
            process=pending.process,
            invoked=invoked,
            completed=completed,
            outcome=outcome,
            ops=ops,
            ts=ts,
            error=error,
            level=pending.level,
        )

    def history(self, about: str = "") -> History:
        """Return the history so far.  Running transactions count as unknown."""
        unknown = [self._txn(pending, None, Outcome.INFO, None, "") for pending in self._pending.values()]
        return History([*self._txns, *unknown], about)


def explain(anomalies: Sequence[Anomaly], shown: int = 5) -> str:
    """Describe the first anomalies, and count all by name."""
    counts: dict[str, int] = defaultdict(int)
    for each in anomalies:
        counts[each.name] += 1
    total = ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))
    return "\n".join([total, *map(str, anomalies[:shown])])


def refuse(anomalies: Sequence[Anomaly], history: History, keep: Path | None = None) -> None:
    """Raise Violation if there is an anomaly, after saving the history to `keep`."""
    if anomalies:
        if keep is not None:
            history.save(keep)
        raise Violation(explain(anomalies) + ("" if keep is None else f"\nhistory: {keep}"))
