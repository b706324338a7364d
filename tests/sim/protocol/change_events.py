"""Counts events of block intents among other rows (rule 48) in the protocol simulator.

Invariants:
- A key has at most one intent.
"""

from collections import Counter
from typing import Any

from dsdb.kv.errors import KvError
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.folding import merge_changes
from dsdb.storage.columnar.point_reads import key_states
from dsdb.storage.mvcc import get_intent
from dsdb.store.evaluation import block_changes, evaluate
from dsdb.store.state import block_merging
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.state_machine import StateMachine
from tests.checkers.history import Violation
from tests.sim.rare_events import Hooks

RARE_CHANGES = (
    "rare: changes laid",
    "rare: changes laid above a read or version",
    "rare: changes laid with rows left out",
    "rare: changes laid without a live row",
    "rare: changes laid after their transaction committed",
    "rare: changes asked for twice",
    "rare: changes refused by a newer version",
    "rare: row of a block replaced by a block",
    "rare: row of a block replaced by a single intent",
    "rare: row of a block kept for a savepoint",
    "rare: block intent rolled back",
    "rare: block intent no longer exclusive",
    "rare: block intent read by its transaction",
    "rare: block intent read after its commit",
    "rare: block intent read by a follower",
    "rare: block intent not read while writes stall",
    "rare: changes merged into a block",
    "rare: changes merged into a new block",
    "rare: changes merged into a run",
    "rare: changes merged as endings",
    "rare: changes merged into the delta",
    "rare: merge begun again",
)
"""Rare events that a search with `--ingests` should see."""


class ChangeEvents:
    """Installs the wrappers for one run.  committed: attempts that are."""

    def __init__(self, hooks: Hooks, events: Counter[str], committed: dict[bytes, int]) -> None:
        self._events = events
        self._committed = committed
        hooks.wrap(block_changes, "evaluate", self._lay)
        hooks.wrap(StateMachine, "_apply_intents", self._apply)
        hooks.wrap(ProvisionalBlocks, "take_back", self._take_back)
        hooks.wrap(evaluate, "intents_seen_by", self._seen)
        for module in (evaluate, block_changes):
            hooks.wrap(module, "require_written", self._require_written)
        hooks.wrap(merge_changes, "_replace_block", self._replace_block)
        hooks.wrap(merge_changes, "_put_run", self._put_run)
        hooks.wrap(merge_changes, "_amend", self._amend)
        hooks.wrap(merge_changes, "_put_versions", self._put_versions)
        hooks.wrap(block_merging, "merge_steps", self._merge)

    def _count(self, name: str, is_so: object = True) -> None:
        self._events[f"rare: {name}"] += bool(is_so)

    def _lay(self, original: Any) -> Any:
        def wrapped(replica: Any, request: Any, *args: Any) -> Any:
            try:
                decided = yield from original(replica, request, *args)
            except KvError as error:
                self._count("changes refused by a newer version", type(error.detail).__name__ == "Conflict")
                raise
            self._count("changes asked for twice", type(decided).__name__ == "LayChangesReply")
            if type(decided).__name__ == "LayChangesCommand":
                self._count("changes laid")
                self._count("changes laid above a read or version", decided.block.ts > request.block.ts)
                self._count("changes laid with rows left out", decided.actions != request.actions)
                self._count("changes laid without a live row", set(decided.actions) == {RowAction.NOTHING})
                self._count("changes laid after their transaction committed", request.block.meta.attempt in self._committed)
                self._count("row of a block replaced by a block", any(each.rows for each in decided.replaced))
            return decided

        return wrapped

    def _apply(self, original: Any) -> Any:
        def wrapped(machine: Any, batch: Any, command: Any) -> Any:
            name, replaced = type(command).__name__, getattr(command, "replaced", ())
            self._count("block intent rolled back", name == "RollBackBlockCommand")
            if name == "PrewriteCommand" and replaced:
                self._count("row of a block replaced by a single intent")
                self._count("row of a block kept for a savepoint", command.older)
            result = original(machine, batch, command)
            if name in ("LayChangesCommand", "PrewriteCommand"):
                _check_one_intent(machine, getattr(command, "keys", ()))
            return result

        return wrapped

    def _take_back(self, original: Any) -> Any:
        def wrapped(blocks: Any, batch: Any, attempt: Any, taken: Any) -> None:
            found = [blocks.find(each.last_key, attempt, each.sequence) for each in taken]
            self._count("block intent no longer exclusive", any(block is not None and block.is_exclusive for block in found))
            original(blocks, batch, attempt, taken)

        return wrapped

    def _seen(self, original: Any) -> Any:
        def wrapped(replica: Any, view: Any, span: Any) -> Any:
            seen = original(replica, view, span)
            for rows in seen:
                self._count("block intent read " + ("by its transaction" if rows.intent.attempt_id == view.own else "after its commit"))
                self._count("block intent read by a follower", not replica.is_leader)
            return seen

        return wrapped

    def _require_written(self, original: Any) -> Any:
        def wrapped(replica: Any) -> None:
            self._count("block intent not read while writes stall", not replica.is_written)
            original(replica)

        return wrapped

    def _replace_block(self, original: Any) -> Any:
        def wrapped(blocks: Any, entry: Any, *args: Any) -> Any:
            self._count("changes merged into a new block" if entry is None else "changes merged into a block")
            return original(blocks, entry, *args)

        return wrapped

    def _put_run(self, original: Any) -> Any:
        def wrapped(*args: Any) -> Any:
            self._count("changes merged into a run")
            return original(*args)

        return wrapped

    def _amend(self, original: Any) -> Any:
        def wrapped(*args: Any) -> Any:
            self._count("changes merged as endings")
            return original(*args)

        return wrapped

    def _put_versions(self, original: Any) -> Any:
        def wrapped(*args: Any) -> Any:
            self._count("changes merged into the delta")
            return original(*args)

        return wrapped

    def _merge(self, original: Any) -> Any:
        def wrapped(blocks: Any, intents: Any, ts: Any, *args: Any) -> Any:
            states = key_states(blocks, [key for intent in intents for key in intent.keys.keys(intent.live_rows())])
            self._count("merge begun again", any(state.ts == ts for state in states))
            return original(blocks, intents, ts, *args)

        return wrapped


def _check_one_intent(machine: Any, laid: tuple[bytes, ...]) -> None:
    """Raise Violation if a key has two intents in blocks, or one there and a single one.  laid: keys that have just got single intents."""
    keys = list(laid)
    for block in machine.provisional.overlapping(machine.descriptor.span):
        if not block.is_exclusive:
            rows = machine.provisional.rows_of(block)
            keys += rows.keys.keys(rows.live_rows())
    in_blocks = [key for key in keys[len(laid) :] if key not in machine._unwritten]
    if len(set(keys)) < len(keys) or any(get_intent(machine._engine, key) for key in in_blocks):
        raise Violation("a key has two intents")
