"""Keeps the chunks of a Raft snapshot on disk until it is complete, apart from the replica's keys.

    chunks of a section ─▶ memory ─ `snapshot_file_bytes_min` are reached ─▶ table files, which the engine ingests as they are
                             └─ the section ends before ─▶ META, from where they are copied into place

A byte in a file is written once.  One in META is written four times, but a file costs several syncs.

Invariants:
- A file has keys of one section only, so no key of another range lies between its first and its last.
- Directory entries of blocks go through write batches, because the caches follow them there.
- A cancellation loses no chunk that is counted, and repeats none.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import TypeAlias

from dsdb.scheduler import turn
from dsdb.storage.engine.port import Family, FileWriter, StagedFile, WriteBatch
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import SnapshotHeader, TransportError
from dsdb.store.state.chunks import END, Section, StreamChecksum, open_chunk, sections
from dsdb.store.state.stored_state import META, Installing, staging_key

RunBlocking: TypeAlias = Callable[[Callable[[], None]], Awaitable[None]]


def file_prefix(range_id: int) -> str:
    """Return how the names of a range's staged files begin."""
    return f"{range_id}-"


class Staging:
    """The received part of one Raft snapshot."""

    def __init__(
        self,
        context: StoreContext,
        header: SnapshotHeader,
        write: Callable[[WriteBatch], Awaitable[None]],
        run_blocking: RunBlocking,
        *,
        may_ingest: bool,
    ) -> None:
        """may_ingest: whether large sections may become table files."""
        self._context = context
        self._write = write
        self._run_blocking = run_blocking
        self._range_id = header.descriptor.range_id
        self.snapshot_id = header.snapshot_id
        self.checksum = StreamChecksum(sums_crcs=header.sums_crcs)
        self.is_complete = False
        """The last chunk has confirmed all others."""
        self.is_active = False
        """A stream is delivering chunks."""
        self.heard_at = context.clock.now()
        # Only the senders that sum CRCs send the keys of blocks in order.
        has_files = may_ingest and header.sums_crcs
        self._sections = [each for each in sections(header.descriptor.span) if has_files and each.family is not Family.INDEX]
        """Those that may become files."""
        self._section: Section | None = None
        """That of the last chunk, if it is one of them."""
        self._held: deque[bytes] = deque()
        """Chunks of that section that are not written yet."""
        self._size_bytes = 0
        """Of these chunks and those in the open file."""
        self._writer: FileWriter | None = None
        """Writes the last of `_files`."""
        self._files: list[StagedFile] = []
        self._in_meta = 0

    @property
    def contents(self) -> Installing:
        """Return what is staged."""
        return Installing(self._in_meta, tuple(self._files))

    async def add(self, chunk: bytes) -> None:
        """Take the next chunk.  Raises TransportError if it does not fit the others, and StorageError."""
        what, keys, values = open_chunk(chunk)
        section = next((each for each in self._sections if each.family.value == what and each.span.contains(keys[0])), None)
        config = self._context.config
        if section is None or section != self._section or self._size_bytes >= config.snapshot_file_bytes_max:
            await self._end_section()
        if what == END:
            if values != self.checksum.values():
                raise TransportError(f"the {self.checksum.chunks} chunks of range {self._range_id} differ from those that were sent")
            self.is_complete = True
            return
        self._section = section
        if section is not None and (self._writer is not None or self._size_bytes + len(chunk) >= config.snapshot_file_bytes_min):
            await self._append_held(section)
            self._append(section, keys, values)
        else:
            self._held.append(chunk)
        self._size_bytes += len(chunk)
        self.checksum.add(chunk)

    async def sync(self) -> None:
        """Write the open file's bytes to the disk.  A burst at its end would delay the syncs of the Raft log.  Raises StorageError."""
        if self._writer is not None:
            await self._run_blocking(self._writer.sync)

    async def _append_held(self, section: Section) -> None:
        while self._held:
            self._append(section, *open_chunk(self._held.popleft())[1:])
            await turn(is_urgent=True)

    def _append(self, section: Section, keys: list[bytes], values: list[bytes]) -> None:
        if self._writer is None:
            name = f"{file_prefix(self._range_id)}{len(self._files)}"
            self._writer = self._context.engine.stage_file(section.family, name)
            self._files.append(StagedFile(section.family, name, keys[0], keys[0]))
        self._writer.add(keys, values)
        self._files[-1] = self._files[-1]._replace(last_key=keys[-1])

    async def _end_section(self) -> None:
        if self._writer is not None:
            await self.sync()
            self._writer.finish()
            self._writer = None
        while self._held:
            batch = self._context.engine.new_batch()
            batch.put(META, staging_key(self._range_id, self._in_meta), self._held[0])
            await self._write(batch)
            self._held.popleft()
            self._in_meta += 1
            await turn(is_urgent=True)
        self._size_bytes = 0
