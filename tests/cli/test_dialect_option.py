"""The option `dialect` of the driver and the shell, with the client's files and frames, and with dumps."""

from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from click.testing import CliRunner

import dsdb
from dsdb.cli.main import main


def run(*arguments: object) -> str:
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == 0, result.output
    return result.stdout


def test_files_frames_and_dumped_views_follow_the_option(tmp_path: Path) -> None:
    frame, file, store = pa.table({"City": ["Oslo", "Oslo"], "Guests": [3, 4]}), tmp_path / "x.parquet", tmp_path / "db"
    pq.write_table(frame, file)
    halves = "SELECT city, sum(guests) / 2 AS Half GROUP BY ALL"
    with dsdb.connect(store, autocommit=True, dialect="duckdb") as connection:
        assert connection.execute(f"FROM ? {halves}", [frame]).fetchall() == [("Oslo", 3.5)]
        assert connection.execute(f"FROM frame {halves}").fetchall() == [("Oslo", 3.5)]
        assert run("sql", store, "--dialect", "duckdb", "--csv", "-e", f"FROM '{file}' {halves}") == "City,Half\nOslo,3.5\n"
        connection.execute(f"CREATE TABLE visits AS FROM '{file}'")
        connection.execute(f"CREATE VIEW halves AS FROM visits {halves}")
        run("dump", tmp_path / "dump", "--url", store)
        connection.execute("DROP TABLE visits CASCADE")
        run("import", "--dump", tmp_path / "dump", "--url", store)
        assert run("sql", store, "--csv", "-e", "SELECT *, 7 / 2 AS whole FROM halves") == "City,Half,whole\nOslo,3.5,3\n"
