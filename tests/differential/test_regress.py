"""`make regress` and `make isolation` say what is missing, and list faults."""

import json
from pathlib import Path

import pytest

from tests.differential import isolation_specs, regress


def test_a_missing_suite_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert regress.main(["--suite", str(tmp_path)]) == 2
    assert f"{tmp_path} has no regress.py" in capsys.readouterr().err


def test_a_missing_script_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "regress" / "sql").mkdir(parents=True)
    (tmp_path / "regress" / "sql" / "date.sql").touch()
    (tmp_path / "regress.py").touch()
    assert regress.main(["--suite", str(tmp_path), "date", "dates"]) == 2
    assert "there is no script dates; these exist: date" in capsys.readouterr().err


def test_internal_errors_are_listed(tmp_path: Path) -> None:
    outcomes = [{"line": 1, "cls": "same"}, {"line": 7, "cls": "internal", "dsdb": {"state": "HANG", "msg": "no answer in 30 s"}}]
    (tmp_path / "with.jsonl").write_text("\n".join(map(json.dumps, outcomes)))
    assert regress.internal_errors(tmp_path, ["with"]) == ["with.sql:7: HANG no answer in 30 s"]


def test_statements_on_tables_with_rules_are_not_counted_until_these_are_dropped(tmp_path: Path) -> None:
    script = [
        ("create rule r as on insert to t do notify u", "refused", True),
        ("insert into t values (1)", "follow", True),
        ("select 1", "same", True),
        ("drop table t", "follow", True),
        ("create table t (a int)", "rows", True),
        ("select 1 / 0", "same", False),
    ]
    (tmp_path / "t.jsonl").write_text("\n".join(json.dumps({"sql": sql, "cls": kind, "pg_ok": ok}) for sql, kind, ok in script))
    assert regress.agreement(tmp_path, "t") == (1, 2)


def test_a_missing_isolation_spec_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert isolation_specs.main(["--suite", str(tmp_path)]) == 2
    assert f"{tmp_path} has no isolation.py" in capsys.readouterr().err
    (tmp_path / "isolation").mkdir()
    (tmp_path / "isolation" / "nowait.spec").touch()
    (tmp_path / "isolation.py").touch()
    assert isolation_specs.main(["--suite", str(tmp_path), "wait"]) == 2
    assert "there is no spec wait; these exist: nowait" in capsys.readouterr().err


def test_permutations_with_other_waits_are_no_faults(tmp_path: Path) -> None:
    outcomes = [{"spec": "nowait", "number": number, "cls": kind} for number, kind in enumerate(("same", "waits", "hang"), 1)]
    (tmp_path / "nowait.jsonl").write_text("\n".join(map(json.dumps, outcomes)))
    assert isolation_specs.faults(tmp_path, ["nowait"]) == ["nowait, permutation 3: hang"]
