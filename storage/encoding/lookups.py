"""Tells how rows lead to the keys of other rows, as an index entry does to its row, or a join column to the joined row.

    given values + columns of a first row ─▶ key of step 1 ─▶ + columns of that row ─▶ key of step 2 ─▶ …

A gateway sends this with a read, and the leaseholder reads ahead (`dsdb.store.requests.read_ahead`).  It is only a hint: no result
depends on the keys that it gives.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import NamedTuple

import msgspec

from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.key_codec import KeyCodec, KeyColumn, key_codec
from dsdb.storage.encoding.references import with_referring
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout, row_decoder
from dsdb.storage.wanted_columns import WantedColumns

CHAINS_MAX = 4_096
"""Compiled chains that a process keeps."""


class KeyPart(msgspec.Struct, frozen=True, array_like=True):
    """A column of a key.  position: of its value among the given ones and the columns of earlier steps."""

    position: int
    kind: Kind
    descending: bool


class Step(msgspec.Struct, frozen=True, array_like=True):
    """A read of one index.  key: empty for the first step.  columns: those that later steps need."""

    prefix: bytes
    key: tuple[KeyPart, ...]
    layouts: tuple[RowLayout, ...]
    columns: tuple[LayoutColumn, ...]
    is_scan: bool
    """`key` has only the first columns, and the step reads all rows that begin with them."""
    wanted: WantedColumns = None


class Chain(msgspec.Struct, frozen=True, array_like=True):
    """The part of the lookups that all runs of a plan share."""

    given: tuple[Kind, ...]
    steps: tuple[Step, ...]


class Lookups(msgspec.Struct, frozen=True, array_like=True):
    """chain: a `Chain` in msgpack, so that the receiver decodes it only once.  given: the values, encoded as a key."""

    chain: bytes
    given: bytes


class CompiledStep(NamedTuple):
    """A `Step` with its codecs.  nulls: stand for the columns of a row that was not found."""

    prefix: bytes
    positions: Sequence[int]
    encode_key: Callable[[Sequence[Datum], bytes], bytes]
    decode: Callable[[bytes], tuple[Datum, ...]]
    nulls: tuple[None, ...]
    is_scan: bool
    wanted: WantedColumns


def given_codec(kinds: Sequence[Kind]) -> KeyCodec:
    """Return the codec of the given values."""
    return key_codec(tuple([KeyColumn(kind=kind) for kind in kinds]))


@lru_cache(CHAINS_MAX)
def compile_chain(encoded: bytes) -> tuple[KeyCodec, list[CompiledStep]]:
    """Return the codec of the given values, and the steps."""
    chain, steps = msgspec.msgpack.decode(encoded, type=Chain), []
    for step in chain.steps:
        codec = key_codec(tuple([KeyColumn(kind=part.kind, descending=part.descending) for part in step.key]))
        decode = row_decoder(with_referring({layout.layout_id: layout for layout in step.layouts}), step.columns, {})
        positions, nulls = [part.position for part in step.key], (None,) * len(step.columns)
        steps.append(CompiledStep(step.prefix, positions, codec.encode, decode, nulls, step.is_scan, step.wanted))
    return given_codec(chain.given), steps
