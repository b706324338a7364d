"""Remembers where deleted data still takes disk, and chooses the compactions that give it back.

A deletion only adds a marker.  RocksDB drops the data when later writes cause a compaction, so an idle store would keep it for ever.

    `WriteBatch.note_freed` ─▶ spans with their freed bytes ─▶ runs of spans that share table files ─▶ worth a compaction?

Invariants:
- The spans of a family ascend, do not overlap, and are at most SPANS_MAX.  Joining spans loses no bytes.
- A compaction is chosen only if it frees one in REWRITTEN_PART of the bytes that it reads.  Smaller amounts wait for more.

Not here: when to compact (`dsdb.store.maintenance.disk_reclaim`).
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate
from operator import attrgetter

from dsdb.storage.engine.port import Family, Freed, TableFile

SPANS_MAX = 1_024
"""Spans of one family.  Above this, neighbours are joined in pairs."""
REWRITTEN_PART = 8
"""Bytes that a compaction may read for each byte that it frees: no more than RocksDB's own compactions do."""

_start, _end = attrgetter("start"), attrgetter("end")


class FreedSpans:
    """The deleted data of one engine that no compaction has removed yet, as far as it is known."""

    def __init__(self) -> None:
        self._spans: dict[Family, list[Freed]] = {family: [] for family in Family}
        self.size_bytes = 0
        """Sum over all spans."""

    def __bool__(self) -> bool:
        return self.size_bytes > 0

    def all(self) -> list[Freed]:
        """Return the spans of all families."""
        return [freed for spans in self._spans.values() for freed in spans]

    def add(self, found: Iterable[Freed]) -> None:
        """Remember deleted data."""
        for freed in found:
            spans = self._spans[freed.family]
            low, high = bisect_left(spans, freed.start, key=_end), bisect_right(spans, freed.end, key=_start)
            spans[low:high] = [_joined([freed, *spans[low:high]])]
            if len(spans) > SPANS_MAX:
                spans[:] = [_joined(spans[at : at + 2]) for at in range(0, len(spans), 2)]
            self.size_bytes += freed.size_bytes

    def take(self, run: Freed) -> Freed:
        """Forget the spans that overlap a run, and return them as one."""
        spans = self._spans[run.family]
        low, high = bisect_right(spans, run.start, key=_end), bisect_left(spans, run.end, key=_start)
        taken = _joined([run._replace(size_bytes=0), *spans[low:high]])
        del spans[low:high]
        self.size_bytes -= taken.size_bytes
        return taken

    def worth_compacting(self, family: Family, files: Sequence[TableFile]) -> list[Freed]:
        """Return the runs of a family's spans whose compaction pays.  Spans with no whole file between them are one run."""
        by_first, by_last = sorted(files), sorted(files, key=attrgetter("last_key"))
        firsts, lasts = [file.first_key for file in by_first], [file.last_key for file in by_last]
        begun = [0, *accumulate(file.size_bytes for file in by_first)]
        ended = [0, *accumulate(file.size_bytes for file in by_last)]
        runs: list[Freed] = []
        for freed in self._spans[family]:
            between = by_first[bisect_left(firsts, runs[-1].end) : bisect_left(firsts, freed.start)] if runs else []
            if runs and not any(file.last_key < freed.start for file in between):
                runs[-1] = _joined([runs[-1], freed])
            else:
                runs.append(freed)
        read = [begun[bisect_left(firsts, run.end)] - ended[bisect_left(lasts, run.start)] for run in runs]
        return [run for run, read_bytes in zip(runs, read) if run.size_bytes * REWRITTEN_PART >= read_bytes]


def step_end(run: Freed, files: Sequence[TableFile], bytes_max: int) -> bytes:
    """Return the end of the first part of a run, in which files of about `bytes_max` begin."""
    inside = sorted(file for file in files if run.start < file.first_key < run.end)
    sizes = accumulate([file.size_bytes for file in inside], initial=0)
    return next((file.first_key for file, before in zip(inside, sizes) if before >= bytes_max), run.end)


def _joined(spans: Sequence[Freed]) -> Freed:
    return Freed(spans[0].family, min(map(_start, spans)), max(map(_end, spans)), sum(freed.size_bytes for freed in spans))
