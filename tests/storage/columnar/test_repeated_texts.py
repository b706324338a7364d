"""Columns of few distinct texts, which are written four rows at a time, come back unchanged."""

import random

import numpy as np
import pyarrow as pa
import pytest

from dsdb.storage.columnar.format import chunk
from dsdb.storage.columnar.format.chunk import ROWS_MIN, VALUES_MAX, Chunk, Patch, encode_chunk
from dsdb.storage.columnar.format.pages import Page, sealed

WORDS = ("", "A", "N", "RAIL", "REG AIR", "übergroß", "DELIVER IN PERSON", "zz", "one more", "and more")


def column(words: tuple[str, ...], rows: int, *, nulls: bool) -> pa.Array:
    chance = random.Random(rows + len(words))
    found = [None if nulls and chance.random() < 0.1 else chance.choice(words) for _ in range(rows)]
    return pa.array(found, pa.string())


@pytest.mark.parametrize("words", [WORDS[:count] for count in range(1, VALUES_MAX + 3)] + [("A", "N", "R"), ("DE", "FR")])
@pytest.mark.parametrize("rows", [ROWS_MIN - 1, ROWS_MIN, ROWS_MIN + 1, 4_099])
@pytest.mark.parametrize("nulls", [False, True])
def test_texts_round_trip_with_and_without_patches(words: tuple[str, ...], rows: int, nulls: bool) -> None:
    array = column(words, rows, nulls=nulls)
    found = Chunk(encode_chunk(array), pa.string())
    plain = found.array()
    plain.validate(full=True)
    assert plain.equals(array)
    assert Page.of(sealed(encode_chunk(array))).value(rows - 1) == (None if array[-1].as_py() is None else array[-1].as_py().encode())
    # Patches with the column's own texts, with NULLs, and with a new text.
    for fresh in ([words[0]] * 3, [None, words[-1], None], [words[-1], "something else", None]):
        wanted = array.to_pylist()
        for place, value in zip((0, 500, rows - 1), fresh):
            wanted[place] = value
        patched = found.array(Patch(np.array([0, 500, rows - 1]), pa.array(fresh, pa.string())))
        patched.validate(full=True)
        assert patched.to_pylist() == wanted


def test_blocks_with_the_same_texts_share_a_table(monkeypatch: pytest.MonkeyPatch) -> None:
    chunk._table.cache_clear()
    for seed in range(10):
        words = list(WORDS[3:8])
        random.Random(seed).shuffle(words)
        Chunk(encode_chunk(pa.array(words * 400)), pa.string()).array()
    assert chunk._table.cache_info().currsize == 1
    # Chunks that list their texts in another order are decoded one by one.
    monkeypatch.setattr(chunk, "VALUES_MAX", 0)
    stored = encode_chunk(pa.array(["b", "aa"] * 1_000))
    monkeypatch.undo()
    assert Chunk(stored, pa.string()).array().to_pylist() == ["b", "aa"] * 1_000
    assert chunk._table.cache_info().currsize == 1
