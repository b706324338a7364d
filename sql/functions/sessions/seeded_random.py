"""The values of random() after setseed(), which are those of PostgreSQL 15.

The generator is xoroshiro128**, and SplitMix64 makes its state of the seed [Blackman and Vigna, "Scrambled linear pseudorandom number
generators", 2021].
"""

from collections.abc import Iterator

from dsdb.sql.errors import InvalidParameterError

_WORD = (1 << 64) - 1
_FRACTION_BITS = 52


class SeededValues:
    """The values that follow a seed."""

    def __init__(self, seed: float) -> None:
        """Raises InvalidParameterError."""
        if not -1 <= seed <= 1:
            raise InvalidParameterError(f"setseed parameter {seed:g} is out of allowed range [-1,1]")
        start = int(seed * ((1 << _FRACTION_BITS) - 1))
        self._values = _values(*[_mixed(start + step * 0x9E37_79B9_7F4A_7C15 & _WORD) for step in (1, 2)])
        self.position = (seed, 0)
        """The seed, and the number of values drawn."""

    def draw(self) -> float:
        """Return the next value."""
        self.position = (self.position[0], self.position[1] + 1)
        return next(self._values)


def _mixed(word: int) -> int:
    word = (word ^ word >> 30) * 0xBF58_476D_1CE4_E5B9 & _WORD
    word = (word ^ word >> 27) * 0x94D0_49BB_1331_11EB & _WORD
    return word ^ word >> 31


def _rotated(word: int, bits: int) -> int:
    return (word << bits | word >> 64 - bits) & _WORD


def _values(first: int, second: int) -> Iterator[float]:
    while True:
        yield ((_rotated(first * 5 & _WORD, 7) * 9 & _WORD) >> 64 - _FRACTION_BITS) / (1 << _FRACTION_BITS)
        both = first ^ second
        first, second = _rotated(first, 24) ^ both ^ both << 16 & _WORD, _rotated(both, 37)
