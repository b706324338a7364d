"""Finds the flipped bit in a large block of a table file, without hashing the whole block again for each bit.

    XXH3:   8 lanes ─▶ add the sums of 1 KiB ─▶ scramble each lane ─▶ ... ─▶ add the sums of the rest ─▶ merge pairs of lanes

A bit changes the sums of one pair of lanes in one round.  So the search adds the changes of all bits of a round to the lanes, and takes
them through the later rounds together.  That is about fifty times faster than hashing, but also takes the square of the size.

Not here: the check of a result by the real hash (`bit_errors`).

Source: xxHash's doc/xxhash_spec.md, "XXH3 algorithm description (for large inputs)".
"""

from collections.abc import Iterator

import numpy as np
import numpy.typing as npt

_Words = npt.NDArray[np.uint64]

ROUND_BYTES = 1024
_STRIPE_BYTES = 64
_SECRET = bytes.fromhex(
    "b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671fcb79e64eccc0e578825ad07dccff7221"
    "b8084674f743248ee03590e6813a264c3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8"
    "a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364eac5ac8334d3ebc3c581a0fffa1363eb"
    "170ddd51b7f0da49d316552629d4689e2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e"
)
_PRIME_32, _PRIME_64, _AVALANCHE = 0x9E3779B1, 0x9E3779B185EBCA87, 0x165667919E3779F9
_FIRST_LANES = (
    0xC2B2AE3D,
    _PRIME_64,
    0xC2B2AE3D27D4EB4F,
    0x165667B19E3779F9,
    0x85EBCA77C2B2AE63,
    0x85EBCA77,
    0x27D4EB2F165667C5,
    _PRIME_32,
)
_LOW = 0xFFFFFFFF
_PARTNER = np.arange(8) ^ 1
"""The other lane of each lane's pair."""
_BITS = np.uint64(1) << np.arange(64, dtype=np.uint64)


def _key(offset: int) -> _Words:
    return np.frombuffer(_SECRET[offset : offset + _STRIPE_BYTES], np.uint64)


_STRIPE_KEYS = np.stack([_key(8 * stripe) for stripe in range(ROUND_BYTES // _STRIPE_BYTES)])
_SCRAMBLE_KEY, _LAST_STRIPE_KEY, _MERGE_KEY = _key(128)[:, None], _key(121), _key(11)[:, None]


def searched_bytes(size: int) -> int:
    """Return how many of a block's first bytes `find_flips` covers: the rounds that do not overlap the last stripe."""
    return max(size - _STRIPE_BYTES, 0) // ROUND_BYTES * ROUND_BYTES


def find_flips(block: bytes, checksum: int) -> Iterator[int]:
    """Yield the number of each bit whose flip makes the low 32 bits of a block's XXH3 equal to a checksum."""
    if not searched_bytes(len(block)):
        return
    stripes = np.frombuffer(block, np.uint64, (len(block) - 1) // _STRIPE_BYTES * 8).reshape(-1, 8)
    whole = len(stripes) - len(stripes) % len(_STRIPE_KEYS)
    rounds, rest = stripes[:whole].reshape(-1, *_STRIPE_KEYS.shape), stripes[whole:]
    sums = _sums(rounds, _STRIPE_KEYS)
    last_sums = _sums(rest, _STRIPE_KEYS[: len(rest)]) + _sums(np.frombuffer(block[-_STRIPE_BYTES:], np.uint64)[None], _LAST_STRIPE_KEY)
    lanes = np.array(_FIRST_LANES, np.uint64)[:, None]
    for number in range(searched_bytes(len(block)) // ROUND_BYTES):
        # By lane, stripe and bit.  A word adds a product to its own lane, and itself to the partner, which so gains or loses one bit.
        words, keys = rounds[number].T[:, :, None], _STRIPE_KEYS.T[:, :, None]
        products = (_product(words ^ keys ^ _BITS) - _product(words ^ keys)).reshape(8, -1)
        changes = np.hstack([products, np.tile(np.concatenate([_BITS, -_BITS, np.zeros(1, np.uint64)]), (8, 1))])
        ends = _run(lanes + changes, sums[number:]) + last_sums ^ _MERGE_KEY
        columns = products.shape[1] + np.where(words & _BITS, 64, 0) + np.arange(64)
        merged = _fold(ends[:, : products.shape[1]], ends[_PARTNER[:, None], columns.reshape(8, -1)])
        unchanged = _fold(ends[:, -1:], ends[_PARTNER, -1:])
        hashes = merged - unchanged + unchanged[::2].sum() + np.uint64(len(block) * _PRIME_64 % 2**64)
        hashes = (hashes ^ hashes >> 37) * np.uint64(_AVALANCHE)
        for lane, column in np.argwhere((hashes ^ hashes >> 32) & _LOW == checksum).tolist():
            yield 8 * (number * ROUND_BYTES + column // 64 * _STRIPE_BYTES + 8 * lane) + column % 64
        _run(lanes, sums[number : number + 1])


def _product(words: _Words) -> _Words:
    return (words & _LOW) * (words >> 32)


def _sums(stripes: _Words, keys: _Words) -> _Words:
    """Return what the stripes of a round add to each lane, as a column."""
    return np.asarray((_product(stripes ^ keys) + stripes[..., _PARTNER]).sum(axis=-2), np.uint64)[..., None]


def _run(lanes: _Words, sums: _Words) -> _Words:
    """Take each column of lanes through some rounds, in place."""
    for added in sums:
        lanes += added
        lanes ^= lanes >> 47
        lanes ^= _SCRAMBLE_KEY
        lanes *= np.uint64(_PRIME_32)
    return lanes


def _fold(left: _Words, right: _Words) -> _Words:
    """Return the exclusive or of the halves of each product of 128 bits."""
    middle = (left >> 32) * (right & _LOW) + ((left & _LOW) * (right & _LOW) >> 32)
    carry = (left & _LOW) * (right >> 32) + (middle & _LOW) >> 32
    high: _Words = (left >> 32) * (right >> 32) + (middle >> 32) + carry
    return left * right ^ high
