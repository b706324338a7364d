"""The functions of the extension fuzzystrmatch: edit distances, and codes for the sound of words.

Invariants:
- A distance takes texts of at most CHARS_MAX characters, as in PostgreSQL, so a call takes milliseconds.  The codes take linear time.

Not here: the rules of the codes (`phonetic_codes`).
"""

import operator

from dsdb.sql.errors import InvalidParameterError, NumericOutOfRangeError, ZeroLengthStringError
from dsdb.sql.functions.extensions.phonetic_codes import CODE_CHARS, double_metaphone, metaphone_sounds, soundex
from dsdb.sql.functions.registry import define
from dsdb.storage.datum import INT32_MAX

CHARS_MAX = 255


def levenshtein(source: str, target: str, insertion: int = 1, deletion: int = 1, substitution: int = 1) -> int:
    """Return the least cost of the edits that turn a text into another.  Raises InvalidParameterError, NumericOutOfRangeError."""
    if not source or not target:
        cost = len(target) * insertion + len(source) * deletion
    elif max(len(source), len(target)) > CHARS_MAX:
        raise InvalidParameterError(f"levenshtein argument exceeds maximum length of {CHARS_MAX} characters")
    elif insertion == deletion == substitution >= 0:
        cost = _edit_count(source, target) * insertion
    else:
        cost = _edit_cost(source, target, insertion, deletion, substitution)
    if abs(cost) > INT32_MAX:
        raise NumericOutOfRangeError("integer out of range")
    return cost


def _edit_count(source: str, target: str) -> int:
    """Count edits with a bit for each character of the source (Myers, "A fast bit-vector algorithm for approximate string matching")."""
    places: dict[str, int] = {}
    for at, character in enumerate(source):
        places[character] = places.get(character, 0) | 1 << at
    # The rows at which the last column of the table of distances rises and falls.
    rises = every = (1 << len(source)) - 1
    falls = 0
    for character in target:
        same = places.get(character, 0) | falls
        same |= ((same & rises) + rises) ^ rises
        grows, shrinks = (falls | ~(same | rises)) << 1 | 1, (same & rises) << 1
        rises, falls = (shrinks | ~(same | grows)) & every, same & grows & every
    return len(target) + rises.bit_count() - falls.bit_count()


def _edit_cost(source: str, target: str, insertion: int, deletion: int, substitution: int) -> int:
    """Fill the table of Wagner and Fischer, a row at a time."""
    row = [at * deletion for at in range(len(source) + 1)]
    for wanted in target:
        above, row = row, [row[0] + insertion]
        for character, diagonal, upper in zip(source, above, above[1:]):
            row.append(min(upper + insertion, row[-1] + deletion, diagonal if character == wanted else diagonal + substitution))
    return row[-1]


def _bounded_levenshtein(source: str, target: str, *numbers: int) -> int:
    """Return a distance up to the last number, and one more for any greater distance.  A negative bound is none."""
    *costs, bound = numbers
    distance = levenshtein(source, target, *costs)
    return distance if bound < 0 or not source or not target else min(distance, bound + 1)


def _difference(one: str, other: str) -> int:
    return sum(map(operator.eq, soundex(one).ljust(CODE_CHARS), soundex(other).ljust(CODE_CHARS)))


def _metaphone(text: str, length: int) -> str:
    if not text:
        return ""
    if max(len(text.encode()), length) > CHARS_MAX:
        what = "argument" if len(text.encode()) > CHARS_MAX else "output"
        raise InvalidParameterError(f"{what} exceeds the maximum length of {CHARS_MAX} bytes")
    if length <= 0:
        raise ZeroLengthStringError("output cannot be empty string")
    return "".join(metaphone_sounds(text))[:length]


for _signature, _function in {
    "levenshtein(text, text) -> int4": levenshtein,
    "levenshtein(text, text, int4, int4, int4) -> int4": levenshtein,
    "levenshtein_less_equal(text, text, int4) -> int4": _bounded_levenshtein,
    "levenshtein_less_equal(text, text, int4, int4, int4, int4) -> int4": _bounded_levenshtein,
    "soundex(text) -> text": soundex,
    "text_soundex(text) -> text": soundex,
    "difference(text, text) -> int4": _difference,
    "metaphone(text, int4) -> text": _metaphone,
    "dmetaphone(text) -> text": lambda text: double_metaphone(text)[0],
    "dmetaphone_alt(text) -> text": lambda text: double_metaphone(text)[1],
}.items():
    define(_signature, engine="{udf}", evaluate=_function, since=4)
