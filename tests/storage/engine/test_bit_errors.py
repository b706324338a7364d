"""A flipped bit in any file of the engine is harmless or reported, and `correct_files` restores every row."""

import random
import shutil
from contextlib import closing, suppress
from pathlib import Path

import pytest
import xxhash

from dsdb.storage.engine.bit_errors import FileDamage, correct_files
from dsdb.storage.engine.flip_search import find_flips, searched_bytes
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.errors import CorruptionError, DamagedFileError, StorageError
from tests.storage.store_copies import copy_open_store

ROWS = {b"key %04d" % number: b"value %d" % number * 9 for number in range(900) if not 100 <= number < 120}


@pytest.fixture(scope="module")
def crashed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of a killed engine: table files with a range deletion, and a log of two blocks."""
    directory = tmp_path_factory.mktemp("engine")
    with closing(RocksEngine.open(directory / "open", create=True)) as engine:
        for first in range(0, 900, 50):
            batch = engine.new_batch()
            for number in range(first, first + 50):
                batch.put(Family.DELTA, b"key %04d" % number, b"value %d" % number * 9)
            if first == 250:
                batch.delete_range(Family.DELTA, b"key 0100", b"key 0120")
            engine.write(batch)
            if first in (200, 300):
                engine.flush()
        engine.sync()
        return copy_open_store(directory / "open", directory / "crashed")


def read(directory: Path) -> dict[bytes, bytes]:
    engine = RocksEngine.open(directory, create=False)
    try:
        return {key: value for chunk in engine.scan(Family.DELTA, b"", b"\xff") for key, value in zip(*chunk)}
    finally:
        with suppress(StorageError):
            engine.close()


def check_flip(crashed: Path, copy: Path, name: str, at: int, bit: int) -> None:
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(crashed, copy)
    content = bytearray((copy / name).read_bytes())
    content[at] ^= 1 << bit
    (copy / name).write_bytes(content)
    rows = None
    with suppress(CorruptionError):
        rows = read(copy)
    if rows is None:
        assert list(correct_files(copy)) == [FileDamage(name, [at % len(content)], is_sound=True)], (name, at, bit)
        rows = read(copy)
    assert rows == ROWS, (name, at, bit)


@pytest.mark.long
@pytest.mark.parametrize("pattern", ["*.sst", "*.log", "MANIFEST-*", "CURRENT", "OPTIONS-*", "*.json", "IDENTITY", "SYNCED"])
def test_no_row_is_lost_by_a_flipped_bit(crashed: Path, tmp_path: Path, pattern: str) -> None:
    chance, path = random.Random(pattern), max(crashed.glob(pattern))
    size = path.stat().st_size
    # Lengths, sequence numbers and footers have no checksum, or are read before it.
    places = {"*.sst": [-53, -52, -50, -12, -1, -70, -500], "*.log": [0, 4, 5, 6, 8, 14, 32768 + 5], "MANIFEST-*": [5]}.get(pattern, [])
    for at in [*places, *chance.sample(range(size), 3)]:
        check_flip(crashed, tmp_path / "copy", path.name, at, chance.randrange(8))


def test_a_wrong_length_of_the_last_record_of_the_manifest_is_no_unfinished_write(crashed: Path, tmp_path: Path) -> None:
    path = max(crashed.glob("MANIFEST-*"))
    content, at, last = path.read_bytes(), 0, 0
    while at < len(content):
        last, at = at, at + 7 + int.from_bytes(content[at + 4 : at + 6], "little")
    check_flip(crashed, tmp_path / "copy", path.name, last + 5, 2)


def test_records_behind_greater_damage_of_the_manifest_are_not_skipped(crashed: Path, tmp_path: Path) -> None:
    path = max(crashed.glob("MANIFEST-*"))
    content, at = path.read_bytes(), 0
    while (following := at + 7 + int.from_bytes(content[at + 4 : at + 6], "little")) < len(content):
        copy = shutil.copytree(crashed, tmp_path / f"at-{at}")
        (copy / path.name).write_bytes(content[:at] + b"damage" + content[at + 6 :])
        with pytest.raises(DamagedFileError):
            RocksEngine.open(copy, create=False)
        assert sorted(file.name for file in copy.iterdir()) == sorted(file.name for file in crashed.iterdir())
        at = following


def test_sound_files_and_greater_damage_stay_as_they_are(crashed: Path, tmp_path: Path) -> None:
    copy = shutil.copytree(crashed, tmp_path / "copy")
    assert list(correct_files(copy)) == []
    path = min(copy.glob("*.sst"))
    content = path.read_bytes()[:100] + b"damage" + path.read_bytes()[106:]
    path.write_bytes(content)
    assert list(correct_files(copy)) == [FileDamage(path.name, [], is_sound=False)]
    assert path.read_bytes() == content


@pytest.mark.parametrize("size", [1088, 2048, 2049, 3100, 5000])
def test_the_search_finds_a_bit_anywhere_in_its_part_of_a_block(size: int) -> None:
    chance = random.Random(size)
    block, bits = chance.randbytes(size), 8 * searched_bytes(size)
    for bit in [0, bits - 1, *chance.sample(range(bits), 20)]:
        flipped = (int.from_bytes(block, "little") ^ 1 << bit).to_bytes(size, "little")
        assert list(find_flips(flipped, xxhash.xxh3_64_intdigest(block) & 0xFFFFFFFF)) == [bit]


@pytest.mark.long
def test_a_flipped_bit_in_a_large_value_is_corrected(tmp_path: Path) -> None:
    value = random.Random(1).randbytes(270_000)
    with closing(RocksEngine.open(tmp_path, create=True)) as engine:
        batch = engine.new_batch()
        batch.put(Family.DELTA, b"key", value)
        engine.write(batch)
    (path,) = tmp_path.glob("*.sst")
    content = bytearray(path.read_bytes())
    content[200_000] ^= 4
    path.write_bytes(content)
    assert list(correct_files(tmp_path)) == [FileDamage(path.name, [200_000], is_sound=True)]
    assert read(tmp_path) == {b"key": value}
