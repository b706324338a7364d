"""The extension fuzzystrmatch: edit distances, Soundex, and Lawrence Philips's Metaphone (1990) and Double Metaphone (2000).

Each Metaphone is a table of rules.  At each place of a word, the first rule that matches takes its letters, and adds its sounds:

    pattern      sounds       condition
    SI[AO]       S/X          plain          the first code gets S, the second X; `-` is silent

Invariants:
- A distance takes texts of at most CHARS_MAX characters, as in PostgreSQL, so a call takes milliseconds.  The codes take linear time.
- The codes equal those of PostgreSQL's.  So they are made of the bytes of a word in UTF-8, and know only ASCII letters.
"""

import operator
import re
from collections.abc import Container, Iterator, Mapping
from functools import cache
from typing import NamedTuple

from dsdb.sql.errors import InvalidParameterError, NumericOutOfRangeError, ZeroLengthStringError
from dsdb.sql.functions.registry import define
from dsdb.storage.datum import INT32_MAX

# ---- Codes for the sound of English words ----

CODE_CHARS = 4
"""Length of a code of Soundex, and most characters of one of Double Metaphone."""

_DIGITS = dict(zip("ABCDEFGHIJKLMNOPQRSTUVWXYZ", "01230120022455012623010202"))
_METAPHONE = r"""
    A   ^AE E, ^A A
    B   (?<=M)B -, B B
    C   C(?=IA) X, (?<=S)C(?=[EIY]) -, C(?=[EIY]) S, (?<=S)CH K, CH(?=R) K, CH X, C K
    D   DG(?=[EIY]) J, D T
    E   ^E E
    G   ^GN N, (?<=[BDH]..)G(?=H) -, (?<=H...)G(?=H) -, GH F, G(?=N(?![A-Z])|NED) -, G(?=[EIY]) J, G K
    H   (?<![CGPST])H(?=[AEIOU]) H
    I   ^I I
    K   ^KN N, (?<!C)K K
    O   ^O O
    P   ^PN N, P(?=H) F, P P
    Q   Q K
    S   S(?=I[AO]) X, SH X, SCH(?=W) X, S S
    T   T(?=I[AO]) X, TH 0, T T
    U   ^U U
    V   V F
    W   ^WR R, ^WH H, ^W[AEIOU] W, W(?=[AEIOU]) W
    X   ^X S, X KS
    Y   Y(?=[AEIOU]) Y
    Z   Z S
"""
_DOUBLE_METAPHONE = r"""
    B   BB? P
    Ç   Ç S
    C   (?<=[^AEIOUY]A)CH(?![EI]) K, (?<=[BM]A)CH(?=ER) K, ^CA(?=ESAR) S, CH(?=IA) K, (?<=.)CH(?=AE) K/X
    C   ^CH(?=ARAC|ARIS|OR(?!E)|YM|EM) K, CH K germanic, (?<=OR)CH(?=ES|ID) K, (?<=AR)CH(?=IT) K, CH(?=[ST]) K
    C   (?<![^AEOU])CH(?![^BFHLMNRVW\x20]) K, ^CH X, CH K scottish, CH X/K, (?<!WI)CZ S/X, CCI(?=A) X
    C   (?<=^A)CC(?:[EI]|H(?!U)) KS, (?<=U)CCE(?=[ES]) KS, (?<!^M)CC(?:[EI]|H(?!U)) X, (?<!^M)CC K, C[GKQ] K
    C   CI(?=[AEO]) S/X, C[EIY] S, C\x20[CGQ] K, C(?:C(?![EI]))? K
    D   DG[EIY] J, DG TK, D[DT]? T
    F   FF? F
    G   (?<=[^AEIOUY])GH K, ^GH(?=I) J, ^GH K, (?<=[BDH].)GH -, (?<=[BDH]..)GH -, (?<=[BH]...)GH -
    G   (?<=[CGLRT].U)GH F, (?<=I)GH -, GH K, (?<=^[AEIOUY])GN KN/N plain, GN(?!EY) N/KN plain, GN KN, GL(?=I) KL/L plain
    G   ^G(?=Y|E[BILPRSY]|I[BELN]). K/J, (?<![EI])G(?:E(?=R)|(?<![OR]G)Y) K/J safe
    G   (?:G[EIY]|(?<=[AO])GG(?=I)) K germanic, GE(?=T) K, GI(?=ER(?![^\x20])) J, (?:G[EIY]|(?<=[AO])GG(?=I)) J/K, GG? K
    H   (?<![^AEIOUY])H[AEIOUY] H
    J   J H saint, ^J(?=OSE(?![^\x20])) H, J(?=OSE) J/H, ^JJ? J/A, (?<=[AEIOUY])J(?=[AO]) J/H plain, J\Z J/-
    J   (?<![KLS])J(?![BKLMNSTZ])J? J, JJ? -
    K   KK? K
    L   (?<=I)LL(?=[AO]\Z) L/-, (?<=A)LL(?=E\Z) L/-, (?<=A)LL(?=E) L/- spanish, LL? L
    M   (?<=U)MB(?=\Z|ER) M, MM? M
    N   NN? N
    Ñ   Ñ N
    P   PH F, P[BP]? P
    Q   QQ? K
    R   (?<=IE)(?<!M[AE]IE)R\Z -/R plain, RR? R
    S   (?<=[IY])S(?=L) -, ^S(?=UGAR) X/S, SH(?=EIM|OEK|OL[MZ]) S, SH X, SI[AO] S/X plain, SI[AO] S, (?:^S(?=[LMNW])|SZ) S/X
    S   SCH(?=E[NR]) X/SK, SCH(?=OO|UY|E[DM]) SK, ^SCH(?![AEIOUWY]) X/S, SCH X, SC[EIY] S, SC.? SK, (?<=[AO]I)S\Z -/S, SS? S
    T   T(?:IO(?=N)|IA|CH) X, TH(?=[AO]M) T, T(?:H|T(?=H)) T germanic, T(?:H|T(?=H)) 0/T, T[DT]? T
    V   VV? F
    W   WR R, ^WI[CT]Z ATS/FFX, ^W(?=[AEIOUY]) A/F, ^W(?=H) A, (?<=[AEIOUY])W\Z -/F, (?<=[EO])W(?=SK[IY]) -/F
    W   W -/F german, WI[CT]Z TS/FX
    X   ^X S, (?<=[AO]U)X\Z -, X[CX]? KS
    Z   ZH J, ZZ(?=[AIO]) S/TS, (?<=[^T])ZZ? S/TS slavic, ZZ? S
"""
_CONDITIONS = {
    "slavic": re.compile("[KW]|CZ"),
    "plain": re.compile(r"\A(?!.*(?:[KW]|CZ))", re.DOTALL),
    "german": re.compile(r"\ASCH"),
    "germanic": re.compile(r"\A(?:V[AO]N |SCH)"),
    "scottish": re.compile(r"\AMC"),
    "saint": re.compile(r"\ASAN(?![^ ])"),
    "spanish": re.compile(r"[AO]S?\Z"),
    "safe": re.compile(r"\A(?![DMR]ANGER)"),
}
"""What a rule may ask of the whole word."""


class _Rule(NamedTuple):
    """sounds: for the first and the second code; condition: a key of _CONDITIONS, or empty."""

    pattern: re.Pattern[str]
    sounds: tuple[str, str]
    condition: str


@cache
def _rules_in(table: str) -> Mapping[str, list[_Rule]]:
    """Return the rules of a table by their first letter."""
    rules: dict[str, list[_Rule]] = {}
    for line in table.strip().splitlines():
        letter, listed = line.split(maxsplit=1)
        for pattern, sounds, *condition in map(str.split, listed.split(", ")):
            first, _, second = sounds.partition("/")
            both = (first.strip("-"), (second or first).strip("-"))
            rules.setdefault(letter, []).append(_Rule(re.compile(pattern, re.DOTALL), both, "".join(condition)))
    return rules


def _letters(text: str) -> str:
    """Return the bytes of a text, with ASCII letters in upper case."""
    return text.encode().upper().decode("latin-1")


def _from_first_letter(text: str) -> str:
    return re.sub("^[^A-Z]*", "", _letters(text))


def _rule_at(word: str, at: int, table: str, met: Container[str] = ()) -> tuple[tuple[str, str], int] | None:
    """Return the sounds of the first rule that matches at a place, and the place after its letters.  met: conditions that hold."""
    for rule in _rules_in(table).get(word[at], ()):
        if (not rule.condition or rule.condition in met) and (found := rule.pattern.match(word, at)) is not None:
            return rule.sounds, found.end()
    return None


def soundex(text: str) -> str:
    """Return the first letter of a text, and three digits for its next consonants; nothing if it has no letter."""
    word = _from_first_letter(text)
    code = word[:1]
    for at in range(1, len(word)):
        if len(code) == CODE_CHARS:
            break
        if (digit := _DIGITS.get(word[at], "0")) not in ("0", _DIGITS.get(word[at - 1], word[at - 1])):
            code += digit
    return code and code.ljust(CODE_CHARS, "0")


def metaphone_sounds(text: str) -> Iterator[str]:
    """Yield the parts of the code of Metaphone."""
    word, at = _from_first_letter(text), 0
    while at < len(word):
        letter = word[at]
        is_repeated = at > 0 and letter == word[at - 1] and letter != "C"
        own = (letter if letter in "FJLMNR" and not is_repeated else "", "")
        (sound, _), at = (None if is_repeated else _rule_at(word, at, _METAPHONE)) or (own, at + 1)
        yield sound


def double_metaphone(text: str) -> tuple[str, str]:
    """Return the usual code of Double Metaphone, and the alternative one."""
    word = _letters(text)
    met = {name for name, pattern in _CONDITIONS.items() if pattern.search(word)}
    first = second = "A" if word[:1] in tuple("AEIOUY") else ""
    # The first of these letters is silent.
    at = 1 if word[:2] in ("GN", "KN", "PN", "PS", "WR") else 0
    while at < len(word) and min(len(first), len(second)) < CODE_CHARS:
        sounds, at = _rule_at(word, at, _DOUBLE_METAPHONE, met) or (("", ""), at + 1)
        first, second = (first + sounds[0])[:CODE_CHARS], (second + sounds[1])[:CODE_CHARS]
    return first, second


# ---- Edit distances, and the overloads ----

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
    define(_signature, duckdb="{udf}", evaluate=_function, since=4)
