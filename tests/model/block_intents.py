"""Block intents at a leaseholder (rules 33 and 48).  Compare `dsdb/store/evaluation/block_changes.py`.

    latch the span ─▶ look up one row in each event ─▶ command ─▶ later writes and rollbacks take rows ─▶ merge ahead ─▶ resolve

Not here: the gateway (`tests/model/block_writing.py`).  Reads, refreshes and writes meet the rows through `RangeState.intent`.
"""

from collections.abc import Generator
from typing import Any, NamedTuple

from tests.model.split import Splitting
from tests.model.state import DECLINED, MISMATCH, WAIT, AttemptId, Block, Command, Intent


class BlockRequest(NamedTuple):
    """The rows of one block intent."""

    empty_row: Intent
    span: str
    rows: dict[str, tuple[Any, int]]
    """key → (value, sequence)."""
    new: str = ""
    """The keys that must be absent."""
    mark: int = 0
    """Sequence of the latest savepoint or reader."""
    since: int | None = None
    """A version above it is a conflict."""


class BlockIntents(Splitting):
    """Requests about block intents, and their commands."""

    def write_block(self, request: BlockRequest) -> object:
        """Take the next step of a request.  The reply has the block's timestamp, and the keys that were not left out."""
        name, span = (request.empty_row.attempt, request.empty_row.block), request.span
        if self.lacks(span):
            return MISMATCH if self.lacks(span[0]) else DECLINED
        if name not in self.lookups:
            if self.latched(tuple(span)) or self.has_readers(span):
                return WAIT
            if block := self.blocks.get(name):
                return "ok", block.empty_row.ts, tuple(block.rows)
            self.lookups[name] = span, self.look_up(request)
        try:
            return next(self.lookups[name][1])
        except StopIteration as stop:
            del self.lookups[name]
            return stop.value

    def look_up(self, request: BlockRequest) -> Generator:
        """Find the live rows and their newest versions, with a pause after each.  Returns a command or a reply."""
        off, span = self.off, request.span
        is_empty = not any(self.versions[k] or k in self.intents or any(k in block.span for block in self.blocks.values()) for k in span)
        if len(request.new) == len(request.rows) and (is_empty or "exclusive_empty" in off):
            bounds = [self.bump(k, request.empty_row.ts, request.empty_row.attempt) for k in span if "exclusive_above_reads" not in off]
            return self.block_command(request, list(request.rows), bounds, is_exclusive=True)
        # The latch does not stop the resolution of a foreign block, which would add versions behind the lookup.
        live = [k for k in request.rows if "block_foreign_first" in off or self.may_replace(request, self.block_intent(k))]
        newest = {}
        for k in live:
            if self.may_replace(request, self.intents.get(k)):
                newest[k] = (self.versions[k] or [(0, None)])[-1]
            yield WAIT
        live = [k for k in newest if self.may_replace(request, self.block_intent(k))]
        live = [k for k in live if k not in request.new or newest[k][1] is None or "block_absent" in off]
        changed_at = [newest[k][0] for k in live]
        if request.since is not None and max([self.threshold, *changed_at]) > request.since and "block_checked" not in off:
            return ("conflict",)
        ts, attempt = request.empty_row.ts, request.empty_row.attempt
        bounds = [self.bump(k, ts, attempt, sees_versions=False) for k in live if "block_above_reads" not in off]
        return self.block_command(request, live, bounds + changed_at * ("block_above_versions" not in off), is_exclusive=False)

    def may_replace(self, request: BlockRequest, intent: Intent | None) -> bool:
        """Return whether a row that meets this intent stays in its block."""
        if intent is None:
            return True
        if intent.attempt != request.empty_row.attempt:
            return "block_foreign" in self.off
        if not intent.block:
            return "block_own_single" in self.off
        is_earlier = intent.block < request.empty_row.block or "block_earlier" in self.off
        return is_earlier and (intent.block > request.mark or "block_mark" in self.off)

    def block_command(self, request: BlockRequest, live: list[str], bounds: list[int], *, is_exclusive: bool) -> object:
        empty_row = request.empty_row._replace(ts=max([request.empty_row.ts, *[bound + 1 for bound in bounds]]))
        if not live and "block_without_rows" in self.off:
            return "ok", empty_row.ts, ()
        self.world.seen["exclusive block" if is_exclusive else "block"] += 1
        self.world.seen["row left out"] += len(request.rows) - len(live)
        rows = {k: empty_row._replace(value=request.rows[k][0], seq=request.rows[k][1]) for k in live}
        block = Block(request.span, empty_row, rows, rows if is_exclusive else None)
        return Command(request.span, self.apply_block, block, rows={k: row.value for k, row in rows.items()})

    def apply_block(self, block: Block) -> tuple:
        for key in block.rows:
            self.take_row(block.empty_row.attempt, key)
        self.keep(block)
        return "ok", block.empty_row.ts, tuple(block.rows)

    def keep(self, block: Block) -> None:
        self.blocks[block.empty_row.attempt, block.empty_row.block] = block

    def blocks_around(self, attempt: AttemptId, key: str) -> list[Block]:
        return [block for (owner, _), block in self.blocks.items() if owner == attempt and key in block.span]

    def take_row(self, attempt: AttemptId, key: str) -> None:
        """Take a key from the attempt's blocks, for a later write."""
        for block in self.blocks_around(attempt, key) if "block_taken" not in self.off else ():
            rows = {k: row for k, row in block.rows.items() if k != key}
            self.keep(block._replace(rows=rows, exclusive_rows=block.exclusive_rows if "block_not_exclusive" in self.off else None))

    def roll_back_block(self, attempt: AttemptId, seq: int, key: str) -> object:
        """Take all rows from the block that begins at a key."""
        if self.lacks(key):
            return MISMATCH
        if not (block := self.blocks.get((attempt, seq))) or "block_rollback" in self.off:
            return ("ok",)
        return WAIT if self.latched(tuple(block.span)) else Command(block.span, self.apply_roll_back, attempt, seq, home=(key,))

    def apply_roll_back(self, attempt: AttemptId, seq: int) -> tuple:
        if (block := self.blocks.pop((attempt, seq), None)) and "block_rollback_stays" not in self.off:
            self.keep(block._replace(rows={}, exclusive_rows=None))
        return ("ok",)

    def merge_ahead(self, attempt: AttemptId, key: str, ts: int | None) -> None:
        """Merge one row ahead of a committed command.  The command merges all rows again, as it does after a crash."""
        for block in self.blocks_around(attempt, key):
            if block.rows and not block.exclusive_rows and ts is not None:
                self.world.seen["row merged ahead"] += 1
                self.merge(*self.world.rng.choice(list(block.rows.items())), ts)
                if "block_merge_first" in self.off:
                    del self.blocks[attempt, block.empty_row.block]

    def resolve_blocks(self, attempt: AttemptId, key: str, ts: int | None) -> None:
        for block in self.blocks_around(attempt, key):
            del self.blocks[attempt, block.empty_row.block]
            for k, row in (block.exclusive_rows or block.rows).items() if ts is not None else ():
                self.merge(k, row, ts)

    def merge(self, key: str, row: Intent, ts: int) -> None:
        version = ts, row.value, row.attempt
        if row.ts <= ts and (version not in self.versions.get(key, ()) or "block_merge_once" in self.off):
            self.put(key, *version, is_in_block=True)
