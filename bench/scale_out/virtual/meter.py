"""The prices of work, and the clock that adds them up.  Importing this compiles `meter.c`, which needs `cc` and Python's headers.

The price of a bytecode is an average, measured with Python 3.11, that includes the compiled code which it calls.  So the meter does
not see work that moves into or out of compiled code, such as DuckDB's, nor the garbage collector.
"""

import importlib.util
import subprocess
import sysconfig
import tempfile
from collections import Counter
from pathlib import Path
from types import CodeType
from typing import Any

BYTECODE_S = 50e-9
SEND_S, SENT_BYTE_S, RECEIVE_S, POLL_S = 15e-6, 0.5e-9, 5e-6, 4e-6
WRITE_S, WRITTEN_ENTRY_S, SEEK_S = 15e-6, 2.5e-6, 6e-6
SYNC_S, THREAD_SWITCHES_S = 60e-6, 100e-6
"""Processor time of a sync without its wait, and of handing a call to a thread and back."""
LINK_S, CLIENT_S = 50e-6, 30e-6
"""One way within a region, and a client's time between an answer and its next statement."""
_INSTRUMENT = str(Path(__file__).parents[1])


def _compile() -> Any:
    with tempfile.TemporaryDirectory() as directory:
        source, library = Path(__file__).with_suffix(".c"), Path(directory) / "meter.so"
        try:
            subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-I", sysconfig.get_path("include"), "-o", library, source], check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise RuntimeError("virtual processors need a C compiler and Python's headers; --real needs neither") from error
        return importlib.util.module_from_spec(importlib.util.spec_from_file_location("meter", library))


def _price_of_call(code: CodeType) -> float | None:
    """Return what a call costs beside its bytecodes; None if these are free too."""
    if code.co_filename.startswith(_INSTRUMENT):
        return None
    return SEEK_S if code.co_filename.endswith("rocksdb_reads.py") and code.co_name.startswith("seek") else 0.0


_compiled = _compile()
_compiled.set_prices(BYTECODE_S, _price_of_call)
set_clock, count, now, charge = _compiled.set_clock, _compiled.count, _compiled.now, _compiled.charge


def bytecodes() -> Counter[str]:
    """Return the bytecodes so far by function, named like `txn/transaction.py KvTransaction.get`."""
    found = Counter[str]()
    for code, number in _compiled.bytecodes():
        path = code.co_filename
        if path.startswith("<"):
            place = "generated/"
        elif "/site-packages/" in path or "/dsdb/" not in path:
            place = f"libraries/{Path(path).name}"
        else:
            place = path.rpartition("/dsdb/")[2]
        found[f"{place} {code.co_qualname}"] += number
    return found
