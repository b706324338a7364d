"""SQLAlchemy's own tests of dialects, against an embedded node.

    make sqlalchemy-suite [ARGS="-k Reflection"]

Not here: the quick tests of the dialect (`test_dialect`), which `make test` runs.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

import dsdb

if __name__ != "__main__":
    from sqlalchemy.testing.suite import *  # noqa: F403

_SETTINGS = """
[sqla_testing]
requirement_cls = tests.sqlalchemy.requirements:Requirements
profile_file = profiles.txt

[db]
default = dsdb:///{directory}/data

[tool:pytest]
python_files = suite.py
filterwarnings = ignore:Computed column .* is being created as 'STORED'
"""


def main(arguments: list[str]) -> int:
    """Run the suite, which prints the failed tests, and the numbers of failed, passed and skipped ones.  Returns pytest's exit code."""
    with tempfile.TemporaryDirectory(prefix="dsdb-suite-") as directory:
        with dsdb.connect(f"{directory}/data", autocommit=True) as connection:
            for schema in ("test_schema", "test_schema_2"):
                connection.execute(f"CREATE SCHEMA {schema}")
        settings = Path(directory, "setup.cfg")
        settings.write_text(_SETTINGS.format(directory=directory))
        command = [sys.executable, "-m", "pytest", "-c", str(settings), "--rootdir", directory, "-p", "no:cacheprovider", "-p", "no:xdist"]
        command += ["-p", "sqlalchemy.testing.plugin.pytestplugin", "--maxfail=10000", "-q", "--tb=short", "-rf", __file__, *arguments]
        return subprocess.run(command, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
