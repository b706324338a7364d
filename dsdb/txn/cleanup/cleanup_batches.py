"""Collects the clean-ups of commits that follow each other closely, so that they share messages, commands and syncs.

    commits      a    b  c  d    e  f
    clean-ups    a         bcd     ef       at the end of a window, or when a transaction meets an intent of e or f (`hurry`)

Invariants:
- A clean-up waits WINDOW_S at most.  Waiting changes no rule, only when clean-ups run.
- A commit that follows a pause is cleaned up at once, and so are all commits while others often wait for them.
- If a request to hurry is lost, a transaction waits for the end of the window, or recovers the commit as it does after a crash.

Sans-I/O.
"""

import math
from typing import Generic, TypeVar

from dsdb.kv.ids import AttemptId

WINDOW_S = 0.15
"""Longest wait of a clean-up."""
PAUSE_S = 0.05
"""A commit that follows a pause this long is cleaned up at once."""
JOBS_MAX = 64
"""Clean-ups in one batch.  More would save little, and hold up the leaseholders."""
WANTED_MAX = 256
"""Attempts that are remembered as wanted.  A request to hurry may arrive before the commit has ended."""
CREDIT_MAX, HURRY_COST = 32, 4
"""Each commit earns one credit, and each request to hurry costs several.  Clean-ups wait only while there is credit."""

Job = TypeVar("Job")


class CleanupBatches(Generic[Job]):
    """The clean-ups that wait at one gateway."""

    def __init__(self) -> None:
        self.waiting: dict[AttemptId, Job] = {}
        self._committed_at = -math.inf
        self._wanted: dict[AttemptId, None] = {}
        """Attempts whose intents others have met, oldest first."""
        self._credit = CREDIT_MAX

    def offer(self, attempt: AttemptId, job: Job, now: float) -> bool:
        """Add the clean-up of a commit to the batch.  Return False if it must run at once."""
        follows = now - self._committed_at < PAUSE_S
        self._committed_at = now
        self._credit = min(self._credit + 1, CREDIT_MAX)
        if not follows or self._credit <= 0 or attempt in self._wanted:
            return False
        self.waiting[attempt] = job
        return True

    def hurry(self, attempt: AttemptId) -> bool:
        """Note that a transaction has met an attempt's intent.  Return whether the batch must run now."""
        if attempt not in self._wanted:
            self._credit = max(self._credit - HURRY_COST, -CREDIT_MAX)
            self._wanted[attempt] = None
            if len(self._wanted) > WANTED_MAX:
                del self._wanted[next(iter(self._wanted))]
        return attempt in self.waiting

    def take(self) -> list[Job]:
        """Return the batch, and begin a new one."""
        jobs, self.waiting = list(self.waiting.values()), {}
        return jobs
