"""Writes between the steps of a schema change, and counts the rows that it handles by blocks."""

from collections.abc import Sequence
from typing import Any

import pytest
import trio

from dsdb.driver.connection import Connection
from dsdb.txn.block_writer import BlockWriter


def write_before(patch: pytest.MonkeyPatch, owner: object, name: str, other: Connection, statements: Sequence[str]) -> None:
    """Run a statement before each of the first calls of a function."""
    original, left = getattr(owner, name), list(statements)

    async def wrapped(*arguments: Any, **options: Any) -> Any:
        if left:
            await trio.to_thread.run_sync(other.execute, left.pop(0))
        return await original(*arguments, **options)

    patch.setattr(owner, name, wrapped)


def count_block_rows(patch: pytest.MonkeyPatch) -> list[int]:
    change, counts = BlockWriter.change, list[int]()

    async def counted(writer: BlockWriter, keys: Sequence[bytes], *arguments: Any) -> Any:
        counts.append(len(keys))
        return await change(writer, keys, *arguments)

    patch.setattr(BlockWriter, "change", counted)
    return counts
