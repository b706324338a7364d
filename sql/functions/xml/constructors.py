"""The functions that make and test XML.  The binder writes XMLELEMENT and its like with those in capitals (`bind.scalars.xml`).

They join texts, and so parse nothing.
"""

import base64
import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import DatetimeOverflowError, InvalidXmlContentError, InvalidXmlDocumentError, StatementTooComplexError
from dsdb.sql.functions import folds
from dsdb.sql.functions.formats import current_formats, define_formatted, in_iso_style, text_printer
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.functions.registry import FunctionKind, Volatility, define
from dsdb.sql.types.builtin.xml import XML, XmlParts, checked_content, checked_document, within_depth, xml_output, xml_parts
from dsdb.sql.types.sql_type import BOOL, BYTEA, SqlType
from dsdb.storage.arrays import Array, map_items

_IN_CONTENT = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", "\r": "&#x0d;"})
_IN_TEXT = _IN_CONTENT | str.maketrans({'"': "&quot;", "\r": "&#13;"})
_IN_ATTRIBUTE = _IN_TEXT | str.maketrans({"\n": "&#10;", "\t": "&#9;"})
_BEYOND_ASCII = deferrable_pattern("[^\0-\x7f]")
_LETTERS = "A-Za-z_:\xc0-\xd6\xd8-\xf6\xf8-\u02ff\u0370-\u037d\u037f-\u1fff\u3041-\ud7a3"
_NOT_IN_NAME = rf"\A:|_(?=x)|\A[^{_LETTERS}]|[^{_LETTERS}0-9.\xb7\u0300-\u036f-]"
_BASE64_LINE_CHARS = 72


def xml_name(name: str, *, is_of_column: bool = False) -> str:
    """Return the name in XML for one in SQL.  That of a column also gets no prefix, and does not begin with `xml`."""
    return re.sub(_NOT_IN_NAME + r"|:|\A[xX](?=[mM][lL])" * is_of_column, lambda found: f"_x{ord(found[0]):04X}_", name)


def escaped(text: str) -> str:
    """Return the content that stands for a text."""
    return text.translate(_IN_CONTENT)


def _value_writer(type_: SqlType, _: SqlType, *, escapes: bool) -> Callable[[Any], str]:
    """Return the function that writes values as XML Schema spells them."""
    if type_.element is not None:
        of_item = _value_writer(type_.element, XML, escapes=True)
        return lambda items: "".join([f"<element>{of_item(item)}</element>" for item in items if item is not None])
    if type_.base == BOOL:
        return lambda value: "true" if value else "false"
    if type_.base == BYTEA:
        return _base64 if current_formats().xml_binary == "base64" else lambda value: value.hex().upper()
    if type_.has_date:
        with in_iso_style():
            return partial(_moment, text_printer(type_))
    write = text_printer(type_)
    return (lambda value: escaped(write(value))) if escapes and type_.base != XML else write


def _base64(value: bytes) -> str:
    text = base64.b64encode(value).decode()
    return "\r\n".join([text[at : at + _BASE64_LINE_CHARS] for at in range(0, len(text), _BASE64_LINE_CHARS)])


def _moment(write: Callable[[Any], str], value: int) -> str:
    if (text := write(value)).endswith("infinity"):
        raise DatetimeOverflowError("date or timestamp out of range", detail="XML has no infinite dates.")
    return re.sub(r"(T.*[+-][0-9]{2})(?!:)", r"\1:00", re.sub(" (?=[0-9])", "T", text))


def _joined(texts: list[str]) -> str:
    check_length(sum(map(len, texts)))
    return "".join(texts)


def _attribute(name: str, value: str) -> str:
    text = _BEYOND_ASCII.sub(lambda found: f"&#x{ord(found[0]):X};", value.translate(_IN_ATTRIBUTE))
    return f' {name}="{text}"'


def _element(name: str, attributes: Array, contents: Array) -> str:
    start, parts = [f"<{name}", *filter(None, attributes)], [each for each in contents if each is not None]
    return within_depth(_joined([*start, ">", *parts, f"</{name}>"] if parts else [*start, "/>"]))


def _concatenated(values: Iterable[str | None]) -> str | None:
    """Join values under one declaration, which says what all of theirs agree on."""
    if not (parts := [xml_parts(value) for value in values if value is not None]):
        return None
    version = parts[0].version if all(each.version == parts[0].version for each in parts) else ""
    return str(XmlParts(_joined([each.body for each in parts]), version, min([each.standalone for each in parts])))


def _comment(text: str) -> str:
    if "--" in text or text.endswith("-"):
        raise condition_error("invalid_xml_comment", "invalid XML comment")
    return f"<!--{text}-->"


def _instruction(target: str, text: str) -> str:
    if "?>" in text:
        raise condition_error("invalid_xml_processing_instruction", "invalid XML processing instruction", detail='It contains "?>".')
    return f"<?{target} {text.lstrip(' ')}?>"


def _with_root(value: str | None, version: str | None, standalone: str | None) -> str | None:
    """Replace the declaration.  standalone: None keeps the present one."""
    if value is None:
        return None
    parts = xml_parts(value)
    return str(XmlParts(parts.body, version or "", parts.standalone if standalone is None else standalone))


def _is_well_formed(text: str, option: str = "document") -> bool:
    try:
        (checked_document if option == "document" else checked_content)(text)
    except InvalidXmlContentError, InvalidXmlDocumentError, StatementTooComplexError:
        return False
    return True


def _document_text(value: str) -> str:
    if not _is_well_formed(value):
        raise condition_error("not_an_xml_document", "not an XML document")
    return value


def _define(signature: str, function: Callable[..., Any], **fields: Any) -> None:
    define(signature, duckdb="{udf}", evaluate=function, since=5, **fields)


define_formatted("XML_CONTENT_OF", partial(_value_writer, escapes=True))
define_formatted("XML_TEXT_OF", partial(_value_writer, escapes=False))
_define("XML_ATTRIBUTE(text, text) -> text", _attribute)
_define("XML_ELEMENT(text, text[], text[]) -> xml", _element)
_define("XML_TAGGED(text, text) -> xml", lambda name, content: _element(name, (), (content,)))
_define("XML_CONCAT(xml[]) -> xml", _concatenated)
_define("XML_INSTRUCTION(text, text) -> xml", _instruction)
_define("XML_ROOT(xml, text, text) -> xml", _with_root, strict=False)
_define("XML_CONTENT(text) -> xml", checked_content)
_define("XML_DOCUMENT(text) -> xml", checked_document)
_define("XML_DOCUMENT_TEXT(xml) -> text", _document_text)
_define("XML_IS_DOCUMENT(xml) -> bool", _is_well_formed)
_define("AS_SHOWN(xml) -> text", xml_output)
_define("AS_SHOWN(xml[]) -> text[]", partial(map_items, xml_output))
_define("xmlcomment(text) -> xml", _comment)
_define("xmltext(text) -> xml", lambda text: text.translate(_IN_TEXT))
_define("xmlconcat2(xml, xml) -> xml", lambda *values: _concatenated(values), strict=False)
_define("xml_is_well_formed(text) -> bool", _is_well_formed, setting="xmloption", volatility=Volatility.STABLE)
_define("xml_is_well_formed_document(text) -> bool", _is_well_formed)
_define("xml_is_well_formed_content(text) -> bool", lambda text: _is_well_formed(text, "content"))
define(
    "xmlagg(xml) -> xml",
    duckdb='"py XML_CONCAT(xml[])"(list_filter(list({0}{o}){c}, lambda item: item IS NOT NULL))',
    kind=FunctionKind.AGGREGATE,
    strict=False,
    fold=folds.plain(folds.of_values(_concatenated)),
)
