"""Messages of a command that waits for the cluster."""

import sys

import pytest

from dsdb.cli import operator_session
from dsdb.cli.operator_session import OperatorSession
from dsdb.errors import OperationalError


def test_a_command_says_what_it_waits_for_when_nothing_changes(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("LOOK_S", "LINE_S", "WHY_S"):
        monkeypatch.setattr(operator_session, name, 0.0)
    counts = iter((2, 2, 1, 0))
    operator_session.wait("Decommissioning node 3", lambda: next(counts), unit="replicas", why=lambda: "range 7 has no leaseholder")
    assert capsys.readouterr().err.splitlines() == [
        "Decommissioning node 3: 2 replicas left",
        "Decommissioning node 3: 2 replicas left (range 7 has no leaseholder)",
        "Decommissioning node 3: 1 replicas left",
    ]


def test_a_narrow_terminal_shows_the_whole_reason(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("LOOK_S", "WHY_S"):
        monkeypatch.setattr(operator_session, name, 0.0)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "60")
    counts = iter((2, 2, 0))
    reason = "no node can take a replica of range 2 now: node 4 has just started or recovered, and gets replicas in about 42 s"
    operator_session.wait("Decommissioning node 3", lambda: next(counts), unit="replicas", why=lambda: reason)
    assert reason in " ".join(capsys.readouterr().err.split())


def test_a_command_says_that_the_cluster_does_not_answer(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("LOOK_S", "LINE_S", "WHY_S"):
        monkeypatch.setattr(operator_session, name, 0.0)
    counts = iter((2, None, 2, 0))

    def look() -> int:
        if (count := next(counts)) is None:
            raise OperationalError("the system range has no quorum")
        return count

    OperatorSession("dsdb://unused").wait("Draining node 3", look, unit="leases", why=lambda: "range 7 has no leaseholder")
    assert capsys.readouterr().err.splitlines()[1:] == [
        "Draining node 3: 2 leases left (the cluster does not answer: the system range has no quorum)",
        "Draining node 3: 2 leases left (range 7 has no leaseholder)",
    ]
