"""The last release and this code give the same answers, except as the release notes say."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.differential.last_release.accepted import ACCEPTED, Accepted
from tests.differential.last_release.search import Versions, describe, run_versions
from tests.differential.last_release.steps import TEXT, Step, draw_steps
from tests.released.releases import RELEASES
from tests.released.sources import ROOT, source_of


@pytest.fixture(scope="module")
def versions() -> Iterator[Versions]:
    try:
        earlier = source_of(RELEASES[-1])
    except subprocess.CalledProcessError:
        pytest.skip("this clone lacks the release")
    with run_versions(earlier, ROOT, ACCEPTED) as running:
        yield running


@pytest.mark.parametrize("accepted", ACCEPTED, ids=lambda each: each.words)
def test_the_newest_release_notes_name_each_accepted_difference(accepted: Accepted) -> None:
    assert accepted.words in (ROOT / "docs" / "releases.md").read_text().split("\n## ")[1]


def test_values_types_and_errors_count_but_messages_do_not() -> None:
    step, answer = Step(TEXT, "SELECT 1"), {"columns": [["x", "23"]], "rows": [["1"]]}
    error = {"error": "22003", "message": "too large"}
    others = [answer, answer | {"rows": [["2"]]}, answer | {"rows": []}, answer | {"columns": [["x", "20"]]}, error]
    assert [describe(step, answer, each).partition(":")[0] for each in others] == ["", "value", "rows", "column", "error"]
    assert not describe(step, error, error | {"message": "out of range"})


@pytest.mark.long
def test_seeds(versions: Versions) -> None:
    assert [(seed, text) for seed in range(25) for text in versions.findings(draw_steps(seed))] == []
    assert versions.counts["same"] > 3 * versions.counts["same error"]
