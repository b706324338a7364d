"""XML: a document, or content, which is any series of elements and texts.  A value is its text as it was given; lxml checks it.

Invariants:
- No text makes the parser open a file or a connection.  References to external entities stay references, and count as empty.
- libxml2's limits hold: on the expansion of entities, on one text (10 MB), and on depth (256).  The last two are lifted for a deeper value
  without a DOCTYPE, because constructors can build one.  DEPTH_MAX holds for that, and for the constructors.

Not here: paths and constructors (`dsdb.sql.functions.xml`).
"""

import re
from collections.abc import Callable
from functools import cache
from typing import Any, NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import InvalidXmlContentError, InvalidXmlDocumentError, StatementTooComplexError
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.array_format import repeated
from dsdb.sql.types.encodings import decode_value, python_encoding
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.datum import Datum

XML = SqlType(TypeName.XML)
_DECLARATION = deferrable_pattern(
    r"""<\?xml\s+version\s*=\s*("[^"]*"|'[^']*')(?:\s+encoding\s*=\s*("[^"]*"|'[^']*'))?"""
    r"""(?:\s+standalone\s*=\s*("yes"|"no"|'yes'|'no'))?\s*\?>""",
    re.ASCII,
)
_DECLARATION_BYTES_MAX = 256
DEPTH_MAX = 2_000
"""Most elements within each other.  libxml2 never reads more than 2,048."""
_USUAL_DEPTH_MAX = 255
_AROUND_CONTENT = "<content>"
_MARKUP = deferrable_pattern(
    r"<!--.*?(?:-->|\Z)|<!\[CDATA\[.*?(?:]]>|\Z)|<\?.*?(?:\?>|\Z)|<(/?)[^<>\"']*(?:(?:\"[^<\"]*\"|'[^<']*')[^<>\"']*)*>", re.DOTALL
)
_BEFORE_TYPE = repeated(r"\s|<!--.*?-->|<\?.*?\?>")
_DOCUMENT_TYPE = deferrable_pattern(f"{_BEFORE_TYPE}<!DOCTYPE", re.ASCII | re.DOTALL)


class XmlParts(NamedTuple):
    """A value, split after its declaration.  standalone: yes, no or empty."""

    body: str
    version: str = ""
    standalone: str = ""

    def __str__(self) -> str:
        """Return the value, with a declaration only if that says more than the defaults."""
        if self.version in ("", "1.0") and not self.standalone:
            return self.body
        standalone = f' standalone="{self.standalone}"' if self.standalone else ""
        return f'<?xml version="{self.version or "1.0"}"{standalone}?>{self.body}'


def xml_parts(text: str) -> XmlParts:
    """Split a value."""
    found = _DECLARATION.match(text)
    return XmlParts(text) if found is None else XmlParts(text[found.end() :], found[1][1:-1], (found[3] or "")[1:-1])


def xml_output(text: str) -> str:
    """Return a value as clients get it: without the name of an encoding, which may not be theirs."""
    parts = xml_parts(text)
    return parts.body.removeprefix("\n") if parts.version == "1.0" and not parts.standalone else str(parts)


@cache
def xml_library() -> Any:
    """Return lxml's `etree`.  Clients, and nodes that meet no XML, never load it."""
    from lxml import etree

    return etree


def _is_deeper(text: str, depth_max: int) -> bool:
    depth = 0
    for tag in _MARKUP.finditer(text) if text.count("</") > depth_max else ():
        if tag[1] is not None and not tag[0].endswith("/>"):
            depth += -1 if tag[1] else 1
            if depth > depth_max:
                return True
    return False


def within_depth(text: str) -> str:
    """Return a text that is not nested too deeply.  Raises StatementTooComplexError."""
    if _is_deeper(text, DEPTH_MAX):
        raise StatementTooComplexError(f"the XML value is nested more than {DEPTH_MAX} levels deep")
    return text


def _parsed(text: str, *, checks_namespaces: bool, is_deep: bool = False) -> Any:
    """Return the root of a document without its declaration; None if it has an error that is tolerated.  Raises InvalidXmlDocumentError."""
    etree = xml_library()
    parser = etree.XMLParser(
        encoding="utf-8", resolve_entities=False, load_dtd=False, no_network=True, huge_tree=is_deep, strip_cdata=False
    )
    try:
        return etree.fromstring(text.encode(), parser)
    except etree.XMLSyntaxError as error:
        if not is_deep and "<!DOCTYPE" not in text and _is_deeper(text, _USUAL_DEPTH_MAX):
            within_depth(text.removeprefix(_AROUND_CONTENT))
            return _parsed(text, checks_namespaces=checks_namespaces, is_deep=True)
        if checks_namespaces or {each.domain_name for each in parser.error_log.filter_from_errors()} != {"NAMESPACE"}:
            raise InvalidXmlDocumentError("invalid XML document", detail=error.msg) from None
    return None


def parse_document(text: str, *, checks_namespaces: bool = True) -> Any:
    """Return the root element of a document.  Raises InvalidXmlDocumentError."""
    # The blank makes a second declaration an error.
    body = xml_parts(text).body
    return _parsed(text if len(body) == len(text) else f" {body}", checks_namespaces=checks_namespaces)


def checked_document(text: str) -> str:
    """Return a text that is a well-formed document.  Raises InvalidXmlDocumentError."""
    parse_document(text, checks_namespaces=False)
    return text


def checked_content(text: str) -> str:
    """Return a text that is well-formed content, as each document is.  Raises InvalidXmlContentError."""
    body = xml_parts(text).body
    try:
        checked_document(text if _DOCUMENT_TYPE.match(body) else f"{_AROUND_CONTENT}{body}</content>")
    except InvalidXmlDocumentError as error:
        # The library counts the columns of the enclosing tag too.
        raise InvalidXmlContentError("invalid XML content", detail=(error.detail or "").partition(", column ")[0]) from None
    return text


def _received(data: bytes) -> str:
    """Read the binary form, whose declaration names its encoding."""
    found = _DECLARATION.match(data[:_DECLARATION_BYTES_MAX].decode("latin-1"))
    if found is not None and found[2]:
        if (encoding := python_encoding(found[2])) is None:
            raise ValueError("an unknown encoding")
        data = data.decode(encoding).encode()
    return checked_content(decode_value(data))


class _Xml(TypeDefinition):
    has_equality = False
    has_longer_cast = True

    def parse(self, text: str, type_: SqlType) -> str:
        return checked_content(text)

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        return checked_document if formats.xml_option == "document" else None

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return xml_output

    def text_cast(self, type_: SqlType) -> Callable[[Any], str]:
        return str

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _received

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        return quoted_text(value)


define_types(_Xml(TypeName.XML, "xml", "xml 142 143 -1 U f i x 0 2893 2894 2898 2899"))
