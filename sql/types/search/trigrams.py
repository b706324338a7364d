"""The trigrams of a text, as PostgreSQL's pg_trgm has them.

    'Cat, dog'  ─▶  words in lower case, padded: '  cat ', '  dog '  ─▶  '  c', ' ca', 'cat', 'at ', '  d', ' do', 'dog', 'og '

Invariants:
- A trigram has three bytes.  One with other characters than ASCII is a hash, the same as in PostgreSQL.
"""

import zlib
from functools import lru_cache

from dsdb.sql.text.unicode import lower
from dsdb.sql.types.unicode_letters import is_alphabetic

_HASHES_MAX = 1 << 16
"""Trigrams whose hashes are cached."""
_CRC_TABLE = [zlib.crc32(bytes([byte]), 0xFFFFFFFF) ^ 0xFFFFFFFF for byte in range(256)]


class _Blanks(dict[int, int]):
    """A table for `str.translate` that keeps letters and digits, and replaces other characters by blanks."""

    def __missing__(self, code: int) -> int:
        is_kept = is_alphabetic(chr(code)) or "0" <= chr(code) <= "9"
        self[code] = code if is_kept else ord(" ")
        return self[code]


_BLANKS = _Blanks()


def blanked(text: str) -> str:
    """Return a text in lower case, with a blank for each character that belongs to no word."""
    return lower(text).translate(_BLANKS)


def trigrams_of_padded(word: str) -> list[bytes]:
    """Return each three adjacent characters of a word with its blanks."""
    if word.isascii():
        encoded = word.encode()
        return [encoded[at : at + 3] for at in range(len(word) - 2)]
    return [_compact(word[at : at + 3]) for at in range(len(word) - 2)]


@lru_cache(_HASHES_MAX)
def _compact(trigram: str) -> bytes:
    """Return three characters as three bytes.  PostgreSQL's hash uses the table of CRC-32 with the bits in the other order."""
    if trigram.isascii():
        return trigram.encode()
    crc = 0xFFFFFFFF
    for byte in trigram.encode():
        crc = _CRC_TABLE[(crc >> 24) ^ byte] ^ (crc << 8 & 0xFFFFFFFF)
    return (crc ^ 0xFFFFFFFF).to_bytes(4, "little")[:3]


def trigrams_by_words(text: str) -> list[list[bytes]]:
    """Return the trigrams of each word of a text."""
    return [trigrams_of_padded(f"  {word} ") for word in blanked(text).split()]


def trigrams_of(text: str) -> list[bytes]:
    """Return the trigrams of a text in their order, with repetitions."""
    if text.isascii():
        words = [b"  %b " % word for word in blanked(text).encode().split()]
        return [word[at : at + 3] for word in words for at in range(len(word) - 2)]
    return [trigram for word in trigrams_by_words(text) for trigram in word]
