"""Rules for code that runs in tasks: what it catches, how it waits, and what it may use after a pause."""

import ast
import re
from collections.abc import Iterator

from tests.house_rules.tree import Fault, Source, Tree, nodes_of, spelled

BLOCKING_ROOMS = ("dsdb.testing", "dsdb.cli", "dsdb.driver")
"""Rooms without an event loop, where waiting may block the thread."""

ROOT_COMMENT = re.compile(r"\broots?\b|raises bare Exception")
"""Valid reasons for catching everything: the root of a task, thread or statement, or a library that raises nothing narrower."""

_LIVE_TYPES = {"Reader", "Engine", "Blocks", "Rows"}
_LIVE_READERS = re.compile(r"(context\.(engine|blocks|delta_rows|folded_rows)|replica\.rows|self\._engine)$")
_NO_READS = {"snapshot", "new_batch", "write", "sync", "compact", "flush", "table_files", "disk_bytes"}

_UNGUARDED_TYPES = re.compile(r"Services|StatementExecutor|Transaction|SessionServer|CatalogLeases|Router")


def errors_are_caught_by_name(tree: Tree) -> Iterator[Fault]:
    """`except Exception` needs a root of a task and a comment that says so.  `except BaseException` raises again, or is at a root, too."""
    for source in tree.sources:
        if not source.is_product:
            continue
        for node in source.nodes:
            if not isinstance(node, ast.ExceptHandler):
                continue
            caught = ast.unparse(node.type) if node.type else "BaseException"
            if not re.search(r"\b(Base)?Exception\b", caught):
                continue
            if "BaseException" in caught and any(isinstance(inner, ast.Raise) for inner in nodes_of(node)):
                continue
            if not ROOT_COMMENT.search(_comment_at(source, node.lineno)):
                do = "catch what can happen by name, or say in a comment of which task it is the root"
                yield source.fault(node, f"except {caught} without its reason", do)


def _comment_at(source: Source, line: int) -> str:
    """Return the comment on a line and on the comment lines around it."""
    said = [source.lines[line - 1].partition("#")[2]]
    for step, start in ((-1, line - 2), (1, line)):
        number = start
        while 0 <= number < len(source.lines) and source.lines[number].lstrip().startswith("#"):
            said.append(source.lines[number])
            number += step
    return " ".join(said)


def no_event_loop_sleeps(tree: Tree) -> Iterator[Fault]:
    """No code on an event loop uses a blocking sleep, which would stop every range of a node."""
    for source in tree.sources:
        if not source.is_product or source.module.startswith(BLOCKING_ROOMS):
            continue
        for node in source.nodes:
            is_call = isinstance(node, ast.Attribute) and spelled(node) == "time.sleep"
            is_import = isinstance(node, ast.ImportFrom) and node.module == "time" and "sleep" in {alias.name for alias in node.names}
            if is_call or is_import:
                yield source.fault(node, "time.sleep", "await trio.sleep, or let the caller decide when to come again")


def pauses_read_snapshots(tree: Tree) -> Iterator[Fault]:
    """A function of the store that awaits reads only engine snapshots, because the engine changes during each pause."""
    advice = "read `context.snapshot()`, or read in a function that does not await"
    for source in tree.sources:
        for function in source.nodes if source.module.startswith("dsdb.store") else ():
            nodes = nodes_of(function) if isinstance(function, ast.AsyncFunctionDef) else []
            if not any(isinstance(node, ast.Await) for node in nodes):
                continue
            harmless = [node.value for node in nodes if isinstance(node, ast.Attribute) and node.attr in _NO_READS]
            for node in nodes:
                if isinstance(node, ast.Name) and node.id in _LIVE_TYPES:
                    yield source.fault(node, f"{node.id} may be the live engine, in a function that awaits", advice)
                elif isinstance(node, ast.Attribute) and node not in harmless and _LIVE_READERS.search(ast.unparse(node)):
                    yield source.fault(node, f"{ast.unparse(node)} reads the live engine in a function that awaits", advice)


def jobs_work_through_their_claims(tree: Tree) -> Iterator[Fault]:
    """The `work` of a job reaches transactions, sessions and threads only through its claim, so a former owner has no effect."""
    advice = "use `claim.services`, `claim.executor` or `claim.perform`"
    for source in tree.sources:
        is_of_job = source.module.startswith("dsdb.jobs.") and source.module != "dsdb.jobs.job_claim"
        for node in source.nodes:
            if isinstance(node, ast.ClassDef) and any("JobRunner" in ast.unparse(base) for base in node.bases):
                for found in _unguarded_uses(node):
                    yield source.fault(found, f"the job's work uses {ast.unparse(found)}, which no claim guards", advice)
            elif is_of_job and isinstance(node, ast.Attribute) and node.attr == "to_thread":
                yield source.fault(node, "a job starts a thread, whose effects no claim confirms", advice)


def _unguarded_uses(runner: ast.ClassDef) -> Iterator[ast.AST]:
    """Yield the uses of the node's own services, and of the whole runner, in `work` and in the methods that it reaches."""
    methods = {each.name: nodes_of(each) for each in runner.body if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)}
    unguarded, reached = _unguarded_fields(methods.get("__init__", [])), ["work"]
    for name in reached:
        nodes = methods.get(name, [])
        fields = [node for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "self"]
        yield from [field for field in fields if field.attr in unguarded]
        yield from [node for node in nodes if isinstance(node, ast.Name) and node.id == "self" and all(node is not f.value for f in fields)]
        reached += sorted({field.attr for field in fields}.intersection(methods).difference(reached))


def _unguarded_fields(init: list[ast.AST]) -> set[str]:
    """Return the fields that a runner's constructor makes from parameters which can begin transactions."""
    parameters = {node.arg for node in init if isinstance(node, ast.arg) and _UNGUARDED_TYPES.search(ast.unparse(node))}
    fields = {"_services"}
    for node in init:
        if isinstance(node, ast.Assign | ast.AnnAssign):
            parts = nodes_of(node)
            if any(isinstance(part, ast.Name) and part.id in parameters for part in parts):
                fields |= {part.attr for part in parts if isinstance(part, ast.Attribute) and isinstance(part.ctx, ast.Store)}
    return fields
