"""Regular expressions match as in PostgreSQL 15 with Unicode letters."""

import pytest

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, InvalidRegularExpressionError, SqlError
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
        (r"\mword\M", "", FeatureNotSupportedError),
        ("a(?=b)", "", FeatureNotSupportedError),
        (r"(a)\1", "", FeatureNotSupportedError),
        ("a*?b*", "", FeatureNotSupportedError),
        ("(ab?)+", "", FeatureNotSupportedError),
    ],
)
def test_wrong_patterns_and_options_are_refused(pattern: str, options: str, error: type[SqlError]) -> None:
    with pytest.raises(error):
        regexp_replace("aab", pattern, r"\1", options)
