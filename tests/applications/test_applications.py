"""Django's sites and pgbench run unchanged on node processes.  `make applications` runs the other programs."""

import subprocess
import sys
from pathlib import Path

import psycopg
import pytest

from bench.table import BEGIN, END, with_table
from dsdb.cli.processes import NodeProcess
from tests.applications import packages, run, table
from tests.applications.products import trial
from tests.applications.products.product import ProductError
from tests.differential.postgres import NoPostgresError, find_programs


@pytest.fixture(scope="module")
def programs():
    try:
        find_programs()
    except NoPostgresError as error:
        pytest.skip(str(error))


@pytest.fixture(scope="module")
def server(tmp_path_factory, programs):
    """Yield the URL of a node, without a database."""
    node = NodeProcess(tmp_path_factory.mktemp("applications") / "store")
    try:
        node.start()
        yield f"postgresql://root@{node.address}"
    finally:
        node.terminate()


@pytest.mark.long
def test_a_django_site_migrates_and_serves(server):
    outcome = run.run_script("django_site", Path(sys.executable), server)
    assert outcome.has_passed, outcome.output


@pytest.mark.long
@pytest.mark.usefixtures("programs")
def test_a_django_site_on_three_nodes_serves_beside_its_migrations_and_pg_dump():
    with run.run_cluster() as nodes:
        outcome = run.run_script("django_migrations", Path(sys.executable), *nodes)
    assert outcome.has_passed, outcome.output


@pytest.mark.long
def test_pgbench_fills_its_tables_and_keeps_their_sums_equal(server):
    url = f"{server}/defaultdb"
    for options in (["--initialize", "--quiet"], ["--transactions", "20"]):
        done = subprocess.run([find_programs() / "pgbench", *options, url], capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stderr
    with psycopg.connect(url) as connection:
        accounts, balance = connection.execute("SELECT count(*), sum(abalance) FROM pgbench_accounts").fetchone()
        assert accounts == 100_000
        assert connection.execute("SELECT count(*), sum(delta) FROM pgbench_history").fetchone() == (20, balance)
        assert connection.execute("SELECT sum(tbalance) FROM pgbench_tellers").fetchone() == (balance,)


def test_the_runner_names_a_missing_script(capsys):
    assert run.main(["rails"]) == 2
    assert "There is no script rails" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("pgloader_sqlite", "Debian's pgloader is missing, and installing it takes root and apt-get"),
        ("gitea_issues", "gitea is missing, and installing it takes micromamba"),
    ],
)
def test_the_runner_names_a_package_that_it_cannot_install(name, reason, monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert run.compare([name], "unused", ["unused"]) == 2
    assert f"NOT RUN: {reason}" in capsys.readouterr().out


def test_a_script_installs_the_package_that_it_tries():
    for name, package in run.TRIED_PACKAGES.items():
        assert any(package in names for names in packages.packages_of(table.SCRIPTS / f"{name}.py").values()), name


def test_the_page_has_the_latest_results():
    text = table.PAGE.read_text()
    assert with_table(text, table.markdown(table.read_results())) == text, "run `make applications`"
    assert with_table(text, table.products_markdown(), table.PRODUCT_MARKERS) == text, "run `make applications`"


def test_a_new_result_replaces_only_the_row_of_its_script(tmp_path):
    kept, page = tmp_path / "results.json", tmp_path / "page.md"
    kept.write_text("{}")
    page.write_text(f"{BEGIN}{END}")
    for name, has_passed, commit in (("polars_frames", True, "first"), ("django_site", True, "first"), ("polars_frames", False, "second")):
        result = table.Result(program=name, isolation_mode="strict", has_passed=has_passed, lacking="rules", commit=commit)
        table.keep(name, result, kept, page)
    rows = [line.strip("| ").split(" | ") for line in page.read_text().splitlines() if line.startswith("| ")][1:]
    shown = [(row[0], *row[3:]) for row in rows]
    assert shown == [("django_site", "passes", "first"), ("polars_frames", "**fails**: needs rules", "second")]


def test_a_page_of_a_product_must_show_the_same_on_both_servers():
    with pytest.raises(ProductError, match=r"\[1, 2\] on PostgreSQL, but \[1\] on dsdb"):
        trial.time_page(lambda: [1, 2], lambda: [1])


def test_every_product_loads():
    assert {"issues", "items"} <= {trial.load_product(name).objects for name in trial.product_names()}
