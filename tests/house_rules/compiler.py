"""Rules that keep the stages of the SQL compiler apart: parse trees, bound nodes, types and printed SQL."""

import ast
import re
from collections.abc import Iterator

from tests.house_rules.tree import Fault, Tree, spelled

WITH_SQLGLOT = ("sql/parse/", "sql/bind/", "dsdb/sqlglot_copy.py")
WITHOUT_PARSE_TREES = ("sql/ir/", "sql/plan/", "sql/duckdb/", "sql/functions/", "sql/catalog/", "sql/table/", "sql/types/")
CARRIERS_OF_PARSE_TREES = (
    *("sql/execute/", "sql/ddl/", "sql/routines/", "sql/statements/", "sql/session/", "sql/pg_catalog/", "sql/admin/"),
    *("sql/cursors/", "sql/replication/"),
)
"""Folders that may hand parse trees on, unread."""
FACT_KEEPER = "dsdb.sql.parse.trees"
TREE_ATTRIBUTES = {"args", "bfs", "dfs", "find_all", "find_ancestor", "meta", "named_selects", "this", "unalias", "unnest", "walk"}
"""The ways into a tree."""

TYPE_TESTERS_MAX = 70
"""Modules outside `sql/types` that name a member of TypeName.  The number may only shrink."""


def only_the_binder_reads_parse_trees(tree: Tree) -> Iterator[Fault]:
    """sqlglot's trees end at the binder.  Other code takes the nodes of `sql/ir`, or hands a parse tree on unread."""
    do = "read the tree in sql/bind, and pass a typed value"
    for source in tree.sources:
        if not source.is_product or source.path.startswith(WITH_SQLGLOT):
            continue
        for node, module, _ in source.imports:
            names = [alias.name for alias in node.names] if isinstance(node, ast.ImportFrom) else []
            is_of_trees = FACT_KEEPER in (module, *[f"{module}.{name}" for name in names])
            is_of_sqlglot = module.split(".")[0] == "sqlglot" or module == "dsdb.sqlglot_copy"
            if is_of_sqlglot or (is_of_trees and source.path.startswith(WITHOUT_PARSE_TREES)):
                yield source.fault(node, f"import of {module}", do)
            elif is_of_trees and names != ["ParseTree"]:
                yield source.fault(node, f"import of more than ParseTree from {FACT_KEEPER}", do)
        for use in source.nodes if source.path.startswith(CARRIERS_OF_PARSE_TREES) else ():
            if isinstance(use, ast.Attribute) and use.attr in TREE_ATTRIBUTES:
                yield source.fault(use, f"{spelled(use)} looks into a tree", do)


def facts_are_declared(tree: Tree) -> Iterator[Fault]:
    """Only `Fact` touches the `meta` of a node.  mypy cannot check its keys, and the copies of a node share it."""
    for source in tree.sources:
        has_trees = source.module.startswith("dsdb.sql.") or any("sqlglot" in module for _, module, _ in source.imports)
        for node in source.nodes if has_trees and source.module != FACT_KEEPER else ():
            if isinstance(node, ast.Attribute) and node.attr in ("meta", "_meta", "meta_get", "update_positions"):
                yield source.fault(node, f"{spelled(node)} has untyped keys", "declare a Fact in sql/bind/facts.py")


def printed_sql_is_not_parsed(tree: Tree) -> Iterator[Fault]:
    """A template reads the fields of its operands.  It never searches or cuts their SQL, and the printer has no regular expressions."""
    do = "read `Operand.value` or `Operand.type`, or add a field (sql/types/duckdb_operands.py)"
    for source in tree.sources:
        if source.module.rpartition(".")[0] == "dsdb.sql.duckdb":
            yield from (source.fault(node, "the printer imports re", do) for node, module, _ in source.imports if module == "re")
        if not any(module == "dsdb.sql.types.duckdb_operands" for _, module, _ in source.imports):
            continue
        for function in [node for node in source.nodes if isinstance(node, ast.FunctionDef)]:
            nodes = list(ast.walk(function))
            names = {arg.arg for arg in function.args.args if getattr(arg.annotation, "id", "") == "Operand"}
            for node in nodes:
                if isinstance(node, ast.Assign) and spelled(node.value) == "call.operands":
                    names |= {each.id for each in ast.walk(node.targets[0]) if isinstance(each, ast.Name)}
            for node in [read for each in nodes for read in searched_by(each)]:
                if getattr(node, "id", None) in names or (isinstance(node, ast.Subscript) and spelled(node.value) == "call.operands"):
                    yield source.fault(node, "searches the SQL of an operand", do)


def searched_by(node: ast.AST) -> list[ast.expr]:
    """Return the texts that a node searches: by `in`, by a method of str, or by a regular expression."""
    if isinstance(node, ast.Compare) and isinstance(node.ops[0], ast.In | ast.NotIn):
        return node.comparators
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
        if node.func.attr in ("match", "fullmatch", "search", "findall", "sub"):
            return node.args
        if re.fullmatch(r"(starts|ends)with|remove(pre|suf)fix|[lr]?(strip|split|partition|find|index)|lower|replace", node.func.attr):
            return [node.func.value]
    return []


def types_are_asked_not_named(tree: Tree) -> Iterator[Fault]:
    """Generic code asks a type's definition, so the number of modules that test for single types does not grow."""
    found: list[Fault] = []
    for source in tree.sources:
        members = [node for node in source.nodes if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") == "TypeName"]
        if members and not source.module.startswith("dsdb.sql.types."):
            do = "ask `type_.definition` or a property of SqlType, here or in another of them"
            found.append(source.fault(members[0], "one of too many modules that name members of TypeName", do))
    if len(found) > TYPE_TESTERS_MAX:
        yield from found
