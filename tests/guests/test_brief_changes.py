"""dsdb does not change the program's settings even briefly.  `comparison` sees only the changes that last."""

import subprocess
import sys

PROGRAM = """
import builtins, gc, os, signal, sys, types, warnings
import pyarrow as pa

changes = []

def note(what):
    frame = sys._getframe(2)
    while frame.f_globals.get("__name__") in ("os", "collections.abc"):  # the methods of os.environ
        frame = frame.f_back
    if (caller := frame.f_globals.get("__name__", "")).partition(".")[0] == "dsdb":
        changes.append(f"{caller}: {what}")

def watch(module, name):
    original = getattr(module, name)
    setattr(module, name, lambda *arguments, **options: note(name) or original(*arguments, **options))

for module, names in (
    (gc, "disable enable freeze unfreeze set_threshold"),
    (sys, "setswitchinterval setrecursionlimit set_int_max_str_digits"),
    (signal, "signal set_wakeup_fd"),
    (warnings, "filterwarnings simplefilter"),
    (os, "putenv unsetenv"),
    (pa, "set_memory_pool set_cpu_count set_io_thread_count"),
):
    for name in names.split():
        watch(module, name)

class WatchedModule(types.ModuleType):
    def __setattr__(self, name, value):
        note(f"builtins.{name}")
        super().__setattr__(name, value)

builtins.__class__ = WatchedModule

import dsdb

with dsdb.connect(autocommit=True) as connection:
    connection.execute("CREATE TABLE t AS SELECT n FROM generate_series(1, 3000) AS n; SET executor = engine")
    assert connection.execute("SELECT sum(n) AS total FROM t").df().total.tolist() == [4_501_500]

own = [folder for folder, finder in sys.path_importer_cache.items() if "dsdb.large_imports" in repr(getattr(finder, "_loaders", ""))]
assert own and all(folder.startswith(dsdb.__path__[0]) for folder in own), own
print(sorted(set(changes)))
"""


def test_a_connection_a_query_and_a_frame_of_an_embedded_node_change_no_setting() -> None:
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "[]\n"
