"""An embedded node returns its first row without its rarely used modules, and imports these when statements need them."""

import builtins
import re
import subprocess
import sys
import textwrap
from collections import deque

import pytest

from bench.starting import PROGRAMS
from dsdb import large_imports

MODULES_MAX = 1_240
"""Of dsdb, up to the first row.  Each takes a millisecond or two."""
HELP_MODULES_MAX = 12
UNUSED = ("pandas", "duckdb", "cryptography", "regex", "lxml", "pyarrow.compute", "pyarrow.parquet", "hypercorn", "dsdb.backup.service")
LATER = r"""
import threading
from dsdb import large_imports
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.python_udfs import PYTHON_UDFS

registered = len(OVERLOADS), len(PYTHON_UDFS)
connection.commit()
connection.autocommit = True
for text, expected in (
    ("SELECT row_number() OVER () FROM notes", [(1,)]),
    ("SELECT note ~ '^f[a-z]+$' FROM notes", [(True,)]),
    ("SELECT xmlelement(NAME a)", [("<a/>",)]),
    ("SELECT relname FROM pg_class WHERE oid = 'notes'::regclass", [("notes",)]),
    ("CREATE DOMAIN positive AS int CHECK (VALUE > 0)", None),
    ("ALTER TABLE notes ADD COLUMN stars positive DEFAULT 2", None),
    ("DO $$ BEGIN UPDATE notes SET stars = stars + 1; END $$", None),
    ("INSERT INTO notes SELECT n, 'more', 1 FROM generate_series(2, 3000) AS n", None),
    ("SELECT count(*), percentile_cont(1) WITHIN GROUP (ORDER BY stars) FROM notes", [(3000, 3.0)]),
):
    cursor = connection.execute(text)
    assert expected is None or cursor.fetchall() == expected, text
assert "duckdb" in sys.modules and "dsdb.backup.service" not in sys.modules

connection.clone().close()
for thread in threading.enumerate():
    if thread.name == "dsdb-imports":
        thread.join()
names = [(name, vars(module)) for name, module in sys.modules.items() if name.startswith("dsdb.")]
assert not [(name, key) for name, values in names for key, value in values.items() if type(value) is large_imports._StandIn]
assert registered == (len(OVERLOADS), len(PYTHON_UDFS))
"""


def modules_after(program, later=""):
    """Return the modules that a program imports in a new interpreter, which then runs another."""
    text = f"import os, sys\n{program}\nprint('\\n', *sys.modules, flush=True)\n{later}\nos._exit(0)"
    done = subprocess.run([sys.executable, "-c", text], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()[-1].split()


def test_the_first_row_needs_few_modules_and_later_statements_get_the_others():
    modules = modules_after(PROGRAMS["first row of a table"], LATER)
    assert not set(UNUSED) & set(modules)
    assert sum(name.startswith("dsdb.") for name in modules) <= MODULES_MAX


def test_the_help_imports_no_command():
    modules = modules_after(PROGRAMS["dsdb --help"])
    assert not {"pyarrow", "trio", "rocksdict", "dsdb_sqlglot", "msgspec"} & set(modules)
    assert sum(name.startswith("dsdb.") for name in modules) <= HELP_MODULES_MAX


def test_a_pattern_is_compiled_at_its_first_use_but_at_once_in_a_server(monkeypatch):
    monkeypatch.setattr(large_imports, "_is_deferring", False)
    assert large_imports.deferrable_pattern("a+") is re.compile("a+")
    monkeypatch.setattr(large_imports, "_is_deferring", True)
    assert large_imports.deferrable_pattern("a+", re.IGNORECASE).findall("aA b a") == ["aA", "a"]
    invalid = large_imports.deferrable_pattern("(")
    with pytest.raises(re.error):
        invalid.match("")


@pytest.fixture
def importer(tmp_path, monkeypatch):
    """The globals of a module that defers the names of `rarely_used`, which does not exist yet."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(large_imports, "_unresolved", deque())
    names, before = {"deferrable_imports": large_imports.deferrable_imports}, builtins.__import__
    text = """
        with deferrable_imports():
            from os import sep
            from rarely_used import Thing, TABLE as BY_NAME
        def annotated(thing: Thing | None): ...
    """
    large_imports._run_with_own_builtins(compile(textwrap.dedent(text), "importer", "exec"), names)
    assert builtins.__import__ is before
    assert names["annotated"].__builtins__ is vars(builtins)
    yield names
    sys.modules.pop("rarely_used", None)


def test_a_stand_in_imports_at_its_first_use_and_again_after_a_failure(importer, tmp_path):
    thing = importer["Thing"]
    assert importer["sep"] == "/"
    assert not isinstance(1, thing)
    (tmp_path / "rarely_used.py").write_text("raise OSError('too many open files')")
    with pytest.raises(OSError, match="too many"):
        thing()
    (tmp_path / "rarely_used.py").write_text("class Thing: ...\nTABLE = {'a': 1}")
    assert isinstance(thing(), thing)
    assert importer["Thing"] is sys.modules["rarely_used"].Thing
    table = importer["BY_NAME"]
    assert ("a" in table, table["a"], table.get("b")) == (True, 1, None)
