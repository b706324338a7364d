"""The cipher of crypt()'s algorithms des and xdes: DES [FIPS 46-3], with a salt that swaps bits of its expansion.

No library has this variant.  It is too weak for new passwords, but crypt() takes any salt that names no other algorithm for one of des.
"""

from collections.abc import Sequence
from functools import cache

# Permutations list the source of each bit, counted from 1 at the left.
_INITIAL = tuple([first - 8 * step for first in (58, 60, 62, 64, 57, 59, 61, 63) for step in range(8)])
_FINAL = tuple([_INITIAL.index(bit) + 1 for bit in range(1, 65)])
_KEY_HALVES = (
    57, 49, 41, 33, 25, 17, 9, 1, 58, 50, 42, 34, 26, 18, 10, 2, 59, 51, 43, 35, 27, 19, 11, 3, 60, 52, 44, 36,
    63, 55, 47, 39, 31, 23, 15, 7, 62, 54, 46, 38, 30, 22, 14, 6, 61, 53, 45, 37, 29, 21, 13, 5, 28, 20, 12, 4,
)  # fmt: skip
_ROUND_KEY = (
    14, 17, 11, 24, 1, 5, 3, 28, 15, 6, 21, 10, 23, 19, 12, 4, 26, 8, 16, 7, 27, 20, 13, 2,
    41, 52, 31, 37, 47, 55, 30, 40, 51, 45, 33, 48, 44, 49, 39, 56, 34, 53, 46, 42, 50, 36, 29, 32,
)  # fmt: skip
_AFTER_BOXES = (16, 7, 20, 21, 29, 12, 28, 17, 1, 15, 23, 26, 5, 18, 31, 10, 2, 8, 24, 14, 32, 27, 3, 9, 19, 13, 30, 6, 22, 11, 4, 25)
_ROTATIONS = (1, 1, 2, 2, 2, 2, 2, 2, 1, 2, 2, 2, 2, 2, 2, 1)
_BOXES = (
    "e4d12fb83a6c5907 0f74e2d1a6cb9538 41e8d62bfc973a50 fc8249175b3ea06d",
    "f18e6b34972dc05a 3d47f28ec01a69b5 0e7ba4d158c6932f d8a13f42b67c05e9",
    "a09e63f51dc7b428 d709346a285ecbf1 d6498f30b12c5ae7 1ad069874fe3b52c",
    "7de3069a1285bc4f d8b56f03472c1ae9 a690cb7df13e5284 3f06a1d8945bc72e",
    "2c417ab6853fd0e9 eb2c47d150fa3986 421bad78f9c5630e b8c71e2d6f09a453",
    "c1af92680d34e75b af427c9561de0b38 9ef528c3704a1db6 432c95fabe17608d",
    "4b2ef08d3c975a61 d0b7491ae35c2f86 14bdc37eaf680592 6bd814a7950fe23c",
    "d2846fb1a93e50c7 1fd8a374c56b0e92 7b419ce206adf358 21e74a8dfc90356b",
)
"""The four rows of each S-box, as hexadecimal digits."""


def encrypt(block: int, key: int, salt: int, count: int) -> int:
    """Encrypt a block `count` times.  block, key: 64 bits; salt: 24 bits."""
    keys, boxes = _round_keys(key), _permuted_boxes()
    swapped = int(f"{salt:024b}"[::-1], 2)
    left, right = divmod(_permuted(block, 64, _INITIAL), 1 << 32)
    for _ in range(count):
        for round_key in keys:
            left, right = right, left ^ _mixed(right, round_key, swapped, boxes)
        left, right = right, left
    return _permuted(left << 32 | right, 64, _FINAL)


def _permuted(value: int, width: int, sources: Sequence[int]) -> int:
    bits = f"{value:0{width}b}"
    return int("".join([bits[source - 1] for source in sources]), 2)


def _round_keys(key: int) -> list[int]:
    halves, keys = list(divmod(_permuted(key, 64, _KEY_HALVES), 1 << 28)), []
    for by in _ROTATIONS:
        halves = [(half << by | half >> (28 - by)) & 0xFFF_FFFF for half in halves]
        keys.append(_permuted(halves[0] << 28 | halves[1], 56, _ROUND_KEY))
    return keys


@cache
def _permuted_boxes() -> list[list[int]]:
    """Return what each S-box adds to the result of a round, for each of its 64 inputs."""

    def output(number: int, bits: int) -> int:
        row, column = (bits >> 4 & 2) | (bits & 1), bits >> 1 & 15
        return _permuted(int(_BOXES[number].split()[row][column], 16) << (28 - 4 * number), 32, _AFTER_BOXES)

    return [[output(number, bits) for bits in range(64)] for number in range(8)]


def _mixed(half: int, key: int, swapped: int, boxes: list[list[int]]) -> int:
    """Return the function of one round.  swapped: the bits that the two halves of the expansion exchange."""
    wrapped, expanded = (half & 1) << 33 | half << 1 | half >> 31, 0
    for shift in range(28, -1, -4):
        expanded = expanded << 6 | wrapped >> shift & 63
    different = (expanded >> 24 ^ expanded) & swapped
    expanded ^= (different << 24 | different) ^ key
    return sum([box[expanded >> (42 - 6 * number) & 63] for number, box in enumerate(boxes)])
