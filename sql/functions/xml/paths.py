"""XPath 1.0: xpath(), xpath_exists() and the rows of XMLTABLE.

lxml starts a path at an element, but SQL starts at the document, and for a column at any node.  So each path is rewritten:

    count(a[b]) + name()     ─▶   count(/a[in-time()][b]) + name(/.)

Invariants:
- Nested predicates can take exponential time, so each one checks the clock first.  That also lets its statement be cancelled.
"""

import copy
import json
import re
import time
from collections.abc import Iterator, Sequence
from functools import lru_cache, partial
from itertools import count
from typing import Any

import trio

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import NullNotAllowedError, ProgramLimitError
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.xml.constructors import escaped
from dsdb.sql.types.builtin.xml import parse_document, xml_library
from dsdb.sql.types.sql_type import DOUBLE
from dsdb.sql.types.text_format import format_text
from dsdb.storage.arrays import Array, lengths_of

SEARCH_S_MAX, SEARCH_ON_LOOP_S_MAX = 30.0, 0.5
"""Processor time for one document: in a thread, and on the event loop."""
AS_XML, AS_NUMBER, AS_TEXT, AS_ORDINAL = "x", "n", "t", "o"
"""How a column of XMLTABLE gets its text."""
_PATHS_CACHED_MAX = 256
_NAME = "[A-Za-z_\x80-\U0010ffff][-.0-9A-Za-z_\x80-\U0010ffff]*"
_TOKEN = deferrable_pattern(
    rf""""[^"]*"|'[^']*'|(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?|\$?{_NAME}(?::(?:{_NAME}|\*))?|\.\.|::|//|[!<>]=|\S""", re.ASCII
)
_STEP = deferrable_pattern(rf"{_NAME}.*|\.\.?|[@*]")
_WITHIN_PATH = ("/", "//", "@", "::")
_BEFORE_OPERAND = frozenset({*_WITHIN_PATH, "(", "[", ",", "|", "+", "-", "=", "!=", "<", "<=", ">", ">="})
_NODE_TESTS = ("node", "text", "comment", "processing-instruction")
_OF_CONTEXT = ("name", "local-name", "namespace-uri", "string", "string-length", "normalize-space", "number")
"""Functions that take the node at which the path starts, if they have no argument."""
_UPWARDS = frozenset({".", "..", "node"})
"""Only a path with one of these tokens, or with a `/` alone, can find the document itself."""


@lru_cache(_PATHS_CACHED_MAX)
def _rewritten(path: str, start: str) -> tuple[str, bool]:
    """Return a path for lxml, and whether it may find the document.  start: is put before relative paths.  See XPath 1.0, section 3.7."""
    tokens = _TOKEN.findall(path)
    parts, depth, wants_operand, may_find_document = [], 0, True, not _UPWARDS.isdisjoint(tokens)
    for before, token, after in zip(["", *tokens], tokens, [*tokens[1:], ""]):
        is_step = wants_operand and _STEP.fullmatch(token) and (after != "(" or token in _NODE_TESTS)
        parts += [start + token if is_step and not depth and before not in _WITHIN_PATH else "[in-time()][" if token == "[" else token]
        if not depth and (token, after) == ("(", ")") and before in _OF_CONTEXT:
            parts.append(f"{start}.")
        depth += (token == "[") - (token == "]")
        may_find_document |= token == "/" and not _STEP.fullmatch(after)
        wants_operand = token in _BEFORE_OPERAND or (not wants_operand and token in ("*", "and", "or", "div", "mod"))
    return " ".join(parts), may_find_document


class _Search:
    """The paths of one call, in one document.  namespaces: prefixes and their URIs, in turns."""

    def __init__(self, document: str, namespaces: Sequence[Any]) -> None:
        if None in namespaces:
            raise NullNotAllowedError("neither namespace name nor URI may be null")
        self._namespaces, self._root = dict(zip(namespaces[::2], namespaces[1::2])), parse_document(document)
        self._compiled: dict[tuple[str, bool], Any] = {}
        self._chars = 0
        """Of all texts that it has returned."""
        self._deadline_s = time.thread_time() + (SEARCH_ON_LOOP_S_MAX if trio.lowlevel.in_trio_run() else SEARCH_S_MAX)

    def find(self, path: str, start: str = "/", element: Any = None, *, with_parents: bool = False) -> Any:
        """Return a list of nodes, a text, a float or a bool.  with_parents: for `starts`.  Raises SqlErrors."""
        if not path:
            raise condition_error("data_exception", "empty XPath expression")
        text, may_find_document = _rewritten(path, start)
        found = self._evaluate(text, element, with_parents=with_parents)
        # lxml leaves the document out of its results.
        if may_find_document and isinstance(found, list) and self._evaluate(f"boolean(({text})[not(..)])", element):
            return [self._root.getroottree(), *found]
        return found

    def starts(self, path: str) -> Iterator[tuple[str, Any]]:
        """Yield `start` and `element` of `find` for each node of a path.  lxml has no objects for some, so a neighbour leads to them."""
        nodes, places = self.find(path, with_parents=True), dict[tuple[Any, str], int]()
        for number, node in enumerate(nodes if isinstance(nodes, list) else (), start=1):
            if hasattr(node, "tag"):
                yield "" if _is_element(node) else "$start/", node
            elif not hasattr(node, "is_attribute"):  # the document, or a namespace
                yield f"({_rewritten(path, '/')[0]})[in-time()][{number}]/", None
            elif node.is_attribute:
                yield f"@*[{node.getparent().keys().index(node.attrname) + 1}]/", node.getparent()
            else:
                # Several texts follow each other where there are CDATA sections.
                anchor, axis = key = node.getparent(), "$start/following-sibling::node()" if node.is_tail else "$start/node()"
                places[key] = next(at for at in count(places.get(key, 0) + 1) if self._evaluate(f"{axis}[{at}]", anchor) in ([node], []))
                yield f"{axis}[{places[key]}]/", anchor

    def number_text(self, number: float) -> str:
        """Return a number as XPath's string() does, with 15 digits."""
        return self._counted(self._evaluate("string($start)", number))

    def _evaluate(self, text: str, start: Any, *, with_parents: bool = False) -> Any:
        etree, key = xml_library(), (text, with_parents)
        try:
            if key not in self._compiled:
                # The function must not refer to this object: a cycle would keep the document until the next collection of garbage.
                own = {(None, "in-time"): partial(_is_in_time, self._deadline_s)}
                self._compiled[key] = etree.XPath(
                    text, namespaces=self._namespaces, extensions=own, regexp=False, smart_strings=with_parents
                )
            variables = {"start": start} if start is not None and "$start" in text else {}
            return self._compiled[key](start if _is_element(start) else self._root, **variables)
        except (etree.XPathError, TypeError, ValueError) as error:
            raise condition_error("data_exception", "invalid XPath expression", detail=str(error)) from None

    def as_xml(self, found: Any) -> str:
        """Return a node or a scalar as XML."""
        etree = xml_library()
        if etree.iselement(found):
            # A copy declares only the namespaces that it uses.
            return self._counted(etree.tostring(copy.copy(found), encoding="unicode", with_tail=False))
        if hasattr(found, "getroot"):
            return self._counted(etree.tostring(found, encoding="unicode") + "\n")
        return escaped(self.as_text(found))

    def as_text(self, found: Any) -> str:
        """Return the text of a node or a scalar."""
        match found:
            case bool():
                return "true" if found else "false"
            case float():
                return format_text(found, DOUBLE)
            case str(text) | (_, text):  # the latter is a namespace
                return self._counted(text)
        is_container = isinstance(getattr(found, "tag", ""), str)
        return self._counted(self._evaluate("string()", found) if is_container else found.text or "")

    def _counted(self, text: str) -> str:
        self._chars += len(text)
        check_length(self._chars)
        return text


def _is_element(node: Any) -> bool:
    return isinstance(getattr(node, "tag", None), str)


def _is_in_time(deadline_s: float, _: object) -> bool:
    if time.thread_time() > deadline_s:
        raise ProgramLimitError("the XPath expression takes too much time", hint="Avoid // within predicates.")
    return True


def _search(document: str, namespaces: Array) -> _Search:
    if namespaces and lengths_of(namespaces)[1:] != (2,):
        raise condition_error("data_exception", "invalid array for XML namespace mapping", hint="Write ARRAY[ARRAY['prefix', 'URI']].")
    return _Search(document, list(namespaces))


def _xpath(path: str, document: str, namespaces: Array = ()) -> tuple[str, ...]:
    search = _search(document, namespaces)
    found = search.find(path)
    return tuple(map(search.as_xml, found if isinstance(found, list) else [found]))


def _exists(path: str, document: str, namespaces: Array = ()) -> bool:
    return bool(_search(document, namespaces).find(path) != [])


def _table_rows(path: str | None, document: str | None, namespaces: Array, paths: Array, forms: str) -> str | None:
    """Return the texts of all rows as a JSON array.  paths, forms: of each column."""
    if document is None:
        return None
    if path is None or None in paths:
        raise NullNotAllowedError(f"{'row' if path is None else 'column'} filter expression must not be null")
    search, rows = _Search(document, list(namespaces)), []
    for number, place in enumerate(search.starts(path), start=1):
        rows.append(
            [str(number) if form == AS_ORDINAL else _cell(search, search.find(own, *place), form) for own, form in zip(paths, forms)]
        )
    return json.dumps(rows, ensure_ascii=False)


def _cell(search: _Search, found: Any, form: str) -> str | None:
    if not (nodes := found if isinstance(found, list) else [found]):
        return None
    # XPath writes an exponent from 2**31 on, which a BIGINT could not read.
    if isinstance(found, float) and not (form == AS_NUMBER and found.is_integer() and 0 < abs(found) < 1e15):
        return search.number_text(found)
    if form == AS_XML:
        return "".join(map(search.as_xml, nodes))
    if len(nodes) > 1:
        raise condition_error("cardinality_violation", "more than one value returned by column XPath expression")
    return str(int(found)) if form == AS_NUMBER and isinstance(found, bool) else search.as_text(nodes[0])


def _required(value: Any, column: str) -> Any:
    if value is None:
        raise NullNotAllowedError(f'null is not allowed in column "{column}"')
    return value


for _more in ("", ", text[]"):
    define(f"xpath(text, xml{_more}) -> xml[]", duckdb="{udf}", evaluate=_xpath, may_be_slow=True)
    define(f"xpath_exists(text, xml{_more}) -> bool", duckdb="{udf}", evaluate=_exists, may_be_slow=True)
define("xmlexists(text, xml) -> bool", duckdb="{udf}", evaluate=_exists, may_be_slow=True)
define("XML_ROWS(text, xml, text[], text[], text) -> text", duckdb="{udf}", evaluate=_table_rows, strict=False, may_be_slow=True)
define("XML_REQUIRED(any, text) -> any since=5", duckdb="{python}", evaluate=_required, strict=False)
