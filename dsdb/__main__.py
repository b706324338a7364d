"""`python -m dsdb`: the same as the `dsdb` command."""

import runpy

if __name__ == "__main__":
    runpy.run_module("dsdb.cli", run_name="__main__")
