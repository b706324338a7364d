"""Samples the transactions of a gateway: which keys each reads and writes.  The coordinator learns from them what is used together.

    begin ─ about every gap-th ─▶ TxnSample ◀─ reads, commit          take ─▶ those that have ended ─▶ the node's next report

Invariants:
- A transaction that is not sampled costs one subtraction.  Nothing is sampled until the coordinator asks.
- Samples have a bounded number and size, and only keys of tables.
"""

import math
import random
from collections.abc import Collection
from itertools import islice

import msgspec

from dsdb.storage.keys import TABLE_PREFIX

SAMPLES_MAX = 256
"""Samples between two reports.  Beyond it every second one is dropped, and the rate is halved."""
ACCESSES_MAX = 64
"""Reads of one sample."""
READ_KEYS_MAX, WRITTEN_KEYS_MAX = 8, 48
"""Keys that stand for one read, and for one commit."""
LOOKUPS_AHEAD = 2
"""Lookups that are taken to follow from one read: the rows of index entries, and those that they join."""
COUNT_MAX = 100
"""An access counts at most so many keys.  Otherwise one sampled bulk statement would outweigh all others."""
KEY_BYTES_MAX = 200
"""Longer keys are cut off."""
ENDED_AFTER_S = 1.5
"""A transaction that has neither read nor committed for this long counts as ended."""


class Access(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A read or a commit.  keys: some of its keys; count: the number of all of them."""

    keys: tuple[bytes, ...]
    count: int
    is_write: bool = False


class TxnSample(msgspec.Struct, array_like=True):
    """The accesses of one transaction.  weight: for how many transactions it stands."""

    weight: float
    accesses: list[Access] = []
    has_ended: bool = False
    lookups_ahead: int = 0
    """How many further lookups may travel with the last read."""
    is_retry: bool = False
    """It repeats an attempt that failed."""
    is_past: bool = False
    """It reads the past, which any replica may serve."""
    timestamps: int = 0
    """How many it needs for reads, wherever the oracle is."""

    def note_read(self, keys: Collection[bytes], reads_ahead: bool = False, *, is_lookup: bool = False) -> None:
        """Add keys that are read together.  Lookups join a read that reads ahead, because one message to a node serves them all."""
        accesses, before = self.accesses, len(self.accesses)
        if before < ACCESSES_MAX:
            self._note(keys, READ_KEYS_MAX, is_write=False)
        if is_lookup and self.lookups_ahead and len(accesses) > before > 0:
            last, first = accesses.pop(), accesses.pop()
            accesses.append(Access(first.keys + last.keys, first.count + last.count))
            self.lookups_ahead -= 1
        else:
            self.lookups_ahead = LOOKUPS_AHEAD * reads_ahead

    def note_commit(self, written: Collection[bytes]) -> None:
        """Add the commit, which ends the sample."""
        self._note(written, WRITTEN_KEYS_MAX, is_write=True)
        self.has_ended = True

    def _note(self, keys: Collection[bytes], keys_max: int, *, is_write: bool) -> None:
        some = tuple([key[:KEY_BYTES_MAX] for key in islice(keys, 0, None, len(keys) // keys_max + 1) if key >= TABLE_PREFIX])
        if some and not self.has_ended:
            self.accesses.append(Access(some, min(len(keys), COUNT_MAX), is_write))


class TxnSampler:
    """One for each node."""

    def __init__(self) -> None:
        self.countdown = math.inf
        """Transactions until the next sample.  Each subtracts one, and calls `begin` at zero."""
        self.leaseholder_lookups = 0
        """How often clients have asked this node where leases are."""
        self.transactions = 0
        """About so many have begun while samples were wanted.  Unlike the samples, this count does not wait for their ends."""
        self._gap = 1
        """Mean number of transactions from one sample to the next."""
        self._chance = random.Random(0)
        """Varies the gap, which could otherwise match a period of the load."""
        self._begun = 0
        """Estimate of the transactions since `_paced_at`."""
        self._paced_at = 0.0
        self._open: list[tuple[TxnSample, int, float]] = []
        """Samples that were not taken yet, each with its number of accesses and the time when `take` first saw that number."""

    def begin(self, *, is_retry: bool = False, is_past: bool = False) -> TxnSample:
        """Return the sample of a new transaction."""
        self._begun, self.transactions = self._begun + self._gap, self.transactions + self._gap
        if len(self._open) >= SAMPLES_MAX:
            self._gap *= 2
            self._open = self._chance.sample(self._open, SAMPLES_MAX // 2)
            for kept, _, _ in self._open:
                kept.weight *= 2
        self.countdown = 1 + int(self._chance.random() * (2 * self._gap - 1))
        sample = TxnSample(self._gap, is_retry=is_retry, is_past=is_past)
        self._open.append((sample, -1, 0.0))
        return sample

    def take(self, now: float, wanted_per_s: float) -> list[TxnSample]:
        """Remove and return the samples of ended transactions, and set the rate of further ones."""
        if wanted_per_s and now - self._paced_at >= 1.0:
            self._gap = max(round(self._begun / (now - self._paced_at) / wanted_per_s), 1)
            self._begun, self._paced_at = 0, now
        self.countdown = min(self.countdown, 2 * self._gap - 1) if wanted_per_s else math.inf
        ended, waiting, self._open = [], self._open, []
        for sample, count, since in waiting:
            quiet_since = since if count == len(sample.accesses) else now
            if sample.has_ended or now - quiet_since >= ENDED_AFTER_S:
                sample.has_ended = True
                ended.append(sample)
            else:
                self._open.append((sample, len(sample.accesses), quiet_since))
        return [sample for sample in ended if sample.accesses]
