"""The functions and operators of PostgreSQL's pg_trgm, which compare texts by their trigrams (`dsdb.sql.types.search.trigrams`)."""

import struct
from collections.abc import Callable, Sequence

from dsdb.large_imports import deferrable_imports
from dsdb.sql.functions.registry import Volatility, define

with deferrable_imports():
    from dsdb.sql.types.search.trigrams import trigrams_by_words, trigrams_of

SIMILARITY_THRESHOLD = "pg_trgm.similarity_threshold"
_REAL = struct.Struct("f")


def _shown(text: str) -> tuple[str, ...]:
    trigrams = sorted(set(trigrams_of(text)), key=lambda trigram: struct.unpack("3b", trigram))
    return tuple([each.decode() if each.replace(b" ", b"0").isalnum() else f"0x{each.hex()}" for each in trigrams])


def _real(value: float) -> float:
    rounded: float = _REAL.unpack(_REAL.pack(value))[0]
    return rounded


def _similarity(one: str, other: str) -> float:
    left, right = set(trigrams_of(one)), set(trigrams_of(other))
    return _real(len(left & right) / len(left | right)) if left and right else 0.0


def _word_similarity(sought: str, text: str, *, is_strict: bool = False) -> float:
    """Return the greatest similarity of a text to a run of another's trigrams.  is_strict: the run consists of whole words.

    Like PostgreSQL, it extends the run at its end and then shortens it at its beginning, which may miss the best run.
    """
    wanted, words = set(trigrams_of(sought)), trigrams_by_words(text)
    trigrams = [trigram for word in words for trigram in word]
    begins = [not is_strict or not at for word in words for at in range(len(word))]
    last_places: dict[bytes, int] = {}
    """Of the trigrams in the run."""
    best, first = 0.0, 0
    for place, trigram in enumerate(trigrams):
        if not (is_strict or last_places or trigram in wanted):
            first = place + 1
            continue
        last_places[trigram] = place
        if (place + 1 == len(trigrams) or begins[place + 1]) if is_strict else trigram in wanted:
            similarity, first = _best_beginning(trigrams, range(first, place + 1), begins, last_places, wanted)
            last_places = {each: at for each, at in last_places.items() if at >= first}
            best = max(best, similarity)
    return _real(best)


def _best_beginning(
    trigrams: Sequence[bytes], run: range, begins: Sequence[bool], last_places: dict[bytes, int], wanted: set[bytes]
) -> tuple[float, int]:
    """Return the greatest similarity of a run's ends, and the first place from which they have it."""
    distinct, common = len(last_places), len(wanted.intersection(last_places))
    best, first = 0.0, run.start
    for place in run:
        if begins[place] and (similarity := common / (len(wanted) + distinct - common)) > best:
            best, first = similarity, place
        if last_places[trigrams[place]] == place:
            distinct, common = distinct - 1, common - (trigrams[place] in wanted)
    return best, first


def _define(signature: str, evaluate: Callable[..., object], **fields: object) -> None:
    define(signature, duckdb="{udf}", evaluate=evaluate, since=3, **fields)


def _define_operators(function: Callable[[str, str], float], setting: str, test: tuple[str, str], distance: tuple[str, str]) -> None:
    """test, distance: each the operator and its function."""

    def reaches(one: str, other: str, threshold: str) -> bool:
        return function(one, other) >= float(threshold)

    for name in test:
        _define(f"{name}(text, text) -> bool", reaches, setting=setting, volatility=Volatility.STABLE)
    for name in distance:
        _define(f"{name}(text, text) -> float4", lambda one, other: _real(1 - function(one, other)))


def _define_of_words(name: str, function: Callable[[str, str], float], tests: tuple[str, str], distances: tuple[str, str]) -> None:
    """tests, distances: each the operator, and the one with swapped operands."""
    setting = f"pg_trgm.{name}_threshold"
    _define(f"{name}(text, text) -> float4", function)
    _define_operators(function, setting, (tests[0], f"{name}_op"), (distances[0], f"{name}_dist_op"))
    swapped = (tests[1], f"{name}_commutator_op"), (distances[1], f"{name}_dist_commutator_op")
    _define_operators(lambda text, sought: function(sought, text), setting, *swapped)


_define("show_trgm(text) -> text[]", _shown)
_define("similarity(text, text) -> float4", _similarity)
_define_operators(_similarity, SIMILARITY_THRESHOLD, ("%", "similarity_op"), ("<->", "similarity_dist"))
_define_of_words("word_similarity", _word_similarity, ("<%", "%>"), ("<<->", "<->>"))
_define_of_words("strict_word_similarity", lambda *texts: _word_similarity(*texts, is_strict=True), ("<<%", "%>>"), ("<<<->", "<->>>"))
