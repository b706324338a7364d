"""How `make suites` judges its results."""

import pytest

from tests.suites.results import FAILURES, Run, known_failures, passed_tests, surprises
from tests.suites.run import SUITES


def test_a_test_that_is_skipped_or_fails_in_its_teardown_has_not_passed(tmp_path):
    cases = [("good", "<system-out/>"), ("bad", "<failure/>"), ("skipped", "<skipped/>"), ("torn", ""), ("torn", "<error/>")]
    report = tmp_path / "report.xml"
    assert not passed_tests(report)
    body = "".join(f'<testcase classname="c" name="{name}">{child}</testcase>' for name, child in cases)
    report.write_text(f"<testsuite>{body}</testsuite>")
    assert passed_tests(report) == {"c.good"}


def test_both_a_new_failure_and_a_listed_test_that_passes_fail_the_run():
    reference, found = Run(passed=frozenset("abcd")), Run(passed=frozenset("ab"))
    assert surprises(reference, found, {"c", "d", "of another part"}) == []
    assert surprises(reference, found, {"b", "c"}) == ["fails: d", "passes, so take it off the list: b"]
    assert surprises(Run(), Run(), ()) == ["no test passes on PostgreSQL"]


def test_each_listed_failure_has_a_reason(tmp_path):
    for name in SUITES:
        assert all(known_failures(FAILURES / f"{name}.txt").values())
    (tmp_path / "list.txt").write_text("# why\na\n\nb\n")
    with pytest.raises(ValueError, match="no reason for b"):
        known_failures(tmp_path / "list.txt")
