"""Large statements at a gateway: block intents (rules 33 and 48) and filtered reads (rule 61).  Compare `dsdb/txn/block_writer.py`."""

from typing import Any

from tests.model.anyone import Attempt, Steps
from tests.model.block_intents import BlockRequest
from tests.model.committing import REFRESH_TRIES_MAX, Committing
from tests.model.leaseholder import Range
from tests.model.state import DECLINED, NOTHING, TIMEOUT, Intent

FILTERED = "filtered"
"""What a filtered read has read, if the key has no row that passes."""


def passes(value: Any) -> bool:
    """The filter of every filtered read: the rows with odd sequences pass."""
    return value is not None and value[-1] % 2 == 1


class BlockWriting(Committing):
    """Any flush may write some of its rows as a block."""

    def write_block(self, attempt: Attempt, ts: int, missing: dict[str, tuple[Any, int]], before: dict[str, tuple[int, int]]) -> Steps:
        """Write a block, and remove its live rows from `missing`.  before: `laid` before the flush.  Returns False after a failure."""
        mark = max(attempt.savepoint, attempt.mark or 0)
        # An earlier write that a savepoint or a reader needs must have been flushed.
        needed = {k for seq, k, _ in attempt.statements if before.get(k, (0, 0))[0] < seq <= mark}
        keys = sorted(k for k, (value, _) in missing.items() if value != NOTHING and k not in needed)
        if not keys or self.world.chance(0.25):
            return True
        rows = {k: missing[k] for k in self.together(keys)}
        seq, span = max(seq for _, seq in rows.values()), "".join(k for k in self.world.keys if min(rows) <= k <= max(rows))
        empty_row = Intent(attempt.id, ts, NOTHING, attempt.anchor, attempt.first_ts, block=seq)
        new = "".join(k for k in rows if (rows[k][1], k) in attempt.inserts)
        reply = yield from self.ask(span[0], Range.write_block, BlockRequest(empty_row, span, rows, new, mark, attempt.since))
        if reply[0] != "ok":
            return reply == DECLINED
        _, written_at, live = reply
        attempt.blocks.append((seq, span[0], {k: before.get(k, (0, ts)) for k in live}))
        for k in live:
            attempt.laid[k] = missing.pop(k)[1], written_at
        return True

    def roll_back_blocks(self, attempt: Attempt) -> Steps:
        """Empty the blocks that were rolled back.  Returns False after a failure."""
        while attempt.blocks and all(statement[0] != attempt.blocks[-1][0] for statement in attempt.statements):
            seq, key, before = attempt.blocks.pop()
            self.world.seen["block rolled back"] += 1
            if (yield from self.ask(key, Range.roll_back_block, attempt.id, seq, key)) is TIMEOUT:
                return False
            attempt.laid |= {k: laid for k, laid in before.items() if attempt.laid[k][0] <= seq}
        return True

    def refresh(self, attempt: Attempt, ts: int, skip: tuple[str, ...] = ()) -> Steps:
        """Refresh the filtered reads too."""
        for k in attempt.filtered:
            for _ in range(REFRESH_TRIES_MAX):
                reply = yield from self.ask(k, Range.changed_rows, attempt.id, attempt.ignored, k, attempt.read_ts, ts)
                if reply[0] != "intent":
                    break
                yield from self.clear(attempt, reply, ts, False)
            if reply[0] != "ok":
                return False
            _, old, new = reply
            if new and any(map(passes, [old] * ("filter_old" not in self.off) + new * ("filter_new" not in self.off))):
                return False
            self.world.seen["change filtered out"] += bool(new)
        return (yield from super().refresh(attempt, ts, skip))
