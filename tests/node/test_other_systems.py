"""A node works without the names that macOS lacks, and clients work without those that Windows lacks."""

import subprocess
import sys
from pathlib import Path

import pytest

from dsdb.cli.processes import NodeProcess

ROOT = Path(__file__).parents[2]
COMMAND = "from dsdb.cli.main import main; main()"
CLIENT = """
import sys, time, pyarrow, dsdb
from dsdb.cli.main import main
url, folder = sys.argv[1:]
with dsdb.connect(url, autocommit=True) as connection:
    connection.execute("CREATE TABLE t (a INT PRIMARY KEY)")
    connection.cursor().adbc_ingest("t", pyarrow.table({"a": range(50_000)}), mode="append")
    # The second statement checks its idle connection, and the node notes its second sync, only after a pause.
    time.sleep(1.1)
    connection.execute("INSERT INTO t VALUES (-1)")
    assert connection.execute("SELECT * FROM t").fetch_arrow_table().num_rows == 50_001
for refused in (dsdb.connect, lambda: main(["start", "--store", folder], standalone_mode=False)):
    try:
        refused()
    except Exception as error:
        print(error)
for words in (["export", "t", f"{folder}/t.csv", "--url", url], ["import", "u", f"{folder}/t.csv", "--create", "--url", url],
              ["node", "ls", url], ["--help"], ["sql", url, "-e", "SELECT count(*) FROM u", "--format", "csv"]):
    main(words, standalone_mode=False)
for name in main.list_commands(None):
    main([name, "--help"], standalone_mode=False)
"""


def as_on(system: str, program: str) -> tuple[str, ...]:
    return (sys.executable, "-m", "tests.node.other_system", system, program)


@pytest.mark.long
def test_a_client_on_windows_uses_a_node_on_macos(tmp_path: Path) -> None:
    node = NodeProcess(tmp_path / "store", launcher=("env", f"PYTHONPATH={ROOT}", *as_on("darwin", COMMAND))).start()
    try:
        command = [*as_on("win32", CLIENT), f"dsdb://{node.address}", str(tmp_path)]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)
    finally:
        node.terminate()
    assert done.returncode == 0, done.stderr + "".join(node.lines)
    assert "count\n50001\n" in done.stdout
    assert done.stdout.count("a node cannot run on Windows") == 2
    assert "Traceback" not in "".join(node.lines)
