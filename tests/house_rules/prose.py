"""Rules for the manual, docstrings and comments, and for the files at the top level."""

import fnmatch
import re
from collections.abc import Iterator
from pathlib import Path

from tests.house_rules.module_names import ModuleNames
from tests.house_rules.tree import TOP_LEVEL, Fault, Tree

UNFINISHED_WORDS = ("TO" + "DO", "FIX" + "ME", "XX" + "X")
UNFINISHED = re.compile(rf"\b({'|'.join(UNFINISHED_WORDS)})\b")
MACHINE_PATH = re.compile(r"/(?<![\w.]/)(work|home|root|Users)/\w")
"""It begins with a literal, which makes its search much faster."""
TEXT_SUFFIXES = {".py", ".md", ".toml", ".txt", ".sql", ".test", ".yml", ".yaml", ""}

LINK = re.compile(r"\]\(([^)#:]*)(?:#([^)]*))?\)")
HEADING = re.compile(r"^#+ (.*)", re.MULTILINE)
NAMED_FILE = re.compile(r"`((?:dsdb|sql|storage|tests|bench|docs)/[\w./-]+)`")

NAMED_TEST = re.compile(r"`([\w/]+\.py)::(\w+)`")

HOME_MADE_WORDS = {
    r"(?:un)?fenc(?:e[sd]?|ing)": "read latch, schema barrier or write freeze",
    r"(?:the|query) engine": "DuckDB or storage engine",
    r"outside a block": "outside a transaction block",
    r"guessed (?:read|row|scan|value)s?": "speculative read",
    r"vouch\w*": "read index",
    r"(?:lays?|laid|laying) (?:\w+ )?intents?": "write an intent",
    r"promised (?:intent|write|key)s?": "in-flight write",
    r"rights": "privileges",
    r"read(?:s|ing)? (?:of )?the past": "historical read",
    r"way back": "reverse replication",
    r"at once": "immediately, concurrently or atomically",
}
"""Patterns that have no other meaning in the manual, and the field's terms for them."""
_HOME_MADE = re.compile(rf"\b(?:{'|'.join(f'({words})' for words in HOME_MADE_WORDS)})\b", re.IGNORECASE)
_NO_PROSE = re.compile(r"```.*?```|`[^`\n]*`|\]\([^)\n]*\)|Executor: [^\n]*", re.DOTALL)
"""Code, targets of links and the output of EXPLAIN, which keep their released names."""


def text_is_finished(tree: Tree) -> Iterator[Fault]:
    """The source has no notes of unfinished work, and no paths of a developer's machine."""
    for room in sorted((*TOP_LEVEL - {"LICENSE"}, ".ci")):
        start = tree.root / room
        for path in sorted(start.rglob("*")) if start.is_dir() else [start]:
            if not path.is_file() or path.suffix not in TEXT_SUFFIXES or "__pycache__" in path.parts:
                continue
            name = path.relative_to(tree.root).as_posix()
            text = path.read_text(errors="replace")
            if not any(word in text for word in UNFINISHED_WORDS) and not MACHINE_PATH.search(text):
                continue
            for number, line in enumerate(text.splitlines(), 1):
                if found := UNFINISHED.search(line):
                    yield Fault(name, number, f"a {found[1]}", "finish it, or refuse what is not supported with an error")
                if found := MACHINE_PATH.search(line):
                    yield Fault(name, number, f"the path {found[0]}…", "derive it from the file's own place, or take it as an argument")


def prose_names_modules_that_exist(tree: Tree) -> Iterator[Fault]:
    """Modules and folders that docstrings and comments name exist.  The programs of releases are frozen, and exempt."""
    sources = [source for source in tree.sources if not re.match(r"tests/released/[0-9a-f]{7}", source.path)]
    rooms = [tree.root / room for room in ("dsdb", "tests", "bench", "docs")]
    files = {path.relative_to(tree.root).as_posix() for room in rooms for path in room.rglob("*")}
    libraries = {module.split(".")[0] for source in sources for _, module, _ in source.imports} - TOP_LEVEL
    names = ModuleNames({source.module: "\n".join(source.lines) for source in sources}, files, libraries)
    for source in sources:
        for line, name in names.stale(source.module):
            yield source.fault(line, f"there is no {name}", "name the module that has it now")


def pages_name_what_is_there(tree: Tree) -> Iterator[Fault]:
    """Links, headings, files, folders and tests that README.md and docs/ name exist."""
    for path in (tree.root / "README.md", *sorted((tree.root / "docs").rglob("*.md"))):
        name = path.relative_to(tree.root).as_posix()
        for number, line in enumerate(path.read_text().splitlines(), 1):
            links = [(target, path.parent / target if target else path, anchor) for target, anchor in LINK.findall(line)]
            for target, page, anchor in links:
                if anchor and page.exists() and anchor not in _anchors(page):
                    yield Fault(name, number, f"{target}#{anchor} is no heading", "name what there is")
            targets = [(target, page) for target, page, _ in links]
            targets += [(target, tree.root / target) for target in NAMED_FILE.findall(line)]
            for target, found in targets:
                if not found.exists():
                    yield Fault(name, number, f"{target} is not there", "name what there is")
            for file, test in NAMED_TEST.findall(line):
                module = tree.root / "tests" / file
                if not module.exists() or not re.search(rf"^(?:async def |def )?{test}\b", module.read_text(), re.MULTILINE):
                    yield Fault(name, number, f"there is no test {file}::{test}", "name what there is")


def _anchors(page: Path) -> set[str]:
    """Return the headings of a page as links name them."""
    return {re.sub(r"[^\w -]", "", heading).strip().lower().replace(" ", "-") for heading in HEADING.findall(page.read_text())}


def pages_use_standard_terms(tree: Tree) -> Iterator[Fault]:
    """The prose of README.md and docs/ has no home-made word for which the field has a term."""
    for path in (tree.root / "README.md", *sorted((tree.root / "docs").rglob("*.md"))):
        prose = _NO_PROSE.sub(lambda code: "`" + "\n" * code[0].count("\n"), path.read_text())
        for found in _HOME_MADE.finditer(prose):
            term = list(HOME_MADE_WORDS.values())[found.groups().index(found[0])]
            line = prose.count("\n", 0, found.start()) + 1
            yield Fault(path.relative_to(tree.root).as_posix(), line, f'the home-made "{found[0]}"', f"write {term}")


def the_top_level_is_complete(tree: Tree) -> Iterator[Fault]:
    """The top level has exactly the listed entries.  Ignored files do not count."""
    ignored = (tree.root / ".gitignore").read_text().split() if (tree.root / ".gitignore").exists() else []
    entries = {path.name for path in tree.root.iterdir() if not path.name.startswith(".")}
    entries = {name for name in entries if not any(fnmatch.fnmatch(name, pattern.rstrip("/")) for pattern in ignored)}
    for name in sorted(entries - TOP_LEVEL):
        yield Fault(name, 1, "not an entry of the top level", "put it into the room it belongs to, or let git ignore it")
    for name in sorted(TOP_LEVEL | {".ci"}):
        if not (tree.root / name).exists():
            yield Fault(name, 1, "missing at the top level", "restore it")
