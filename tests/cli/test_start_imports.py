"""Commands import only what they use, because demos and tests start several nodes at once on machines with few processors."""

import subprocess
import sys

import pytest


@pytest.mark.long
def test_no_command_imports_pandas() -> None:
    script = (
        "import sys\n"
        "from dsdb.cli.main import main\n"
        "main(['sql', ':memory:', '-e', 'SELECT 1 AS found', '--format', 'csv'], standalone_mode=False)\n"
        "assert 'pyarrow' in sys.modules\n"
        "assert 'pandas' not in sys.modules"
    )
    done = subprocess.run([sys.executable, "-c", script], check=True, timeout=60, capture_output=True, text=True)
    assert done.stdout.split() == ["found", "1"]


def test_the_help_imports_no_command() -> None:
    script = "import sys\nfrom dsdb.cli.main import main\nmain(['--help'], standalone_mode=False)\nassert 'msgspec' not in sys.modules"
    done = subprocess.run([sys.executable, "-c", script], check=True, timeout=60, capture_output=True, text=True)
    assert "  start    Start a node" in done.stdout
