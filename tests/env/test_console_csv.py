"""The console's csv download holds no formula."""

import json
import shutil
import subprocess
from importlib import resources

import pytest


@pytest.mark.skipif(shutil.which("node") is None, reason="needs Node.js")
def test_a_spreadsheet_computes_no_text() -> None:
    columns = [{"name": "=x", "is_numeric": False}, {"name": "n", "is_numeric": True}]
    rows = [["=SUM(1,2)", "-1.5"], [" @a", None], ["a;+1", "2"], ['say "a-b"', "3"], ["", "4"]]
    script = (resources.files("dsdb.node.http") / "pages" / "csv.js").read_text(encoding="utf-8")
    script += f"process.stdout.write(csvText({json.dumps({'columns': columns, 'rows': rows})}));"
    done = subprocess.run(["node", "--input-type=module"], input=script.encode(), capture_output=True, check=True)
    assert done.stdout.decode().split("\r\n") == ["'=x,n", '"\'=SUM(1,2)",-1.5', "' @a,", '"a;\'+1",2', '"say ""a-b""",3', '"",4', ""]
