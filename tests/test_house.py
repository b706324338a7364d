"""The source keeps the house rules (`house_rules`), and each rule finds a fault that is planted in a small tree."""

import gc
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.house_rules import RULES
from tests.house_rules.characters import errors_are_ascii, readers_know_only_ascii, unicode_has_one_version
from tests.house_rules.compiler import (
    facts_are_declared,
    only_the_binder_reads_parse_trees,
    printed_sql_is_not_parsed,
    types_are_asked_not_named,
)
from tests.house_rules.determinism import cores_have_no_clock, sets_are_sorted_before_use
from tests.house_rules.imports import (
    IMPORT_PROGRAM,
    SERVER_MODULES,
    deferred_names_are_only_called,
    imports_are_spelled_in_full,
    libraries_are_declared,
    no_file_imports_a_test,
    nothing_is_pickled,
)
from tests.house_rules.layers import imports_go_down, imports_have_no_circle, sibling_folders_have_no_circle
from tests.house_rules.prose import (
    pages_name_what_is_there,
    pages_use_standard_terms,
    prose_names_modules_that_exist,
    text_is_finished,
    the_top_level_is_complete,
)
from tests.house_rules.readability import (
    BRANCHES_MAX,
    DENSE_BRANCHES,
    DENSE_FUNCTIONS_MAX,
    FUNCTION_LINES_MAX,
    MODULE_LINES_MAX,
    OVERSIZED,
    everything_public_has_a_docstring,
    files_are_short,
    functions_have_few_branches,
    names_say_something,
)
from tests.house_rules.tasks import errors_are_caught_by_name, jobs_work_through_their_claims, no_event_loop_sleeps, pauses_read_snapshots
from tests.house_rules.tree import ROOT, TOP_LEVEL, Rule, Tree, read_tree


@pytest.fixture(scope="module")
def house() -> Tree:
    # The garbage collector would scan a million nodes repeatedly, and free none.  They have no cycles, so they may stay frozen.
    gc.collect()
    gc.disable()
    try:
        tree = read_tree(ROOT)
        gc.freeze()
    finally:
        gc.enable()
    assert len([source for source in tree.sources if source.is_product]) > 100, "the walk does not find the product"
    rooms = {source.module.split(".")[1] for source in tree.sources if source.module.startswith("dsdb.")}
    assert rooms >= {"sql", "storage", "raft", "node"}
    return tree


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.__name__)
def test_house(rule: Rule, house: Tree) -> None:
    faults = list(rule(house))
    assert not faults, f"{rule.__doc__}\n" + "\n".join(map(str, faults))


def loaded_by(program: str) -> list[str]:
    """Run a program that prints its loaded modules, and return those that a client does not need."""
    printed = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, timeout=60, check=True).stdout
    return sorted(name for name in printed.split() if SERVER_MODULES.match(name))


def test_importing_the_driver_loads_no_server() -> None:
    loaded = loaded_by(IMPORT_PROGRAM)
    assert not loaded, f"`import dsdb.driver` loads {', '.join(loaded)}: import them where they are used, inside the function"


def test_the_import_check_detects_loaded_modules() -> None:
    assert "trio" in loaded_by("import sys, trio; print('\\n'.join(sys.modules))")
    assert "dsdb.storage.mvcc" in loaded_by("import sys, dsdb.storage.mvcc; print('\\n'.join(sys.modules))")


DEFERRED = "with deferrable_imports():\n    from dsdb.b import B\n"
MODULE = '"""A module."""\n'

RUNNER = """class A(JobRunner[Row]):
    def __init__(self, sql: StatementExecutor):
        self._sql = sql
    async def work(self, claim):
        """
PLANTED: tuple[tuple[Rule, str, str, int], ...] = (
    (imports_go_down, "dsdb/store/a.py", "from dsdb.ranges.router import Router", 2),
    (imports_go_down, "dsdb/store/a.py", "import dsdb.rpc.peer", 2),
    (imports_go_down, "dsdb/store/a.py", "def f():\n    from dsdb.txn import x", 3),
    (imports_go_down, "dsdb/raft/a.py", "from dsdb import kv", 2),
    (imports_go_down, "dsdb/kv/a.py", "import dsdb", 2),
    (imports_go_down, "sql/a.py", "from dsdb.kv.ids import NodeId", 2),
    (imports_go_down, "storage/a.py", "import dsdb.sql.types.sql_type", 2),
    (imports_go_down, "dsdb/driver/a.py", "from dsdb.node.embedded import open_embedded", 2),
    (imports_go_down, "dsdb/cellar/a.py", "", 1),
    (imports_go_down, "sql/plan/a.py", "from dsdb.sql.session.state.result import Result", 2),
    (imports_go_down, "sql/ir/a.py", "from dsdb.sql.bind.facts import VARIABLE", 2),
    (imports_go_down, "sql/bind/a.py", "from dsdb.sql.duckdb.printer import render", 2),
    (imports_go_down, "sql/rows/a.py", "from dsdb.sql.parse.parser import parse_statements", 2),
    (imports_have_no_circle, "dsdb/kv/a.py", "import dsdb.kv.a", 1),
    (imports_have_no_circle, "dsdb/kv/a.py", "def f():\n    from dsdb.kv.a import x", 1),
    (imports_have_no_circle, "dsdb/kv/a.py", "if TYPE_CHECKING:\n    from dsdb.kv import a", 1),
    (deferred_names_are_only_called, "sql/a.py", DEFERRED + "x = B()", 4),
    (deferred_names_are_only_called, "sql/a.py", DEFERRED + "def f(x): return type(x) is B", 4),
    (deferred_names_are_only_called, "sql/a.py", DEFERRED + "def f(x): return isinstance(x, int | B)", 4),
    (deferred_names_are_only_called, "sql/a.py", DEFERRED + "def f(x: B.C): ...", 4),
    (deferred_names_are_only_called, "sql/a.py", DEFERRED + "def f():\n    with suppress(B): ...", 5),
    (imports_are_spelled_in_full, "dsdb/raft/a.py", "from . import log", 2),
    (imports_are_spelled_in_full, "tests/a.py", "from storage.keys import Span", 2),
    (imports_are_spelled_in_full, "sql/a.py", "import sql.types", 2),
    (imports_are_spelled_in_full, "sql/a.py", "from tests.sql import local_txn", 2),
    (no_file_imports_a_test, "tests/test_a.py", "from tests.sql.test_b import run", 2),
    (no_file_imports_a_test, "tests/a.py", "from test_b import run", 2),
    (no_file_imports_a_test, "bench/a.py", "def f():\n    from tests.sql import test_b", 3),
    (errors_are_ascii, "sql/a.py", 'raise SqlError("no", hint=f"Write {1} …")', 2),
    (unicode_has_one_version, "sql/types/a.py", "import unicodedata", 2),
    (unicode_has_one_version, "sql/table/a.py", "KEY = TEXT.lower()", 2),
    (unicode_has_one_version, "sql/types/a.py", "KEYS = pc.utf8_lower(TEXTS)", 2),
    (readers_know_only_ascii, "sql/types/a.py", "def f(text):\n    return text.strip()", 3),
    (readers_know_only_ascii, "sql/types/a.py", r'NUMBER = re.compile(r"\d+")', 2),
    (readers_know_only_ascii, "sql/types/a.py", r'NUMBER = deferrable_pattern(r"\d+")', 2),
    (libraries_are_declared, "sql/a.py", "import requests", 2),
    (libraries_are_declared, "dsdb/driver/a.py", "import pandas", 2),
    (only_the_binder_reads_parse_trees, "sql/execute/a.py", "import sqlglot", 2),
    (only_the_binder_reads_parse_trees, "sql/plan/a.py", "from sqlglot import exp as e", 2),
    (only_the_binder_reads_parse_trees, "dsdb/flow/a.py", "from sqlglot.expressions import Create", 2),
    (only_the_binder_reads_parse_trees, "sql/ir/a.py", "from dsdb.sql.parse.trees import ParseTree", 2),
    (only_the_binder_reads_parse_trees, "sql/duckdb/a.py", "from dsdb.sql.parse import trees", 2),
    (only_the_binder_reads_parse_trees, "sql/ddl/a.py", "from dsdb.sql.parse.trees import walk", 2),
    (only_the_binder_reads_parse_trees, "sql/ddl/schema/a.py", "statement.tree.args['kind']", 2),
    (facts_are_declared, "sql/plan/a.py", "node.meta['type']", 2),
    (printed_sql_is_not_parsed, "sql/duckdb/a.py", "import re", 2),
    (printed_sql_is_not_parsed, "sql/a.py", "from dsdb.sql.types.duckdb_operands import Operand\ndef f(a: Operand): return 'x' in a", 3),
    (printed_sql_is_not_parsed, "sql/a.py", "import dsdb.sql.types.duckdb_operands\ndef f(call): return call.operands[0].strip()", 3),
    (types_are_asked_not_named, "sql/plan/a.py", "type_.name is TypeName.UUID", 2),
    (cores_have_no_clock, "dsdb/raft/a.py", "import time", 2),
    (cores_have_no_clock, "dsdb/store/concurrency/latches.py", "from trio import Event", 2),
    (cores_have_no_clock, "dsdb/raft/a.py", "import random\nx = random.random()", 3),
    (files_are_short, "sql/a.py", "x = 1\n" * MODULE_LINES_MAX, 1),
    (files_are_short, "sql/a.py", "def f():\n" + "    x = 1\n" * FUNCTION_LINES_MAX, 2),
    (functions_have_few_branches, "sql/a.py", "def f():\n" + "    if a: b()\n" * (BRANCHES_MAX + 1), 2),
    (everything_public_has_a_docstring, "dsdb/kv/a.py", "class A:\n    pass", 2),
    (everything_public_has_a_docstring, "dsdb/kv/a.py", "class _A:\n    pass\nclass B:\n    '''B.'''\n    def f(self): ...", 6),
    (everything_public_has_a_docstring, "dsdb/kv/a.py", "async def f(): ...", 2),
    (names_say_something, "sql/plan_utils.py", "", 1),
    (names_say_something, "dsdb/common/keys.py", "", 1),
    (nothing_is_pickled, "tests/a.py", "import pickle", 2),
    (errors_are_caught_by_name, "sql/a.py", "try:\n    f()\nexcept Exception:\n    pass", 4),
    (errors_are_caught_by_name, "sql/a.py", "try:\n    f()\nexcept:\n    pass", 4),
    (errors_are_caught_by_name, "sql/a.py", "try:\n    f()\nexcept (OSError, BaseException):  # whatever\n    pass", 4),
    (no_event_loop_sleeps, "dsdb/store/a.py", "import time\ntime.sleep(1)", 3),
    (pauses_read_snapshots, "dsdb/store/a.py", "async def f(reader: Reader):\n    await g(reader)", 2),
    (pauses_read_snapshots, "dsdb/store/a.py", "async def f(context):\n    await g(context.engine)", 3),
    (jobs_work_through_their_claims, "dsdb/jobs/a.py", f"{RUNNER}self._services.begin()", 6),
    (jobs_work_through_their_claims, "dsdb/jobs/b.py", f"{RUNNER}self._f()\n    def _f(self):\n        self._sql.run()", 8),
    (jobs_work_through_their_claims, "dsdb/jobs/c.py", f"{RUNNER}Run(self)", 6),
    (jobs_work_through_their_claims, "dsdb/jobs/d.py", "trio.to_thread.run_sync(send)", 2),
    (no_event_loop_sleeps, "sql/a.py", "from time import sleep", 2),
    (sets_are_sorted_before_use, "dsdb/raft/a.py", "for x in {1, 2}:\n    print(x)", 2),
    (sets_are_sorted_before_use, "dsdb/raft/a.py", "def f(ids: set[int]):\n    return [x for x in ids]", 3),
    (
        sets_are_sorted_before_use,
        "dsdb/raft/a.py",
        "class A:\n    def f(self):\n        self.a: set[int] = x\n        return list(self.a)",
        5,
    ),
    (text_is_finished, "docs/a.md", "TO" + "DO: write", 2),
    (text_is_finished, "bench/a.py", "path = '/ho" + "me/someone/x'", 2),
    (prose_names_modules_that_exist, "dsdb/kv/a.py", "# See dsdb.kv.gone.", 2),
    (prose_names_modules_that_exist, "dsdb/kv/a.py", "x = 1  # see dsdb/kv/gone.py", 2),
    (prose_names_modules_that_exist, "dsdb/kv/a.py", 'gone = 1\n"""See `kv.gone`."""', 3),
    (prose_names_modules_that_exist, "dsdb/kv/a.py", 'def f():\n    """Do it.\n\n    See `gone`."""', 5),
    (prose_names_modules_that_exist, "dsdb/kv/a.py", "# See `a.Gone`.", 2),
    (prose_names_modules_that_exist, "tests/a.py", "# See `gone.Class`.", 2),
    (pages_name_what_is_there, "docs/a.md", "see `sql/gone`", 2),
    (pages_name_what_is_there, "docs/a.md", "see [this](b.md#part)", 2),
    (pages_name_what_is_there, "docs/a.md", "see [this](#part)", 2),
    (pages_name_what_is_there, "docs/a.md", "see `storage/gone.py`", 2),
    (pages_name_what_is_there, "docs/a.md", "see `store/test_gone.py::test_a`", 2),
    (pages_use_standard_terms, "docs/a.md", "`fence` [a](b.md#rights), the storage engine\n```\nway back\n```\nThe engine", 6),
    (the_top_level_is_complete, "scripts/a.py", "", 1),
)

SOUND = """
import random
import time
from dsdb import __version__
from dsdb.kv.ids import NodeId

# See dsdb.flow.a, dsdb/flow/a.py, `flow`, `flow.a.A.f`, `inner`, `time.monotonic` and `system.ranges`.
class A:
    '''An a.'''
    def f(self, ids: set[int], rng: random.Random):
        '''Do it.'''
        def inner():
            from dsdb.storage import keys
        try:
            return sorted(x for x in ids), any(x for x in ids), [x for x in sorted(ids)], {x for x in ids}
        except OSError:
            pass
        except Exception:  # a task's root: told to the opener
            pass
        except BaseException:
            raise
"""


def plant(root: Path, path: str, text: str) -> Tree:
    """Write a tree with a single file."""
    for room in TOP_LEVEL | {".ci"}:
        (root / room).write_text("") if "." in room[1:] or room in ("Makefile", "LICENSE") else (root / room).mkdir()
    (root / "pyproject.toml").write_text('[project]\ndependencies = ["trio>=1"]\noptional-dependencies.pandas = ["pandas>=2"]\n')
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(MODULE + textwrap.dedent(text))
    return read_tree(root)


@pytest.mark.parametrize(("rule", "path", "text", "line"), PLANTED, ids=[f"{planted[0].__name__}-{planted[1]}" for planted in PLANTED])
def test_a_planted_fault_is_found(rule: Rule, path: str, text: str, line: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.house_rules.compiler.TYPE_TESTERS_MAX", 0)
    faults = list(rule(plant(tmp_path, path, text)))
    assert faults, f"{rule.__name__} does not see it"
    where = path.split("/")[0] if rule is the_top_level_is_complete else path
    assert str(faults[0]).startswith(f"{where}:{line}: ")
    assert faults[0].do


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.__name__)
def test_a_correct_file_has_no_fault(rule: Rule, tmp_path: Path) -> None:
    assert not list(rule(plant(tmp_path, "dsdb/flow/a.py", SOUND)))


def test_every_rule_has_a_planted_fault() -> None:
    assert {rule for rule, *_ in PLANTED} | {sibling_folders_have_no_circle} == set(RULES)


@pytest.mark.parametrize(("folder", "package"), [("sql/bind", "dsdb.sql.bind"), ("dsdb/store", "dsdb.store")])
def test_folders_that_import_each_other_are_found(tmp_path: Path, folder: str, package: str) -> None:
    plant(tmp_path, f"{folder}/one/a.py", f"import {package}.other.b")
    (tmp_path / folder / "other").mkdir()
    for text, count in (("", 0), (f"import {package}.one.a", 1)):
        (tmp_path / folder / "other/b.py").write_text(text)
        assert len(list(sibling_folders_have_no_circle(read_tree(tmp_path)))) == count


def test_the_table_in_the_docstring_of_a_folder_lists_its_entries(tmp_path: Path) -> None:
    plant(tmp_path, "dsdb/kv/a.py", "gone = 1")
    (tmp_path / "dsdb/kv/__init__.py").write_text('"""Requests.\n\n    a     the first\n    gone  the second\n"""')
    assert [(fault.line, fault.what) for fault in prose_names_modules_that_exist(read_tree(tmp_path))] == [(4, "there is no gone")]


def test_the_driver_may_import_a_node_inside_a_function(tmp_path: Path) -> None:
    tree = plant(tmp_path, "dsdb/driver/a.py", "def f():\n    from dsdb.node import embedded\n    return embedded")
    assert not list(imports_go_down(tree))


EVERY_BRANCH = """
async def f():
    if a or b and c: pass
    elif d: pass
    for x in y: pass
    async for x in y: pass
    while a: pass
    try: pass
    except A: pass
    match a:
        case 1: pass
        case _: pass
    def inner(): return lambda: a if b else [x for x in y if x for z in x]
"""


def test_every_kind_of_branch_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.house_rules.readability.BRANCHES_MAX", 0)
    faults = functions_have_few_branches(plant(tmp_path, "sql/a.py", EVERY_BRANCH))
    assert [fault.what for fault in faults] == ["f has 14 branches of at most 0"]


@pytest.mark.parametrize(("count", "faults"), [(DENSE_FUNCTIONS_MAX, 0), (DENSE_FUNCTIONS_MAX + 1, DENSE_FUNCTIONS_MAX + 1)])
def test_only_so_many_functions_are_dense(tmp_path: Path, count: int, faults: int) -> None:
    plain = "def f():\n" + "    if a: b()\n" * DENSE_BRANCHES
    tree = plant(tmp_path, "sql/a.py", plain + (plain + "    if a: b()\n") * count)
    assert len(list(functions_have_few_branches(tree))) == faults


def test_exceptions_to_lengths_may_only_shrink(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tree = plant(tmp_path, "sql/a.py", "x = 1\n" * (MODULE_LINES_MAX + 9))
    monkeypatch.setitem(OVERSIZED, "sql/a.py", MODULE_LINES_MAX + 10)
    assert not list(files_are_short(tree))
    monkeypatch.setitem(OVERSIZED, "sql/b.py", MODULE_LINES_MAX + 10)
    assert [fault.what for fault in files_are_short(tree)] == ["sql/b.py is short enough"]
    monkeypatch.setitem(OVERSIZED, "sql/a.py", MODULE_LINES_MAX + 8)
    assert next(files_are_short(tree)).path == "sql/a.py"
