"""The files that the Dockerfile copies are enough to install dsdb and start a node.  No Docker engine is needed."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

import psycopg
import pytest

from tests.deployment.image_files import DOCKERFILE, ROOT, copy_as_docker, files_in, missing_from
from tests.deployment.loopback import free_ports, wait_until


def test_the_image_gets_every_file_of_the_package(tmp_path: Path) -> None:
    assert files_in(copy_as_docker(tmp_path) / "dsdb") == files_in(ROOT / "dsdb")


@pytest.mark.long
def test_the_copied_files_install_and_start_a_node_without_system_time_zones(tmp_path: Path) -> None:
    project, installed = copy_as_docker(tmp_path / "image"), tmp_path / "installed"
    options = ["--quiet", "--no-deps", "--no-index", "--no-build-isolation", "--no-compile"]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, "--target", installed, project], check=True)
    assert missing_from(installed / "dsdb") == set()
    assert any(name.startswith("tzdata") for name in tomllib.loads((project / "pyproject.toml").read_text())["project"]["dependencies"])
    shutil.rmtree(project)

    (port,) = free_ports(1)
    # -S leaves out the editable installation, which would supply missing modules from the repository.
    libraries = os.pathsep.join([str(installed), sysconfig.get_path("purelib"), sysconfig.get_path("platlib")])
    variables = dict(re.findall(r"^ENV (\w+)=(.*)$", DOCKERFILE, re.MULTILINE))
    variables |= {"DSDB_STORE": str(tmp_path / "store"), "DSDB_LISTEN": f"127.0.0.1:{port}", "DSDB_HTTP": "127.0.0.1:0"}
    variables |= {"PYTHONPATH": libraries, "PYTHONTZPATH": ""}
    output = tmp_path / "output"
    command = [sys.executable, "-S", str(installed / "bin/dsdb"), "start"]
    with output.open("w") as file, subprocess.Popen(command, env=variables, cwd=tmp_path, stdout=file, stderr=file) as node:
        try:
            wait_until(lambda: node.poll() is not None or "serves at" in output.read_text())
            assert node.poll() is None, output.read_text()
            with psycopg.connect(host="127.0.0.1", port=port, user="root", dbname="defaultdb", autocommit=True) as connection:
                connection.execute("SET TimeZone = 'Europe/Berlin'")
                connection.execute("CREATE TABLE t AS SELECT timestamptz '2024-07-01 00:00+00' AS at")
                for executor in ("rows", "engine"):
                    connection.execute(f"SET executor = {executor}")
                    query = "SELECT at::text, extract(hour FROM at AT TIME ZONE 'Asia/Tokyo'), to_tsvector('the cats')::text FROM t"
                    assert connection.execute(query).fetchall() == [("2024-07-01 02:00:00+02", 9, "'cat':2")]
        finally:
            node.kill()
