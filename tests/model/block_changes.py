"""A model of block intents among other rows (rule 48), and of filtered reads (rule 61), in one range.

A history is a list of steps, such as `lay A 0=put 2=delete`.  A step that would have to wait does nothing.  Chance or a written scenario
chooses the steps.  At the end everything is resolved, and versions and reads are compared with the committed transactions.

| step | what happens |
| --- | --- |
| `read A 1`, `commit A`, `abort A` | A is serializable; transactions from W on are weak |
| `scan A` | A reads all keys, and ignores the rows that fail a filter, which every second timestamp passes |
| `lay A 0=put 1=insert`, `look` | a lookup begins; it looks at the next key, or lays the block.  Rows that are left out are buffered |
| `put A 1=delete`, `flush A` | a single write is flushed with the buffer; the buffer alone |
| `savepoint A`, `undo A` | a savepoint or a reader's mark; a rollback to the latest one |
| `copy 0` | a late copy of an earlier request arrives |
| `resolve A 0`, `merge`, `crash` | one of A's intents is resolved; a merge takes its next step; it begins again |
"""

import random
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

RULES = {
    "block_rows_only": "a block intent holds no key between its rows",
    "block_latch": "(a) a block is laid under a latch over its span",
    "block_above_reads": "(a) it is laid above the reads of its rows",
    "block_above_versions": "(a) it is laid above the versions of its rows",
    "block_checked": "(a) below SERIALIZABLE, a newer version of a row is a conflict",
    "block_absent": "(a) an inserted row that exists is left out",
    "block_foreign": "(a) a row with the intent of a running transaction is left out",
    "block_foreign_first": "(a) foreign block intents are checked before versions",
    "block_own_single": "(a) a row with a single intent of the attempt is left out",
    "block_without_rows": "(a) a block is laid even without a live row",
    "block_taken": "(b) a later write takes its key from the block",
    "block_kept": "(b) a single intent keeps the row's value for savepoints",
    "block_mark": "(b) a block replaces no row from before a savepoint or mark",
    "block_earlier": "(b) a block replaces only rows of earlier blocks",
    "block_rollback": "(b) a rollback takes all rows",
    "block_rollback_stays": "(b) a rollback leaves the block",
    "block_not_exclusive": "(b) an exclusive block that loses a row stops being exclusive",
    "block_own_read": "(c) the attempt reads its rows",
    "block_committed_read": "(c) a reader reads the rows of a committed attempt",
    "block_refresh": "(c) refreshes meet the rows",
    "block_writer": "(c) writers meet the rows",
    "block_voided": "(d) resolving records the span as read at c",
    "block_merge_first": "(d) the block intent stays until all rows are merged",
    "block_merge_once": "(d) a repeated step adds no version",
    "block_filter_old": "rule 61: a changed row that passed the filter is a conflict",
    "block_filter_new": "rule 61: a changed row that passes the filter is a conflict",
}
KEYS = range(3)
NOTHING = "nothing"

Value = int | str | None
"""A number, None for a deletion, or NOTHING."""
Rows = dict[int, tuple[Value, bool]]
"""Key → value, and whether the key must be absent."""


class Broken(Exception):
    """An invariant does not hold."""


class Waits(Exception):
    """The step cannot be taken now."""


@dataclass(eq=False)
class Txn:
    """A transaction, with its record."""

    name: str
    read_ts: int
    highest_ts: int = 0
    """Of its intents, and above its pushes."""
    sequence: int = 1
    commit_ts: int = 0
    has_ended: bool = False
    buffer: Rows = field(default_factory=dict)
    writes: Rows = field(default_factory=dict)
    """What its client has asked for."""
    reads: dict[int, Value] = field(default_factory=dict)
    scanned: dict[int, Value] | None = None
    """The rows that have passed the filter of its scan."""
    savepoints: list[tuple[int, Rows]] = field(default_factory=list)

    @property
    def is_weak(self) -> bool:
        return self.name >= "W"


@dataclass(eq=False)
class Intent:
    """A single intent, or a block intent."""

    txn: Txn
    ts: int
    sequence: int
    span: range
    rows: dict[int, Value]
    is_block: bool = False
    exclusive_rows: dict[int, Value] | None = None
    """The rows that the commit of an exclusive block makes visible."""
    older: tuple[tuple[int, Value], ...] = ()


def passing(rows: dict[int, Value]) -> dict[int, Value]:
    return {key: value for key, value in rows.items() if isinstance(value, int) and value % 20 == 0}


class Model:
    """The range, and its clients."""

    def __init__(self, off: frozenset[str]) -> None:
        self.has = lambda rule: f"block_{rule}" not in off
        self.now = 10
        self.versions: dict[int, list[tuple[int, Value]]] = {key: [] for key in KEYS}
        self.intents: list[Intent] = []
        self.read_at: dict[int, list[tuple[int, Txn | None]]] = {key: [] for key in KEYS}
        self.txns: dict[str, Txn] = {}
        self.requests: list[Callable[[], object]] = []
        self.lookup: tuple[Txn, range, Iterator[None]] | None = None
        self.merging: tuple[Intent, list[int]] | None = None
        """A block intent, and its keys that are not merged yet."""

    def tick(self) -> int:
        self.now += 10
        return self.now

    def run(self, steps: Sequence[str]) -> None:
        """Take the steps, and check the end.  Raises Broken."""
        for step in steps:
            name, *words = step.split()
            with suppress(Waits):
                getattr(self, name)(*words)
        self.check()

    def running(self, name: str) -> Txn:
        txn = self.txns.get(name) or self.txns.setdefault(name, Txn(name, self.tick()))
        if txn.has_ended or (self.lookup is not None and self.lookup[0] is txn):
            raise Waits
        return txn

    def held(self, key: int, *, sees_blocks: bool = True) -> list[Intent]:
        return [
            intent
            for intent in self.intents
            if (key in intent.rows or (key in intent.span and (intent.exclusive_rows is not None or not self.has("rows_only"))))
            and (sees_blocks or not intent.is_block)
        ]

    def newest(self, key: int, ts: float = float("inf")) -> tuple[int, Value]:
        return max([version for version in self.versions[key] if version[0] <= ts], key=lambda version: version[0], default=(0, None))

    def bound(self, txn: Txn, key: int) -> int:
        """Return the highest timestamp at which others have read a key."""
        return max([ts for ts, owner in self.read_at[key] if owner is not txn], default=0)

    def wait_for_latch(self, keys: Sequence[int]) -> None:
        if self.merging is not None or (self.lookup is not None and self.has("latch") and set(keys) & set(self.lookup[1])):
            raise Waits

    # ---- Reading ----

    def visible(self, txn: Txn, key: int, ts: int, *, sees_blocks: bool) -> tuple[int, Value]:
        """Read the newest committed version, and push running transactions above the read."""
        self.read_at[key].append((ts, txn))
        for intent in self.held(key, sees_blocks=sees_blocks):
            other = intent.txn
            if other is not txn and not other.has_ended and intent.ts <= ts:
                other.highest_ts = max(other.highest_ts, ts + 1)
            elif intent.ts <= other.commit_ts <= ts and intent.rows.get(key, NOTHING) != NOTHING:
                return other.commit_ts, intent.rows[key]
        return self.newest(key, ts)

    def read(self, name: str, word: str) -> None:
        txn, key = self.running(name), int(word)
        own = [intent.rows.get(key, NOTHING) for intent in self.held(key, sees_blocks=self.has("own_read")) if intent.txn is txn]
        own = [value for value in ([txn.buffer[key][0]] if key in txn.buffer else own) if value != NOTHING]
        if own[:1] != ([txn.writes[key][0]] if key in txn.writes else []):
            raise Broken("own")
        if not own:
            txn.reads[key] = self.visible(txn, key, txn.read_ts, sees_blocks=self.has("committed_read"))[1]

    def scan(self, name: str) -> None:
        if not (txn := self.running(name)).writes:
            txn.scanned = passing({key: self.visible(txn, key, txn.read_ts, sees_blocks=True)[1] for key in KEYS})

    # ---- Writing ----

    def ask(self, txn: Txn, words: Sequence[str]) -> Rows:
        rows: Rows = {}
        for word in words:
            key, action = int(word[0]), word[2:]
            rows[key] = None if action == "delete" else self.tick(), action == "insert" and key not in txn.writes
            txn.writes[key] = rows[key][0], txn.writes.get(key, rows[key])[1]
        return rows

    def put(self, name: str, *words: str) -> None:
        txn = self.running(name)
        txn.buffer |= {key: (value, txn.buffer.get(key, (0, is_new))[1]) for key, (value, is_new) in self.ask(txn, words).items()}
        self.flush(name)

    def flush(self, name: str) -> None:
        txn = self.running(name)
        txn.sequence += 1
        for key, (value, is_new) in sorted(txn.buffer.items()):
            arguments = txn, key, value, is_new, txn.sequence - 1, [mark for mark, _ in txn.savepoints]
            self.prewrite(*arguments)
            self.requests.append(lambda arguments=arguments: self.prewrite(*arguments))  # type: ignore[misc]  # a default
            del txn.buffer[key]

    def prewrite(self, txn: Txn, key: int, value: Value, is_new: bool, sequence: int, marks: list[int]) -> None:
        self.wait_for_latch([key])
        met = self.held(key, sees_blocks=self.has("writer"))
        if foreign := [intent for intent in met if intent.txn is not txn]:
            if not any(key in intent.rows or intent.exclusive_rows is not None for intent in foreign):
                raise Broken("blocked")
            raise Waits
        own = [intent for intent in self.intents if intent.txn is txn and key in intent.rows]
        if any(intent.sequence >= sequence for intent in own):
            return
        newest_ts, newest = self.newest(key)
        if (txn.is_weak and newest_ts > txn.read_ts) or (is_new and newest is not None):
            self.fail(txn)
        writes = [
            write
            for intent in own
            if not intent.is_block or self.has("kept")
            for write in (*intent.older, (intent.sequence, intent.rows[key]))
        ]
        for intent in own:
            self.take(intent, key)
        ts = max(txn.read_ts, self.bound(txn, key) + 1, newest_ts + 1, *[intent.ts for intent in own])
        older = tuple([write for write in writes if marks and write[0] <= marks[-1] and write[1] != NOTHING])
        self.add(Intent(txn, ts, sequence, range(key, key + 1), {key: value}, older=older))

    def fail(self, txn: Txn) -> None:
        txn.has_ended = True
        raise Waits

    def add(self, intent: Intent) -> None:
        self.intents.append(intent)
        intent.txn.highest_ts = max(intent.txn.highest_ts, intent.ts)

    def take(self, intent: Intent, key: int) -> None:
        if not intent.is_block:
            self.intents.remove(intent)
        elif self.has("taken"):
            del intent.rows[key]
            intent.exclusive_rows = None if self.has("not_exclusive") else intent.exclusive_rows

    def lay(self, name: str, *words: str) -> None:
        txn = self.running(name)
        if self.lookup is not None or txn.buffer:
            raise Waits
        rows, sequence, mark = self.ask(txn, words), txn.sequence, txn.savepoints[-1][0] if txn.savepoints else 0
        txn.sequence += 1
        span = range(min(rows), max(rows) + 1)

        def begin(*, is_copy: bool = True) -> None:
            if self.lookup is not None:
                raise Waits
            self.lookup = txn, span, self.laying(txn, rows, span, sequence, mark, is_copy)
            self.look()

        self.requests.append(begin)
        begin(is_copy=False)

    def look(self) -> None:
        if self.lookup is not None:
            try:
                next(self.lookup[2])
            except (StopIteration, Waits):
                self.lookup = None

    def laying(self, txn: Txn, rows: Rows, span: range, sequence: int, mark: int, is_copy: bool) -> Iterator[None]:
        if any(intent.txn is txn and intent.is_block and intent.sequence == sequence for intent in self.intents):
            return
        live, newest = dict(rows), dict[int, tuple[int, Value]]()
        is_void = not any(self.versions[key] or any(key in intent.span for intent in self.intents) for key in span)
        is_exclusive = is_void and all(is_new for _, is_new in rows.values())
        if self.has("foreign_first"):
            self.meet(txn, live, is_block=True)
        for key in sorted(rows):
            newest[key] = self.newest(key)
            self.meet(txn, live, is_block=False, keys=[key])
            if not is_exclusive:
                yield
        while self.merging is not None:
            yield
        self.meet(txn, live, is_block=True)
        own = [(intent, key) for intent in self.intents for key in rows if intent.txn is txn and intent.is_block and key in intent.rows]
        for intent, key in own:
            if (intent.sequence <= mark and self.has("mark")) or (intent.sequence >= sequence and self.has("earlier")):
                live.pop(key, None)
        live = {key: row for key, row in live.items() if not (row[1] and newest[key][1] is not None and self.has("absent"))}
        if txn.is_weak and self.has("checked") and any(newest[key][0] > txn.read_ts for key in live):
            self.fail(txn)
        bounds = [self.bound(txn, key) + 1 for key in (span if is_exclusive else live) if self.has("above_reads")]
        bounds += [newest[key][0] + 1 for key in live if self.has("above_versions")]
        for intent, key in own:
            if key in live:
                bounds.append(intent.ts)
                self.take(intent, key)
        values = {key: value for key, (value, _) in live.items()}
        if live or self.has("without_rows"):
            self.add(Intent(txn, max([txn.read_ts, *bounds]), sequence, span, values, True, dict(values) if is_exclusive else None))
        if not is_copy:
            txn.buffer |= {key: row for key, row in rows.items() if key not in live}

    def meet(self, txn: Txn, live: Rows, *, is_block: bool, keys: Sequence[int] = KEYS) -> None:
        """Leave out the rows that meet intents.  Those of ended transactions are left out too, in place of resolving them first."""
        for key in keys:
            for intent in self.held(key):
                is_met = self.has("foreign") if intent.txn is not txn else not intent.is_block and self.has("own_single")
                if is_met and intent.is_block == is_block:
                    live.pop(key, None)

    def savepoint(self, name: str) -> None:
        self.flush(name)
        txn = self.running(name)
        txn.savepoints.append((txn.sequence, dict(txn.writes)))
        txn.sequence += 1

    def undo(self, name: str) -> None:
        txn = self.running(name)
        if txn.savepoints:
            (to, writes), sequence = txn.savepoints[-1], txn.sequence
            self.roll_back(txn, to, sequence)
            self.requests.append(lambda: self.roll_back(txn, to, sequence))
            txn.writes, txn.buffer, txn.sequence = dict(writes), {}, sequence + 1

    def roll_back(self, txn: Txn, to: int, sequence: int) -> None:
        self.wait_for_latch(KEYS)
        for intent in [intent for intent in self.intents if intent.txn is txn and to < intent.sequence < sequence]:
            if not intent.is_block:
                intent.older, intent.sequence = tuple([write for write in intent.older if write[0] <= to]), sequence
                intent.rows = {intent.span[0]: intent.older[-1][1] if intent.older else NOTHING}
            elif not self.has("rollback_stays"):
                self.intents.remove(intent)
            elif self.has("rollback"):
                intent.rows, intent.exclusive_rows = {}, None

    def copy(self, word: str) -> None:
        if self.requests:
            self.requests[int(word) % len(self.requests)]()

    # ---- The end ----

    def commit(self, name: str) -> None:
        self.flush(name)
        txn = self.running(name)
        ts = txn.read_ts if txn.highest_ts <= txn.read_ts else self.tick()
        for key in () if txn.is_weak else txn.reads:
            if self.visible(txn, key, ts, sees_blocks=self.has("refresh"))[0] > txn.read_ts:
                self.fail(txn)
        for key in () if txn.is_weak or txn.scanned is None else KEYS:
            changed_at, value = self.visible(txn, key, ts, sees_blocks=self.has("refresh"))
            is_wanted = (self.has("filter_old") and key in txn.scanned) or (self.has("filter_new") and passing({key: value}))
            if changed_at > txn.read_ts and is_wanted:
                self.fail(txn)
        txn.commit_ts, txn.has_ended = ts, True

    def abort(self, name: str) -> None:
        self.running(name).has_ended = True

    def resolve(self, name: str, word: str = "0") -> None:
        own = [intent for intent in self.intents if intent.txn.name == name and intent.txn.has_ended]
        if not own:
            return
        intent = own[int(word) % len(own)]
        is_merged = intent.is_block and intent.exclusive_rows is None
        self.wait_for_latch(intent.span[:1] if is_merged else intent.span)
        if is_merged and intent.ts <= intent.txn.commit_ts:
            self.merging = intent, sorted(intent.rows)
            return
        for key, value in (intent.exclusive_rows or intent.rows).items() if intent.ts <= intent.txn.commit_ts else ():
            self.put_version(key, intent.txn.commit_ts, value)
        self.end(intent)

    def put_version(self, key: int, ts: int, value: Value) -> None:
        if value != NOTHING and ((ts, value) not in self.versions[key] or not self.has("merge_once")):
            self.versions[key].append((ts, value))

    def end(self, intent: Intent) -> None:
        if intent in self.intents:
            self.intents.remove(intent)
        is_voided = intent.exclusive_rows is None and self.has("voided") if intent.is_block else NOTHING in intent.rows.values()
        for key in intent.span if is_voided else ():
            self.read_at[key].append((intent.txn.commit_ts, None))

    def merge(self) -> None:
        if self.merging is not None:
            intent, rest = self.merging
            if rest:
                self.put_version(rest[0], intent.txn.commit_ts, intent.rows[rest.pop(0)])
            else:
                self.merging = None
            if self.merging is None or not self.has("merge_first"):
                self.end(intent)

    def crash(self) -> None:
        if self.merging is not None:
            intent = self.merging[0]
            self.merging = (intent, sorted(intent.rows)) if intent in self.intents else None

    def check(self) -> None:
        while self.lookup is not None or self.merging is not None:
            self.merge()
            self.look()
        for txn in self.txns.values():
            txn.has_ended = True
        while self.intents or self.merging is not None:
            self.merge() if self.merging is not None else self.resolve(self.intents[0].txn.name)
        committed = [txn for txn in self.txns.values() if txn.commit_ts]
        for key in KEYS:
            asked = {(txn.commit_ts, txn.writes[key][0]) for txn in committed if key in txn.writes}
            if asked != set(self.versions[key]) or len(asked) != len(self.versions[key]):
                raise Broken("lost" if asked - set(self.versions[key]) else "zombie" if set(self.versions[key]) - asked else "twice")
        for txn in self.txns.values():
            if any(value != self.newest(key, txn.read_ts - 1)[1] for key, value in txn.reads.items()):
                raise Broken("past")
        for txn in committed:
            at_commit = passing({key: self.newest(key, txn.commit_ts - 1)[1] for key in KEYS})
            if not txn.is_weak and txn.scanned not in (None, at_commit):
                raise Broken("phantom")
            kept = {key: value for key, value in txn.reads.items() if not txn.is_weak or key in txn.writes}
            for key, value in [*kept.items(), *[(key, None) for key, (_, is_new) in txn.writes.items() if is_new]]:
                if value != self.newest(key, txn.commit_ts - 1)[1]:
                    raise Broken("update" if txn.is_weak else "order")


def random_steps(seed: int) -> list[str]:
    """Choose a history."""
    rng, steps = random.Random(seed), list[str]()
    names = rng.choice(("A", "AB", "AW", "AWX", "ABW"))
    kinds = ["lay"] * 4 + ["read", "commit", "copy", "resolve"] * 2 + ["scan", "put", "flush", "savepoint", "undo"]
    for _ in range(rng.choice((12, 20, 30))):
        kind, name = rng.choice(kinds if rng.random() < 0.97 else ["abort"]), rng.choice(names)
        keys = sorted(rng.sample(KEYS, rng.choice((1, 2, 2)) if kind == "lay" else 1))
        action = rng.choice(("put", "insert", "insert", "delete", ""))
        words = [f"{key}={action or rng.choice(('put', 'insert', 'delete'))}" for key in keys] if kind in ("lay", "put") else []
        words += [str(keys[0])] if kind in ("read", "resolve") else []
        steps.append(f"copy {rng.randrange(6)}" if kind == "copy" else " ".join([kind, name, *words]))
        steps += rng.choice((["look"] * 3, ["look"] * 3, ["look"], [])) + rng.choice((["merge"] * 3, ["merge"], ["merge", "crash"], []))
    return steps


def violation(steps: Sequence[str], off: frozenset[str]) -> str | None:
    """Return the kind of a history's violation, or None."""
    try:
        Model(off).run(steps)
    except Broken as error:
        return str(error)
    return None


def show(histories: int) -> bool:
    """Print the violations with all clauses, and without each.  Return whether there is none with all."""
    drawn = [random_steps(seed) for seed in range(histories)]
    counts = {rule: Counter(filter(None, [violation(steps, frozenset({rule})) for steps in drawn])) for rule in ("all", *RULES)}
    for rule, kinds in counts.items():
        print(f"| `{rule}` | {', '.join(f'{kind} {count}' for kind, count in kinds.most_common()) or 0} |")
    return not counts["all"]
