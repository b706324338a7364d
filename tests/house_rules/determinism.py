"""Rules that let a seed repeat its run: cores have no clock, and no order comes from a set."""

import ast
import re
from collections.abc import Iterator

from tests.house_rules.tree import Fault, Source, Tree, nodes_of, spelled

PURE = (
    *("dsdb.raft", "dsdb.protocol", "dsdb.kv", "dsdb.sql.ir", "dsdb.sql.bind", "dsdb.sql.plan"),
    *(
        "dsdb.coordinator.plan",
        "dsdb.coordinator.view",
        "dsdb.coordinator.repair",
        "dsdb.coordinator.balance",
        "dsdb.coordinator.plan_context",
    ),
    "dsdb.coordinator.placement",
    "dsdb.load_control",
    *(
        "dsdb.store.concurrency.latches",
        "dsdb.store.concurrency.lock_table",
        "dsdb.store.concurrency.timestamp_cache",
        "dsdb.store.concurrency.wait_graph",
        "dsdb.store.shared.liveness",
        "dsdb.store.evaluation.evaluate",
    ),
    *("dsdb.store.state.state_machine", "dsdb.store.state.commands", "dsdb.store.shared.messages"),
    *("dsdb.store.evaluation.intents", "dsdb.store.state.txn_records", "dsdb.store.replica.volatile_txn_state"),
)
"""Cores without I/O.  They get time and randomness as arguments."""
IMPURE_MODULES = {"asyncio", "logging", "secrets", "socket", "threading", "time", "trio"}

_SET_TYPES = ("set", "frozenset")
_ORDER_FREE = {"sorted", "any", "all", "sum", "min", "max", "len", "set", "frozenset"}


def cores_have_no_clock(tree: Tree) -> Iterator[Fault]:
    """Cores without I/O import no clock, thread, socket, log or event loop.  Randomness comes from a given random.Random."""
    for source in tree.sources:
        if source.module in PURE or source.module.startswith(tuple(f"{name}." for name in PURE)):
            for node, module, _ in source.imports:
                if module.split(".")[0] in IMPURE_MODULES:
                    yield source.fault(node, f"a core without I/O imports {module}", "let the shell pass in what it needs")
            for use in source.nodes:
                if isinstance(use, ast.Attribute) and re.match(r"random\.(?!Random$)", spelled(use)):
                    yield source.fault(use, f"{spelled(use)} in a core without I/O", "use the Random that was passed in")


def sets_are_sorted_before_use(tree: Tree) -> Iterator[Fault]:
    """No loop, list or dict takes its order from a set, as far as the syntax shows."""
    for source in tree.sources:
        if source.is_product:
            yield from _unordered_loops(source)


def _unordered_loops(source: Source) -> Iterator[Fault]:
    annotated = [node for node in source.nodes if isinstance(node, ast.AnnAssign)]
    attributes = {ast.unparse(node.target) for node in annotated if _says_set(node.annotation) and isinstance(node.target, ast.Attribute)}
    scopes: dict[int, set[str]] = {}
    sets = [node for node in source.nodes if type(node) in (ast.Set, ast.SetComp) or (type(node) is ast.Name and node.id in _SET_TYPES)]
    if not sets:
        return
    for function in source.nodes:
        if isinstance(function, (ast.FunctionDef, ast.AsyncFunctionDef)):
            has_sets = attributes or any(function.lineno <= node.lineno <= (function.end_lineno or 0) for node in sets)
            if not has_sets and id(function) not in scopes:
                continue
            arguments = [node for node in nodes_of(function.args) if isinstance(node, ast.arg)]
            names = {argument.arg for argument in arguments if _says_set(argument.annotation)}
            within = nodes_of(function)
            for node in within:
                if isinstance(node, ast.AnnAssign) and _says_set(node.annotation):
                    names.add(spelled(node.target))
                elif isinstance(node, ast.Assign) and _is_set(node.value, names | attributes):
                    names.update(spelled(target) for target in node.targets)
            scopes.update(dict.fromkeys(map(id, within), names))
    excused = {
        id(inner)
        for node in source.nodes
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in _ORDER_FREE
        for inner in node.args
    }
    for node in source.nodes:
        taken: list[ast.expr] = []
        if isinstance(node, ast.For):
            taken = [node.iter]
        elif isinstance(node, (ast.ListComp, ast.DictComp, ast.GeneratorExp)) and id(node) not in excused:
            taken = [generator.iter for generator in node.generators]
        elif isinstance(node, ast.Call) and id(node) not in excused and getattr(node.func, "id", "") in ("list", "tuple", "enumerate"):
            taken = node.args[:1]
        for iterated in taken:
            if _is_set(iterated, scopes.get(id(node), set()) | attributes):
                yield source.fault(node, f"the order of the set {ast.unparse(iterated)[:40]} is used", "sort it")


def _says_set(annotation: ast.expr | None) -> bool:
    """Tell whether an annotation begins with `set` or `frozenset`."""
    while isinstance(annotation, (ast.Subscript, ast.BinOp)):
        annotation = annotation.value if isinstance(annotation, ast.Subscript) else annotation.left
    return isinstance(annotation, ast.Name) and annotation.id in _SET_TYPES


def _is_set(node: ast.expr, names: set[str]) -> bool:
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr | ast.BitAnd | ast.Sub | ast.BitXor):
        return _is_set(node.left, names) or _is_set(node.right, names)
    if isinstance(node, ast.Call):
        return isinstance(node.func, ast.Name) and node.func.id in _SET_TYPES
    return isinstance(node, (ast.Set, ast.SetComp)) or (isinstance(node, (ast.Name, ast.Attribute)) and spelled(node) in names)
