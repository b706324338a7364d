"""XML reads no files, and its paths end in time."""

from pathlib import Path

import pytest

from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.xml import paths

xpath = OVERLOADS["xpath(text,xml)"].evaluate


@pytest.mark.parametrize("declared", ['[<!ENTITY e SYSTEM "{0}/text">]', 'SYSTEM "{0}/dtd"', '[<!ENTITY % p SYSTEM "{0}/dtd"> %p;]'])
def test_external_entities_are_empty(declared: str, tmp_path: Path) -> None:
    (tmp_path / "text").write_text("read")
    (tmp_path / "dtd").write_text('<!ENTITY e "read">')
    assert xpath("string(a)", f"<!DOCTYPE a {declared.format(tmp_path.as_uri())}><a>(&e;)</a>") == ("()",)


def test_nested_predicates_stop_at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paths, "SEARCH_S_MAX", 0.01)
    with pytest.raises(ProgramLimitError):
        xpath("//b[count(" * 9 + "//b" + ") > 0]" * 9, f"<a>{'<b/>' * 50}</a>")
