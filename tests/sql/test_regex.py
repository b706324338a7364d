"""Regular expressions match as in PostgreSQL 15 with Unicode letters."""

import pytest

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, InvalidRegularExpressionError, ProgramLimitError, SqlError
from dsdb.sql.functions.texts.patterns import matchers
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
        (r"\ya*?b*", "", FeatureNotSupportedError),
        ("(a*?b*)", "", FeatureNotSupportedError),
        ("(ab?)+", "", FeatureNotSupportedError),
    ],
)
def test_wrong_patterns_and_options_are_refused(pattern: str, options: str, error: type[SqlError]) -> None:
    with pytest.raises(error):
        regexp_replace("aab", pattern, r"\1", options)


def test_backtracking_has_a_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matchers, "WASTED_S_MAX", 0)
    with pytest.raises(ProgramLimitError, match="too much time"):
        regexp_like("a" * 80 + "!", r"^(a|aa)+\1$")
