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


@pytest.mark.parametrize("path", ["/r/i", "/r/i/@k", "/r/i/text()", "/r/text()", "/r/comment()"])
def test_the_rows_of_a_table_are_found_once(path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    tested: list[object] = []
    monkeypatch.setattr(paths, "_is_in_time", lambda *_: tested.append(1) is None)
    document = "<r>" + '<i k="a">a</i>a<!--a-->' * 100 + "</r>"
    rows = OVERLOADS["XML_ROWS(text,xml,text[],text[],text)"].evaluate(f"{path}[true()]", document, (), (".",), paths.AS_TEXT)
    assert rows.count('["a"]') == 100
    assert len(tested) <= 200
