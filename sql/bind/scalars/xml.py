"""Binds the syntax of SQL/XML as calls of functions.

    XMLELEMENT(NAME a, XMLATTRIBUTES(b), c)   ─▶   XML_ELEMENT('a', ARRAY[XML_ATTRIBUTE('b', XML_TEXT_OF(b))], ARRAY[XML_CONTENT_OF(c)])

Not here: these functions (`dsdb.sql.functions.xml`).
"""

from collections import Counter
from collections.abc import Callable, Iterable

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import as_shown, cast, coerce, coerce_exactly, is_unknown
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.session_formats import formatted_call
from dsdb.sql.bind.scalars.set_functions import Columns, unpacked_texts
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.errors import CannotCoerceError, SqlSyntaxError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.xml.constructors import xml_name
from dsdb.sql.functions.xml.paths import AS_NUMBER, AS_ORDINAL, AS_TEXT, AS_XML
from dsdb.sql.ir.scalars import Scalar, coalesce_of, constant, constant_of, is_constant
from dsdb.sql.parse.dialect.nodes import IsDocument
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.types.builtin.xml import XML
from dsdb.sql.types.sql_type import INT, TEXT, SqlType, array_of
from dsdb.sqlglot_copy import exp

_STANDALONE = {None: None, "YES": "yes", "NO": "no", "NO VALUE": ""}


def bind_xml(node: exp.Expr, binder: Binder) -> Scalar:
    """Bind an `XmlCall`, or IS DOCUMENT."""
    if isinstance(node, IsDocument):
        return _call("XML_IS_DOCUMENT", binder.bind_as(node.this, XML))
    if node.name not in _CALLS:
        raise SqlSyntaxError("XMLTABLE stands in FROM", position=position_of(node))
    return _CALLS[node.name](node, binder)


def _call(name: str, *arguments: Scalar | str | None) -> Scalar:
    return make_call(name, [each if isinstance(each, Scalar) else constant(each, TEXT) for each in arguments], None)


def _array(items: list[Scalar]) -> Scalar:
    return _call("ARRAY", *items) if items else constant((), array_of(TEXT))


def _text(node: exp.Expr, binder: Binder) -> Scalar:
    return coerce(binder.bind(node), TEXT, CastContext.ASSIGNMENT)


def _written(node: exp.Expr, binder: Binder, function: str = "XML_CONTENT_OF") -> Scalar:
    """Bind a value of any type as its text in XML."""
    if is_unknown(value := binder.bind(node)):
        # As in PostgreSQL, a literal gets no type in a stored text.
        value = constant(constant_of(value), TEXT) if current_notes() is not None and is_constant(value) else coerce(value, TEXT)
    return formatted_call(function, as_shown(value), TEXT)


def _named(node: exp.Expr) -> list[tuple[str, exp.Expr]]:
    return [
        (xml_name(each.name, is_of_column=True), each) if isinstance(each, exp.Column) else (xml_name(each.expression.name), each.this)
        for each in node.args.get("named") or ()
    ]


def _check_unique(noun: str, names: Iterable[str], node: exp.Expr) -> None:
    for name, count in Counter(names).items():
        if count > 1:
            raise SqlSyntaxError(f'{noun} name "{name}" appears more than once', position=position_of(node))


def _element(node: exp.Expr, binder: Binder) -> Scalar:
    _check_unique("XML attribute", [name for name, _ in _named(node)], node)
    attributes = [_call("XML_ATTRIBUTE", name, _written(value, binder, "XML_TEXT_OF")) for name, value in _named(node)]
    contents = [_written(each, binder) for each in node.expressions]
    return _call("XML_ELEMENT", xml_name(node.args["label"].name), _array(attributes), _array(contents))


def _concatenated(values: list[Scalar]) -> Scalar:
    return _call("XML_CONCAT", _array(values)).with_type(XML, nullable=True)


def _instruction(node: exp.Expr, binder: Binder) -> Scalar:
    if (target := xml_name(node.args["label"].name)).lower() == "xml":
        raise SqlSyntaxError("invalid XML processing instruction", detail=f'Its name cannot be "{target}".', position=position_of(node))
    return _call("XML_INSTRUCTION", target, _text(node.expressions[0], binder)) if node.expressions else constant(f"<?{target}?>", XML)


def _root(node: exp.Expr, binder: Binder) -> Scalar:
    version = _text(node.expressions[1], binder) if node.expressions[1:] else None
    return _call("XML_ROOT", binder.bind_as(node.expressions[0], XML), version, _STANDALONE[node.args.get("option")])


def _serialized(node: exp.Expr, binder: Binder) -> Scalar:
    value, type_ = binder.bind_as(node.expressions[0], XML), type_from(node.args["returning"], binder.context.find_type)
    if not type_.is_text:
        raise CannotCoerceError(f"cannot cast XMLSERIALIZE result to {type_}", position=position_of(node))
    return cast(_call("XML_DOCUMENT_TEXT", value) if node.args["form"] == "DOCUMENT" else value, type_, explicit=False)


_CALLS: dict[str, Callable[[exp.Expr, Binder], Scalar]] = {
    "xmlconcat": lambda node, binder: _concatenated([binder.bind_as(each, XML) for each in node.expressions]),
    "xmlelement": _element,
    "xmlexists": lambda node, binder: _call("xmlexists", *map(binder.bind, node.expressions)),
    "xmlforest": lambda node, binder: _concatenated([_call("XML_TAGGED", name, _written(each, binder)) for name, each in _named(node)]),
    "xmlparse": lambda node, binder: _call(f"XML_{node.args['form']}", _text(node.expressions[0], binder)),
    "xmlpi": _instruction,
    "xmlroot": _root,
    "xmlserialize": _serialized,
}


# ---- XMLTABLE ----


def xml_table_columns(node: exp.Expr, binder: Binder) -> Columns:
    """Bind XMLTABLE as a set-returning function."""
    columns, named = node.args["columns"], node.args.get("named") or ()
    _check_unique("column", [each.name for each in columns], node)
    _check_unique("namespace", [each.expression.name for each in named], node)
    types = [type_from(each.args["returning"], binder.context.find_type) if each.args.get("returning") else None for each in columns]
    if types.count(None) > 1:
        raise SqlSyntaxError("only one FOR ORDINALITY column is allowed", position=position_of(node))
    forms = [AS_ORDINAL if each is None else AS_XML if each.base == XML else AS_NUMBER if each.is_numeric else AS_TEXT for each in types]
    paths = [_text(each.args["path"], binder) if each.args.get("path") else constant(each.name, TEXT) for each in columns]
    namespaces = [part for each in named for part in (constant(each.expression.name, TEXT), _text(each.this, binder))]
    path, document = node.expressions
    rows = _call("XML_ROWS", _text(path, binder), binder.bind_as(document, XML), _array(namespaces), _array(paths), "".join(forms))
    texts = unpacked_texts(rows, len(columns))
    return [(each.name, _cell(each, text, type_ or INT, binder)) for each, text, type_ in zip(columns, texts, types)]


def _cell(column: exp.Expr, text: Scalar, type_: SqlType, binder: Binder) -> Scalar:
    value = cast(text, type_.base, explicit=False)
    if (default := column.args.get("default")) is not None:
        value = coalesce_of([value, coerce_exactly(binder.bind(default), type_.base)], value.type)
    if column.args.get("required"):
        value = _call("XML_REQUIRED", value, column.name).with_type(value.type)
    return coerce(value, type_, CastContext.ASSIGNMENT)
