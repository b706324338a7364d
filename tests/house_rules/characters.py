"""Rules that make the handling of text independent of the versions of Python and Unicode, and of the client."""

import ast
import re
from collections.abc import Iterator

from tests.house_rules.tree import Fault, Tree, nodes_of

READERS = (
    *("sql/types/", "sql/session/state/", "sql/session/settings/", "dsdb/protocol/postgres/"),
    *("sql/functions/json/", "sql/functions/numbers/", "sql/functions/texts/", "sql/functions/times/"),
)
"""Folders that read texts as PostgreSQL does."""
UNICODE_READERS = ("sql/functions/texts/patterns/", "sql/types/search/trigrams.py")
"""Those among them whose classes of characters are Unicode's."""
WITH_UNICODE_TABLES = {
    "unicodedata": ("sql/text/unicode.py", "sql/passwords/scram.py"),
    "regex": ("sql/functions/texts/patterns/",),
    "re2": ("sql/functions/texts/patterns/",),
    "icu": ("sql/types/collation.py",),
}
"""Libraries with tables of Unicode, and the only modules of `sql` that may import them, because they fix or record the version."""
KEY_MAKERS = (
    *("sql/table/", "sql/types/search/trigrams.py", "sql/types/builtin/strings.py", "sql/types/builtin/citext.py"),
    *("sql/functions/search/tokens.py", "sql/functions/search/dictionaries.py", "sql/functions/extensions/citext.py"),
    *("sql/functions/texts/strings.py", "sql/functions/texts/letter_cases.py", "sql/functions/texts/collated_patterns.py"),
)
"""Modules that change the case of users' texts, or split them into words."""


_UNICODE_METHODS = {"strip", "lstrip", "rstrip", "split", "splitlines", "isspace", "isdigit", "isdecimal", "isnumeric"}
_ONLY_ASCII = re.compile(r"isascii\(\)|\bdata\.")
"""The line has checked its text, or reads bytes."""
_UNICODE_CLASS = re.compile(r"(?<!\\)\\\\[sdwSDW]|IGNORECASE")

_LETTER_METHODS = ("lower", "upper", "title", "capitalize", "isalpha", "isalnum", "islower", "isupper", "isprintable", "isdigit")
_BY_UNICODE_TABLES = re.compile(r"casefold|swapcase|UNICODE|utf8_(lower|upper|title|capitalize|swapcase|normalize|is_\w+)")


def errors_are_ascii(tree: Tree) -> Iterator[Fault]:
    """Errors and notices of SQL are written in ASCII, because psycopg2 decodes those of a COMMIT as ASCII."""
    for source in tree.sources:
        for node in source.nodes if source.module.startswith(("dsdb.sql.", "dsdb.session.")) else ():
            is_message = isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id.endswith(("Error", "Notice"))
            if is_message and any(isinstance(part, ast.Constant) and not str(part.value).isascii() for part in nodes_of(node)):
                yield source.fault(node, "a message that is not ASCII", 'write "..." for an omission')


def readers_know_only_ascii(tree: Tree) -> Iterator[Fault]:
    """Readers of text do not leave it to Python what a blank or a digit is.  Tables that a module splits when it is loaded may."""
    for source in tree.sources:
        if not source.path.startswith(READERS) or source.path.startswith(UNICODE_READERS):
            continue
        functions = [node for node in source.nodes if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda))]
        for node in source.nodes:
            if not isinstance(node, ast.Call):
                continue
            if getattr(getattr(node.func, "value", node.func), "id", "") in ("re", "deferrable_pattern"):
                text = ast.unparse(node)
                if _UNICODE_CLASS.search(text) and not re.search(r"re\.(ASCII|UNICODE)", text):
                    yield source.fault(node, "a pattern with Unicode's classes", "add re.ASCII, or use dsdb.sql.text.unicode")
            elif isinstance(node.func, ast.Attribute) and node.func.attr in _UNICODE_METHODS and not node.args:
                is_in_function = any(each.lineno <= node.lineno <= (each.end_lineno or 0) for each in functions)
                if is_in_function and not _ONLY_ASCII.search(source.lines[node.lineno - 1]):
                    yield source.fault(node, f"{node.func.attr}() knows all of Unicode", "use dsdb.sql.text.characters")


def unicode_has_one_version(tree: Tree) -> Iterator[Fault]:
    """Nothing that a key may hold depends on the version of Unicode that the interpreter or a library has."""
    for source in tree.sources:
        if not source.path.startswith(("sql/", "storage/")) or source.path == "sql/text/unicode.py":
            continue
        for statement, module, _ in source.imports:
            if not source.path.startswith(WITH_UNICODE_TABLES.get(module.partition(".")[0], "")):
                yield source.fault(statement, f"{module} has its own version of Unicode", "use dsdb.sql.text.unicode")
        methods = _LETTER_METHODS if source.path.startswith(KEY_MAKERS) else ()
        for node in source.nodes:
            is_method = isinstance(node, ast.Call) and getattr(node.func, "attr", "") in methods
            if is_method or (isinstance(node, ast.Attribute) and _BY_UNICODE_TABLES.fullmatch(node.attr)):
                yield source.fault(node, f"{ast.unparse(node)} depends on the version of Unicode", "use dsdb.sql.text.unicode")
