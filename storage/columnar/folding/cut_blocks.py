"""Makes room for a new block: cuts the blocks that cross the bounds of its span, and removes all data between them.

A bulk load writes whole blocks into spans without visible rows.  But each replica folds and collects garbage on its own schedule.  So a
replica may still have invisible versions in the span, or a block that extends over it.

Invariants:
- A block that was cut in the same write batch is cut further in its new state, which the engine does not show yet.
- All versions in the span are at or below the garbage collection threshold.  The caller ensures this.
"""

from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.block_rows import Content, cut_content, read_content, remove_block, write_contents
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.engine.port import Family, WriteBatch
from dsdb.storage.keys import key_after
from dsdb.storage.versions import SUFFIXES_END

Piece = tuple[BlockEntry, Content]


class BlockCutter:
    """Cuts and removes blocks in one write batch.  Use one instance for the whole batch."""

    def __init__(self) -> None:
        self._pieces: dict[bytes, list[Piece]] = {}
        """Last key of a block in the engine → the blocks that replace it in the batch, in order."""

    def cut_at(self, blocks: Blocks, batch: WriteBatch, bound: bytes) -> bool:
        """Cut the block that has keys on both sides of a bound.  Returns whether there was one.  Raises CorruptionError."""
        found = self._at(blocks, bound)
        if found is None or found[1].first_key >= bound:
            return False
        stored_key, entry, content = found
        left, right = cut_content(content or read_content(blocks.checked(), entry), bound)
        remove_block(batch, entry)
        made = [piece for side in (left, right) for piece in _written(batch, side, entry)]
        pieces = self._pieces.get(stored_key, [])
        at = next((place for place, piece in enumerate(pieces) if piece[0] is entry), 0)
        self._pieces[stored_key] = [*pieces[:at], *made, *pieces[at + 1 :]]
        return True

    def make_room(self, blocks: Blocks, batch: WriteBatch, first_key: bytes, last_key: bytes) -> bool:
        """Remove all versions from `first_key` to `last_key`, in blocks and in the delta.  Returns whether there were any.

        Raises CorruptionError.
        """
        end = key_after(last_key)
        has_changed = self.cut_at(blocks, batch, first_key)
        has_changed |= self.cut_at(blocks, batch, end)
        while (found := self._at(blocks, first_key)) is not None and found[1].last_key < end:
            stored_key, entry, _ = found
            remove_block(batch, entry)
            self._pieces[stored_key] = [piece for piece in self._pieces.get(stored_key, []) if piece[0] is not entry]
            has_changed = True
        if blocks.reader.first(Family.DELTA, first_key, last_key + SUFFIXES_END) is not None:
            batch.delete_range(Family.DELTA, first_key, last_key + SUFFIXES_END)
            has_changed = True
        return has_changed

    def _at(self, blocks: Blocks, key: bytes) -> tuple[bytes, BlockEntry, Content | None] | None:
        """Find the block with the least last key at or above a key.

        Returns the last key of the engine's block, the block in the state of the batch, and its content, if known.
        """
        entry = blocks.entry_at(key)
        while entry is not None:
            stored_key = entry.last_key
            if stored_key not in self._pieces:
                return stored_key, entry, None
            for piece, content in self._pieces[stored_key]:
                if piece.last_key >= key:
                    return stored_key, piece, content
            entry = blocks.entry_at(key_after(stored_key))
        return None


def _written(batch: WriteBatch, content: Content, old: BlockEntry) -> list[Piece]:
    entries = write_contents(batch, content, old.generation + 1, in_pages=old.allows_pages)
    pieces: list[Piece] = []
    for entry in entries:
        head, content = cut_content(content, key_after(entry.last_key))
        pieces.append((entry, head))
    return pieces
