"""The cache of parsed texts: by their exact text, and by their fingerprint.

    the first text of a fingerprint    is parsed, and has a plan of its own, like any text that a client repeats
    each other text                    is only scanned: its statements have the trees of the first, and their own `literals`

Invariants:
- A statement with `literals` or `general` has the right text and kind.  Its tree is another text's, so only `exact` of it may be bound.
- Texts share trees only if they differ in nothing but literals that the parser has passed on unread.
- Schema changes, steps of subscriptions and long VALUES of several rows without parameters are not cached.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.context.effects import catalog_change
from dsdb.sql.bind.literal_parameters import literal_nodes
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import ParsedStatement, parse_general, parse_statements
from dsdb.sql.parse.transfer.subscriptions import ReplicationStep
from dsdb.sql.resources.sized_cache import DropNotice, UsageCache
from dsdb.sql.resources.worker_thread import SYNCHRONOUS_CHARS_MAX
from dsdb.sql.text.comments import Commented
from dsdb.sql.text.fingerprint import LITERALS_MAX, SCANNED_CHARS_MAX, Fingerprint, Form, Literals, joined, offsets_of, scan
from dsdb.sqlglot_copy import exp

TEXTS_MAX = 2_048
TEXTS_BYTES_MAX = 32 << 20
TREE_BYTES_PER_CHAR = 100
"""Estimated memory of a parsed text for each character.  A plan takes twice as much."""


class Template(NamedTuple):
    """The statements of a fingerprint.

    forms: None for a statement whose literals never vary.  fixed: the places of the literals that must be those of the first text.
    """

    statements: tuple[ParsedStatement, ...]
    forms: tuple[Form | None, ...]
    fixed: tuple[int, ...]


class FirstText(NamedTuple):
    """Stands for the template of a short text until a second text of its fingerprint comes, which for many never happens."""

    text: str
    statements: tuple[ParsedStatement, ...]


class ParsedText(NamedTuple):
    """The statements of a text, and the template for other texts of its fingerprint, if they can have one."""

    statements: tuple[ParsedStatement, ...]
    template: Template | FirstText | None


class TextCache:
    """The parsed texts of a node."""

    def __init__(self, scale: int = 1) -> None:
        """scale: multiplies the limits."""
        self._texts = UsageCache[tuple[ParsedStatement, ...]](bytes_max=scale * TEXTS_BYTES_MAX, entries_max=scale * TEXTS_MAX)
        self._templates = UsageCache[Template | FirstText](bytes_max=scale * TEXTS_BYTES_MAX, entries_max=scale * TEXTS_MAX)
        """By fingerprint.  One with fixed literals is also there by its fingerprint and those."""

    def get(self, text: str) -> tuple[ParsedStatement, ...] | None:
        """Return the statements of a text from the cache; None if it must be parsed."""
        return self._texts.get(text) or self._by_fingerprint(text)

    def keep(self, text: str, parsed: ParsedText) -> tuple[ParsedStatement, ...]:
        """Store a parsed text, and return its statements."""
        statements, template = parsed
        size = len(text) * TREE_BYTES_PER_CHAR
        if all(map(is_cached, statements)):
            self._texts.keep(text, statements, size)
        if template is not None:
            self._keep_template(text, template)
        return statements

    def _keep_template(self, text: str, template: Template | FirstText) -> None:
        (fingerprint, texts), size = scan(text), len(text) * TREE_BYTES_PER_CHAR
        self._templates.keep(fingerprint, template, size)
        if isinstance(template, Template) and template.fixed:
            self._templates.keep((fingerprint, *[texts[at] for at in template.fixed]), template, size)

    def _by_fingerprint(self, text: str) -> tuple[ParsedStatement, ...] | None:
        if len(text) > SCANNED_CHARS_MAX or "\0" in text:
            return None
        fingerprint, texts = scan(text)
        template = self._templates.get(fingerprint)
        if isinstance(template, FirstText):
            first, template = template.text, _template(*template)
            if template is not None:
                self._keep_template(first, template)
        if template is not None and template.fixed:
            fixed = template.fixed
            template = self._templates.get((fingerprint, *[texts[at] for at in fixed]))
            template = template if isinstance(template, Template) and template.fixed == fixed else None
        if template is None:
            return None
        statements = list(template.statements)
        for index, form in enumerate(template.forms):
            if form is not None:
                own = texts[form.first : form.first + len(form.needs)]
                literals = Literals(form, own, text, index)
                statements[index] = msgspec.structs.replace(statements[index], text=joined(form.pieces, own), literals=literals)
        return tuple(statements)


def is_cached(statement: ParsedStatement) -> bool:
    """Tell whether a statement is worth keeping.  Schema changes and long VALUES of literals rarely repeat."""
    is_single = catalog_change(statement) is not None or type(statement.tree) is ReplicationStep
    return (not statement.cell_rows or statement.parameters > 0) and not is_single


def parse_text(text: str) -> ParsedText:
    """Parse a text for the cache.  Raises as `parse_statements` does."""
    statements = tuple(map(_with_drop_notice, parse_statements(text)))
    is_bulk = any(statement.cell_rows > 1 for statement in statements)
    if is_bulk or len(text) > SCANNED_CHARS_MAX or any(map(catalog_change, statements)) or not 0 < len(scan(text)[1]) < LITERALS_MAX:
        return ParsedText(statements, None)
    try:
        general = statements if not any(statement.cell_rows for statement in statements) else tuple(parse_general(text))
    except SqlError:
        return ParsedText(statements, None)  # the binder reports the error of a cell
    return ParsedText(statements, FirstText(text, general) if len(text) <= SYNCHRONOUS_CHARS_MAX else _template(text, general))


def _with_drop_notice(statement: ParsedStatement) -> ParsedStatement:
    is_long = len(statement.text) > SCANNED_CHARS_MAX
    return msgspec.structs.replace(statement, drop_notice=DropNotice(statement.tree)) if is_long else statement


def _template(text: str, statements: tuple[ParsedStatement, ...]) -> Template | None:
    fingerprint, texts = scan(text)
    offsets, varying = offsets_of(fingerprint.pieces, texts), set[int]()
    forms: list[Form | None] = []
    for statement in statements:
        tree, start, end = statement.tree, statement.start, statement.start + len(statement.text)
        nodes = literal_nodes(tree, fingerprint.pieces, texts) if isinstance(tree, exp.Query | exp.Values | exp.DML) else []
        if not nodes or statement.partition is not None:
            forms.append(None)
            continue
        varying.update(at for at, _ in nodes)
        own = [at for at, offset in enumerate(offsets) if start <= offset < end]
        first, last = own[0], own[-1]
        pieces = (text[start : offsets[first]], *fingerprint.pieces[first + 1 : last + 1], text[offsets[last] + len(texts[last]) : end])
        if joined(pieces, texts[first : last + 1]) != statement.text:
            return None
        forms.append(Form(Fingerprint(pieces, fingerprint.quotes[first : last + 1]), first))
    return Template(statements, tuple(forms), tuple([at for at in range(len(texts)) if at not in varying])) if varying else None


def with_comments(statements: Sequence[ParsedStatement], commented: Commented) -> list[ParsedStatement]:
    """Let the statements of a bare text know the client's text."""
    found, end = [], 0
    for statement in statements:
        # A statement that shares its tree has the `start` of another text.
        start = commented.bare.find(statement.text, end)
        end = start + len(statement.text)
        written = commented.written(start, end) if len(commented.shifts) > 1 else ""
        found.append(msgspec.structs.replace(statement, commented=commented, written=written))
    return found


def exact(statement: ParsedStatement) -> ParsedStatement:
    """Return a statement with the tree of its own text."""
    if statement.general is not None:
        return msgspec.structs.replace(parse_statements(statement.general[1].source)[0], parameters=statement.parameters)
    if statement.literals is None:
        return statement
    return msgspec.structs.replace(parse_statements(statement.literals.source)[statement.literals.index], parameters=statement.parameters)
