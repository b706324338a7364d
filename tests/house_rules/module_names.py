"""Finds the names of modules in docstrings and comments, and tells whether those modules exist.

Prose does not mark a name as that of a module, so each form has its own test:

    dsdb.txn.buffer   sql/plan/tree   rules.py    a full name, a path or a file, also without backticks
    `cleanup.janitor.Janitor`                     the end of a module's name, then a name that it defines
    `janitor`                                     a module, or a word of some code, such as a function or an SQL name
    janitor     finishes what ...                 a line of the table in a folder's docstring: an entry of that folder

A dotted name that is no module passes if it may be something else: a library's name, an attribute, or a name of SQL.
"""

import re
import sys
from collections.abc import Iterator, Mapping

_STRING_OR_COMMENT = re.compile(r'"""(?s:.*?)"""|"(?:[^"\\\n]|\\.)*"|\'(?:[^\'\\\n]|\\.)*\'|#.*')
_WORD = re.compile(r"\w+")
_NAME = re.compile(
    r"`(?P<quoted>[a-z_]\w*(?:[./]\w+)*)/?`"
    r"|(?<![\w./~$<>{}*-])(?P<plain>(?:dsdb|tests|bench)(?:[./]\w+)+|(?:sql|storage)(?:/\w+)+|[\w/]+\.py)\b(?![*<{-])"
)
_TABLE_LINE = re.compile(r"^    ([a-z_]\w*(?:\.py|/)?(?:, [a-z_]\w*(?:\.py|/)?)*)  +[a-zA-Z`]", re.MULTILINE)
_SQL_PREFIXES = ("system.", "pg_", "information_schema.", "public.")
_FOREIGN = {"aclitem", "adya", "date_in", "dsdb/CN", "engine.dialect.name", "manage.py", "predtest.c", "shop/models.py", "slt.py"}
"""Names from other programs that look like those of modules."""
_PLACEHOLDER = re.compile(r"\b[A-Z]+/|/[A-Z]+\.py")


def split_prose(text: str) -> tuple[list[tuple[int, str]], str]:
    """Return the docstrings and comments of a Python file, each with its offset, and the file's other text."""
    prose, code, end = [], [], 0
    for found in _STRING_OR_COMMENT.finditer(text):
        start = found.start()
        if text[start] == "#" or (text.startswith('"""', start) and text[text.rfind("\n", 0, start) + 1 : start].strip() in ("", "r")):
            prose.append((start, found[0]))
            code.append(text[end:start])
            end = found.end()
    return prose, " ".join([*code, text[end:]])


class ModuleNames:
    """The modules and folders of a tree, and the words of their code."""

    def __init__(self, texts: Mapping[str, str], other_files: set[str], libraries: set[str]) -> None:
        """texts: the text of each module, by its full name.  other_files: the paths of all other files and folders."""
        self._texts = texts
        self._prose: dict[str, list[tuple[int, str]]] = {}
        self._code: dict[str, str] = {}
        self._words: dict[str, set[str]] = {}
        self._by_ending: dict[str, set[str]] = {}
        for module, text in texts.items():
            self._prose[module], self._code[module] = split_prose(text)
            self._words[module] = set(_WORD.findall(self._code[module]))
            parts = module.split(".")
            for end in range(1, len(parts) + 1):
                for start in range(end):
                    self._by_ending.setdefault(".".join(parts[start:end]), set()).add(".".join(parts[:end]))
        self._folders = {module.rpartition(".")[0] for module in texts}
        self._all_words = set().union(*self._words.values())
        self._other_files = {path.split("/", start)[-1] for path in other_files for start in range(path.count("/") + 1)}
        self._libraries = libraries | sys.stdlib_module_names | {"self", "str", "bytes", "exp", "np", "pa"}

    def stale(self, module: str) -> Iterator[tuple[int, str]]:
        """Yield the names in a module's prose that name nothing, each with its line."""
        text = self._texts[module]
        for start, prose in self._prose[module]:
            names = [(found.start(), found[1] or found[2]) for found in _NAME.finditer(prose)]
            missing = [(at, name) for at, name in names if not self._may_exist(name, module)]
            if start == 0 and module in self._folders:
                entries = [(found.start(), name) for found in _TABLE_LINE.finditer(prose) for name in found[1].split(", ")]
                missing += [(at, name) for at, name in entries if f"{module}.{_dotted(name)}" not in self._by_ending]
            for at, name in missing:
                yield text.count("\n", 0, start + at) + 1, name

    def _may_exist(self, name: str, module: str) -> bool:
        parts = _dotted(name).split(".")
        if self._is_module_or_member(parts) or name in self._other_files or name in _FOREIGN or _has(self._code[module], name):
            return True
        if name.endswith(".py") or "/" in name:
            return bool(_PLACEHOLDER.search(name)) or (not name.endswith(".py") and parts[0] not in self._by_ending)
        if parts[0] in self._libraries or name.startswith(_SQL_PREFIXES):
            return True
        if len(parts) == 1:
            return name in self._all_words
        if any(_has(self._code[other], name) for other, words in self._words.items() if words.issuperset(parts)):
            return True
        starts_as_module = bool(self._by_ending.get(parts[0], set()) & self._folders) or parts[0] not in self._all_words
        return not starts_as_module and not (parts[0] in self._by_ending and parts[0] not in self._words[module])

    def _is_module_or_member(self, parts: list[str]) -> bool:
        """Tell whether the parts begin with the end of a module's name, and that module defines the next one."""
        if ".".join(parts) in self._by_ending:
            return True
        owners = [(owner, parts[end]) for end in range(1, len(parts)) for owner in self._by_ending.get(".".join(parts[:end]), ())]
        return any(self._defines(owner, name) for owner, name in owners if owner in self._code)

    def _defines(self, module: str, name: str) -> bool:
        """Tell whether a module defines a name.  A folder also has the names that it exports."""
        definition = rf"\b(?:def|class) {name}\b|^{name}\b" + (f'|"{name}"' if module in self._folders else "")
        return bool(re.search(definition, self._code[module], re.MULTILINE))


def _has(code: str, name: str) -> bool:
    return name in code and bool(re.search(rf"\b{re.escape(name)}\b", code))


def _dotted(name: str) -> str:
    return name.removesuffix(".py").removesuffix("/__init__").rstrip("/").replace("/", ".")
