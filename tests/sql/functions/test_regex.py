"""Regular expressions match as in PostgreSQL 15 with Unicode letters."""

import pytest
import trio

from dsdb.sql.errors import InvalidParameterError, InvalidRegularExpressionError, ProgramLimitError, SqlError
from dsdb.sql.functions.texts.patterns import automata, groups, matchers, translation
from dsdb.sql.functions.texts.regex import regexp_like, regexp_replace, regexp_substring


@pytest.mark.parametrize(
    ("text", "pattern", "replacement", "options", "replaced"),
    [
        ("e", "$", "!", "g", "e!"),
        ("abc", "x*", "-", "g", "-a-b-c-"),
        ("abbbc", "b*", "-", "g", "-a--c-"),
        ("abc", "a|ab", "!", "", "!c"),
        ("aXbXc", "a.*?X", "-", "", "-bXc"),
        ("one\ntwo", "^", "> ", "g", "> one\ntwo"),
        ("one\ntwo", "^", "> ", "gn", "> one\n> two"),
        ("one\ntwo", "e.t", "-", "", "on-wo"),
        ("one\ntwo", "e.t", "-", "n", "one\ntwo"),
        ("one\ntwo", "e$", "-", "w", "on-\ntwo"),
        ("Straße 5", r"\w+", r"<\&>", "g", "<Straße> <5>"),
        ("ΑΣ", "[[:alpha:]]", r"\&.", "g", "Α.Σ."),
        ("a.c", "a.c", "x", "q", "x"),
        ("abab", "(a)(b)?", r"\2\1\\\x", "g", r"ba\\xba\\x"),
        ("aB", "b", "x", "i", "ax"),
        ("a\tb", r"[\s\d]", "_", "", "a_b"),
        ("one two é", r"\m\w", r"<\&", "g", "<one <two <é"),
        ("1234567", r"(?<=\d)(?=(\d{3})+\Z)", ",", "g", "1,234,567"),
        ("the the cat", r"\y(\w+) \1\y", r"\1", "", "the cat"),
        ("ab", r"\ya|\yab", "!", "", "!"),
        ("a,b_c!", "[[:punct:]]", "", "g", "abc"),
        ("a,b_c", r"[\W_]", "", "g", "abc"),
        ("abc01234xyz", r"(.*?)(\d+)(.*)", r"[\2]", "", "[0]1234xyz"),
        ("ab", "(?x) a  # the first\n b", "!", "", "!"),
        ("aa+", r"\(a\)\1+", "!", "b", "!"),
        ("A", "(?n)a", "!", "i", "!"),
        ("https://x", "^(http|https).*", r"\1", "", "https"),
        ("1.5kg", r"(\d+|\d+\.\d+)(.*)", r"\1 \2", "", "1.5 kg"),
        ("abc", "a?(?:ab)?(.*)", r"<\1>", "", "<c>"),
        ("aab", "(ab?)+", r"<\1>", "", "<ab>"),
        ("aab", r"\ya*?b*", "!", "", "!aab"),
        ("\u017fSs\u212a", "[a-z]|s|k", "!", "gi", "\u017f!!\u212a"),
        ("aé", r"[^\x00-\x7F\uD800-\uDFFF]", "?", "", "a?"),
        ("é@b", r"^(\w{1,255})@\w{1,255}$", r"\1", "", "é"),
        ("www.example.com", r"^([a-z]{1,63}\.){1,127}[a-z]+$", r"\1", "", "example."),
        ("日本", "", "-", "g", "-日-本-"),
    ],
)
def test_regexp_replace_agrees_with_postgres(text: str, pattern: str, replacement: str, options: str, replaced: str) -> None:
    assert regexp_replace(text, pattern, replacement, options) == replaced


def test_matches_agree_with_postgres() -> None:
    assert regexp_substring("foobar", "o(.)b") == "o"
    assert regexp_substring("foobar", "x") is None
    assert regexp_like("one\ntwo", "^two$", "n")
    assert not regexp_like("one\n", "one$")
    assert regexp_like("x", "(?i)X")


@pytest.mark.parametrize(
    ("pattern", "options", "error"),
    [
        ("(", "", InvalidRegularExpressionError),
        ("a**", "", InvalidRegularExpressionError),
        ("[a", "", InvalidRegularExpressionError),
        ("a{3,1}", "", InvalidRegularExpressionError),
        (r"\q", "", InvalidRegularExpressionError),
        ("a", "y", InvalidParameterError),
        (r"\y*", "", InvalidRegularExpressionError),
        (r"(a)\2", "", InvalidRegularExpressionError),
        (r"\y((a{255}){255}){255}", "", InvalidRegularExpressionError),
        ("((a{255}){255}){255}", "", InvalidRegularExpressionError),
        ("(" * 2_000 + ")" * 2_000, "", InvalidRegularExpressionError),
        (r"\x7fffffff", "", InvalidRegularExpressionError),
        ("[[.dash.]]", "", InvalidRegularExpressionError),
    ],
)
def test_wrong_patterns_and_options_are_refused(pattern: str, options: str, error: type[SqlError]) -> None:
    with pytest.raises(error):
        regexp_replace("aab", pattern, r"\1", options)


def test_backtracking_has_a_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matchers, "WASTED_S_MAX", 0)
    with pytest.raises(ProgramLimitError, match="too much time"):
        regexp_like("a" * 80 + "!", r"^(a|aa)+\1$")


def test_large_counts_have_a_limit_on_their_work(monkeypatch: pytest.MonkeyPatch) -> None:
    async def on_the_loop() -> None:
        assert regexp_like("a" * 255 + "@" + "é" * 255, r"^\w{1,255}@\w{1,255}$")
        assert regexp_like("ab." * 127 + "c" * 20_000, r"^([a-z]{1,63}\.){1,127}[a-z]+$")
        with pytest.raises(ProgramLimitError, match="too much time"):
            regexp_like("a" * 2_000 + "!", r"^([a-z]{1,63}\.?){1,127}$")

    monkeypatch.setattr(automata, "STEPS_ON_LOOP_MAX", 100_000)
    trio.run(on_the_loop)
    assert translation.may_be_slow(r"^([a-z]{1,63}\.?){1,127}$")
    assert not translation.may_be_slow(r"^\d{3,15}$")


@pytest.mark.parametrize("pattern", [r"^https?://(?:www\.)?([^/]+)/.*$", r"^(\d+)(\.\d\d)?$"])
def test_common_patterns_take_their_groups_from_the_library(pattern: str) -> None:
    assert groups.are_as_in_perl(translation.translate(pattern).parsed.tree)
