"""Gives a tree the casts that PostgreSQL shows in its catalogue: adds those of operands, and removes those that do nothing.

    price > 0                ─▶   price > (0)::numeric
    lower(email)             ─▶   lower((email)::text)             for a VARCHAR
    ARRAY['a']::varchar[]    ─▶   ARRAY['a'::character varying]

Invariants:
- No value changes.  An operand whose type is not known here stays as it is.

Not here: the types that operators, functions and lists of values take (`operand_types`).
"""

import math
import re
from collections.abc import Sequence

from dsdb.sql.bind.definitions.deparse.operand_types import (
    ARITHMETIC,
    CHAR,
    PATTERNS,
    STRINGS,
    annotated_type,
    argument_types,
    is_query,
    operator_types,
    quantified,
    unified_type,
)
from dsdb.sql.bind.definitions.deparse.query_names import branches_of, is_sort_key, shows_names
from dsdb.sql.bind.facts import CALLS_FUNCTION, TAKES_JSON_PATH
from dsdb.sql.bind.stored.notes import ANNOTATION, Annotation, annotation_of
from dsdb.sql.bind.stored.object_names import type_of_name
from dsdb.sql.bind.stored.routine_names import routine_id_of
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.functions import BY_NAME
from dsdb.sql.functions.registry import type_of_code
from dsdb.sql.parse.dialect.nodes import COMPARISONS, UserOperator, XmlCall, is_not_in, without_parentheses
from dsdb.sql.parse.trees import HAS_COMMAS, copy_of, find, find_all, walk
from dsdb.sql.parse.type_names import KNOWN_TYPE, type_node
from dsdb.sql.types.builtin.xml import XML
from dsdb.sql.types.function_names import INPUT_FUNCTIONS, OUTPUT_FUNCTIONS, SEND_FUNCTIONS, further_arguments
from dsdb.sql.types.sql_type import (
    BIT,
    BOOL,
    CSTRING,
    DATE,
    DOUBLE,
    INT,
    INTERNAL_CHAR,
    NAME,
    NUMERIC,
    OID,
    TEXT,
    TIMESTAMPTZ,
    UNKNOWN,
    VARBIT,
    VARCHAR,
    SqlType,
    array_of,
)
from dsdb.sqlglot_copy import exp

_OPERATORS = (*COMPARISONS, exp.Between, *ARITHMETIC, *PATTERNS, exp.DPipe)
_NAME_BYTES = 63
_XML_ARGUMENTS = (("xmlroot", 0), ("xmlexists", 1), ("xmltable", 1))
_BARE_CONSTANTS = {INT: re.compile("[0-9]+"), NUMERIC: re.compile(r"[0-9]+\.[0-9]+")}
"""The constants that need no quotes to have their type."""


def put_implicit_casts(root: exp.Expr, names: Names, assigned: SqlType | None = None) -> None:
    """Change the casts below an annotated root (`operand_types`).  assigned: the type that gets its value; TEXT for a view."""
    for node in reversed(list(walk(root))):
        if not isinstance(node, exp.Select | exp.SetOperation | exp.Values):
            _of_expression(node, names)
        elif shows_names(node) or (node.parent is root and assigned == TEXT):
            _of_outputs(node)
    if assigned is not None and _is_untyped(root.this):
        _convert(root.this, assigned.base.plain)
    # Only the sort keys of queries show this.
    for cast in find_all(root, exp.Cast) if find(root, exp.Select) else ():
        CALLS_FUNCTION.set(cast, _calls_function(cast))


def _of_expression(node: exp.Expr, names: Names) -> None:
    """Cast the operands of one node, whose own operands have their casts already."""
    match node:
        case exp.Cast():
            _simplify_cast(node)
        case exp.Operator() if node.args["operator"] == "@@":
            TAKES_JSON_PATH.set(node, _matches_json_path(node))
        case exp.Operator() if _type(node.expression) == VARCHAR and quantified(node.expression) is None:
            _convert(node.expression, TEXT)
        case UserOperator() if isinstance(operator := names.catalog.member(node.operator_id), OperatorDescriptor):
            _of_arguments([each for each in (node.this, node.expression) if each is not None], operator.operands)
        case exp.Sqrt() | exp.Cbrt():
            _convert(node.this, DOUBLE)
        case exp.WithinGroup() if node.this.name == "percentile_cont":
            _of_percentile(node)
        case exp.Substring() if _shows_as_call(node):
            call = exp.Anonymous(this="substring", expressions=list(copy_of(node).iter_expressions()))
            _of_call(ANNOTATION.set(node.replace(call), Annotation(_type(node))), names)
        case exp.In() if node.expressions and not any(map(is_query, node.expressions)):
            _of_list(node)
        case exp.Case():
            _of_case(node)
        case exp.Array() if not any(map(is_query, node.expressions)):
            _unify(node.expressions)
        case XmlCall():
            _of_xml_call(node)
        case exp.Anonymous():
            _of_call_and_sort_keys(node, names)
        case _ if isinstance(node, _OPERATORS):
            _of_operator(type(node), list(node.iter_expressions()))


def _matches_json_path(node: exp.Operator) -> bool:
    """Tell whether `@@` is the operator of JSON paths, and not that of full-text search."""
    left, right = annotated_type(node.this), annotated_type(node.expression)
    return left.is_json or (left == UNKNOWN and right.is_text)


def _shows_as_call(node: exp.Substring) -> bool:
    """Tell whether PostgreSQL shows SUBSTRING with commas: if it was written so, or takes only a pattern."""
    return HAS_COMMAS.is_on(node) or (_type(node.args["start"]).is_text and not node.args.get("length"))


def _of_percentile(node: exp.WithinGroup) -> None:
    values = (*node.this.expressions, node.expression.expressions[0].this)
    for value in [each for each in values if _type(each).is_numeric]:
        _convert(value, DOUBLE)


def _of_call_and_sort_keys(call: exp.Anonymous, names: Names) -> None:
    keys = _keys_among_arguments(call)
    _of_call(call, names)
    for key, at in keys:
        key.replace(copy_of(_arguments(call)[at]))


def _type(node: exp.Expr) -> SqlType:
    """Return the type of a node without its modifiers."""
    node = without_parentheses(node)
    if isinstance(node, exp.Cast):
        return (type_of_name(node.to) or UNKNOWN).base.plain
    return annotated_type(node).plain


def _calls_function(cast: exp.Cast) -> bool:
    """Tell whether PostgreSQL has a function for a cast, instead of relabelling the value or converting it through its text."""
    source, target = _type(cast.this), type_of_name(cast.to) or UNKNOWN
    if _is_untyped(cast.this) or target.is_array or target.is_row or target.domain is not None:
        return False
    if cast.to.expressions or target != target.plain:
        return True
    if source == target or (source.is_json and target.is_json) or {source, target} == {INT, OID}:
        return False
    if target.is_text:
        return source in (CHAR, BOOL) or source.is_name or target.is_name or source.definition.has_longer_cast
    return not source.is_text


def _is_untyped(node: exp.Expr) -> bool:
    return isinstance(node := without_parentheses(node), exp.Null) or node.is_string


def _has_domain(node: exp.Expr) -> bool:
    if isinstance(node := without_parentheses(node), exp.Cast):
        return (type_of_name(node.to) or UNKNOWN).domain is not None
    return (annotation := annotation_of(node)) is not None and annotation.declared.domain is not None


def _convert(node: exp.Expr, type_: SqlType) -> None:
    """Cast a node, unless it has the type."""
    has_type = not _is_untyped(node) and _type(node) in (type_, UNKNOWN) and not _has_domain(node)
    if has_type or type_.is_unknown or (type_.is_pseudo and type_ != CSTRING):
        return
    cast = exp.Cast(to=_type_node(type_))
    node.replace(cast)
    cast.set("this", exp.Paren(this=node) if isinstance(node, exp.Array) else node)
    ANNOTATION.set(cast, Annotation(type_))


def _type_node(type_: SqlType) -> exp.DataType:
    node = type_node(type_)
    if type_ == BIT:
        KNOWN_TYPE.set(node, BIT)  # its name alone would be VARBIT
    return node


def _simplify_cast(cast: exp.Cast) -> None:
    value, target = without_parentheses(cast.this), type_of_name(cast.to)
    # Without its cast, a constant key would be the position of an output.
    if target is None or (isinstance(value, exp.Literal | exp.Boolean) and is_sort_key(cast)):
        return
    if value.is_string and target in _BARE_CONSTANTS and _BARE_CONSTANTS[target].fullmatch(value.name):
        value = exp.Literal.number(value.name)
    elif value.is_string and target == BOOL and value.name in ("t", "f"):
        value = exp.Boolean(this=value.name == "t")
    elif isinstance(value, exp.Array) and _can_cast_items(value, target):
        for item in list(value.expressions):
            _convert(_without_text_type(item), target.element or target)
    elif not _has_type(value, target):
        return
    ANNOTATION.set(cast.replace(value), Annotation(target))


def _without_text_type(node: exp.Expr) -> exp.Expr:
    """Remove the intermediate cast to text from a literal that is converted to another type."""
    return node.replace(node.this) if isinstance(node, exp.Cast) and node.this.is_string and _type(node) in (TEXT, VARBIT) else node


def _can_cast_items(array: exp.Array, target: SqlType) -> bool:
    types = [_type(item) for item in array.expressions]
    is_flat = bool(types) and not any(map(is_query, array.expressions)) and not any(each.is_array or each.is_unknown for each in types)
    return is_flat and target.is_array and target == target.plain and not target.has_domain


def _has_type(value: exp.Expr, target: SqlType) -> bool:
    """Tell whether a value has a type, with its modifiers, in PostgreSQL too."""
    annotation = annotation_of(value)
    if isinstance(value, exp.Literal) and not value.is_string:
        return target in _BARE_CONSTANTS and bool(_BARE_CONSTANTS[target].fullmatch(value.name)) and len(value.name) < 10
    if isinstance(value, exp.Cast):
        return type_of_name(value.to) == target
    is_sure = isinstance(value, exp.Column) or (target in (TEXT, INT, BOOL) and not _is_untyped(value))
    return is_sure and annotation is not None and annotation.declared.with_collation(None) == target and not target.is_row


def _of_operator(kind: type[exp.Expr], operands: Sequence[exp.Expr]) -> None:
    """Cast operands to the types of PostgreSQL's operator for them."""
    if kind in COMPARISONS and len(operands) == 2:
        if _is_of_narrow_type(*operands):
            operands = [operands[0], _without_text_type(operands[1])]
        for row in [each for each in operands if all(isinstance(one, exp.Tuple) for one in operands)]:
            row.replace(exp.Anonymous(this="row", expressions=row.expressions))
    types = list(map(_type, operands))
    for operand, wanted in zip(operands, operator_types(kind, types)):
        if (values := quantified(operand)) is None:
            # Only CHAR and BIT give their literals no type in a stored text.
            known = next((each for each in types if not each.is_unknown), UNKNOWN)
            if _is_untyped(operand) and wanted.is_unknown and kind in (*COMPARISONS, exp.Between) and not known.is_row:
                wanted = known
            if not is_query(operand) or isinstance(operand, exp.Subquery):
                _convert_operand(operand, wanted)
        elif not is_query(values) and wanted == TEXT:
            _convert(values, array_of(TEXT))
            _retype_literal(operands[0])


def _is_of_narrow_type(value: exp.Expr, literal: exp.Expr) -> bool:
    """Tell whether a literal fits the type of the value that it is compared with, whose comparisons the binder makes in a wider type."""
    longest = {INTERNAL_CHAR: 1, NAME: _NAME_BYTES, BIT: math.inf}.get(_type(value), -1)
    return isinstance(literal, exp.Cast) and len(literal.this.name.encode()) <= longest


def _convert_operand(operand: exp.Expr, wanted: SqlType) -> None:
    """Cast an operand to a type.  Operators for all enums, arrays, ranges or rows take their domains as they are."""
    if _is_untyped(operand) or not (wanted.definition.is_generic or wanted.is_row or wanted.subtype):
        _convert(operand, wanted)


def _retype_literal(node: exp.Expr) -> None:
    """Make a TEXT of a literal that the binder has made a VARCHAR, and that has just been cast to TEXT."""
    if isinstance(node.parent, exp.Cast) and isinstance(node, exp.Cast) and node.this.is_string and _type(node.parent) == TEXT:
        node.replace(node.this)


def _common_type(nodes: Sequence[exp.Expr]) -> SqlType:
    """Return the type that PostgreSQL converts some values to; UNKNOWN if that is not known here."""
    return unified_type([_type(node) for node in nodes if not _is_untyped(node)])


def _unify(nodes: Sequence[exp.Expr], result: exp.Expr | None = None) -> None:
    """Cast values to their common type.  result: the node that has it."""
    common = _common_type(nodes)
    if common.is_row or (any(map(_has_domain, nodes)) and all(_has_domain(each) or _is_untyped(each) for each in nodes)):
        return
    for node in list(nodes):
        _convert(_without_text_type(node) if common == VARCHAR and _type(node) == TEXT else node, common)
    if result is not None and common.name in STRINGS:
        ANNOTATION.set(result, Annotation(common))


def _of_outputs(query: exp.Expr) -> None:
    """Give each literal and NULL among the outputs of a query the type of its column.  Other casts of outputs are not shown."""
    if isinstance(query.parent, exp.SetOperation) or isinstance(query.parent and query.parent.parent, exp.SetOperation):
        return
    rows = [row for each in branches_of(query) for row in (each.expressions if isinstance(each, exp.Values) else [each])]
    for column in zip(*[[item.unalias() for item in row.expressions] for row in rows]):
        untyped = list(filter(_is_untyped, column))
        common = TEXT if len(untyped) == len(column) else _common_type(column)
        for item in untyped:
            _convert(item, common)


def _of_case(node: exp.Case) -> None:
    if node.args.get("default") is None and not _type(node).is_row:
        node.set("default", exp.Null())
    results = [node.args.get("default"), *[branch.args["true"] for branch in node.args["ifs"]]]
    _unify([each for each in results if each is not None], node)


def _of_list(node: exp.In) -> None:
    """Cast the operands of IN, whose items PostgreSQL makes an array of."""
    items = list(node.expressions)
    if len(items) == 1:
        _of_operator(exp.EQ, [node.this, *items])
        return
    are_literals = all(isinstance(item, exp.Cast) and item.this.is_string and item.to.is_type("text") for item in items)
    if _type(node.this) == VARCHAR and are_literals:
        _put_array_of_texts(node)
        return
    common = _common_type([node.this, *items])
    if not common.is_row and not common.is_array:
        for item in items:
            _convert(item, common)
        _convert_operand(node.this, operator_types(exp.EQ, [_type(node.this), common])[0])


def _put_array_of_texts(node: exp.In) -> None:
    """Turn a VARCHAR IN some literals into the comparison with an array that PostgreSQL makes of it."""
    items = exp.Paren(this=exp.Array(expressions=[exp.Cast(this=item.this, to=type_node(VARCHAR)) for item in node.expressions]))
    left, array = exp.Cast(this=node.this, to=type_node(TEXT)), exp.Cast(this=items, to=type_node(array_of(TEXT)))
    if node.parent is not None and is_not_in(node):
        node.parent.replace(exp.NEQ(this=left, expression=exp.All(this=array)))
    else:
        node.replace(exp.EQ(this=left, expression=exp.Any(this=array)))


def _of_xml_call(call: XmlCall) -> None:
    for argument in list(call.expressions) if call.name != "xmlelement" else ():
        is_xml = call.name in ("xmlconcat", "xmlserialize") or (call.name, argument.index) in _XML_ARGUMENTS
        _convert(argument, XML if is_xml else TEXT)
    for column in [each for each in call.args.get("columns") or () if each.args.get("default")]:
        _convert(column.args["default"], (type_of_name(column.args["returning"]) or UNKNOWN).base.plain)
    type_ = call.args.get("returning")
    if type_ is not None and type_of_name(type_) != TEXT and not isinstance(call.parent, exp.Cast):
        call.replace(cast := exp.Cast(to=copy_of(type_)))
        cast.set("this", call)


def _of_call(call: exp.Anonymous, names: Names) -> None:
    arguments, number = _arguments(call), routine_id_of(call)
    if any(isinstance(each, exp.Kwarg | exp.Variadic) for each in arguments):
        return
    if number is None:
        _of_built_in_call(call, arguments)
    elif (routine := names.catalog.routine_by_id(number)) is not None:
        _of_arguments(arguments, [each.type for each in routine.inputs])


def _of_built_in_call(call: exp.Anonymous, arguments: Sequence[exp.Expr]) -> None:
    types = tuple(map(_type, arguments))
    if call.name in INPUT_FUNCTIONS or call.name in OUTPUT_FUNCTIONS or call.name in SEND_FUNCTIONS:
        _of_type_function(call, arguments)
    elif call.name in ("coalesce", "greatest", "least"):
        _unify(arguments, call)
    elif call.name == "nullif" and len(arguments) == 2:
        _of_operator(exp.EQ, arguments)
        _retype_literal(arguments[1])
        ANNOTATION.set(call, Annotation(_type(call.expressions[0])))
    elif call.name == "age" and types == (DATE,):
        _convert(arguments[0], TIMESTAMPTZ)
    elif call.name == "mod":
        _of_operator(exp.Mod, arguments)
    elif call.name in ("lag", "lead"):
        _unify(arguments[::2])
    elif (bound_type := _bound_type_of_range(call)) is not None:
        for argument in arguments[:2]:
            _convert(argument, bound_type)
    elif call.name.endswith("length") and types == (CHAR,):
        return
    elif call.name in BY_NAME and not call.name.startswith(("concat", "format")):
        for argument, wanted in zip(arguments, argument_types(call.name, types)):
            _convert_operand(argument, wanted)


def _bound_type_of_range(call: exp.Anonymous) -> SqlType | None:
    """Return the type of the bounds that the constructor of a range takes; None for another call."""
    result = _type(call)
    return result.subtype if call.name == str(result) and not result.definition.is_multirange else None


def _of_type_function(call: exp.Anonymous, arguments: Sequence[exp.Expr]) -> None:
    """Cast the arguments of an input, output or send function.  PostgreSQL has CSTRING where the binder has TEXT."""
    if call.name in INPUT_FUNCTIONS:
        _convert(_without_text_type(arguments[0]), CSTRING)
        for argument, code in zip(arguments[1:], further_arguments(call.name.removesuffix("in"))):
            _convert(argument, type_of_code(code))
        return
    wanted = OUTPUT_FUNCTIONS.get(call.name) or SEND_FUNCTIONS[call.name]
    if _type(arguments[0]).is_numeric or _type(arguments[0]).is_text:
        _convert(arguments[0], wanted)
    if call.name in OUTPUT_FUNCTIONS:
        ANNOTATION.set(call, Annotation(CSTRING))


def _of_arguments(arguments: Sequence[exp.Expr], declared: Sequence[SqlType]) -> None:
    """Cast the arguments of a user's function or operator."""
    for argument, wanted in zip(arguments, declared):
        given = _type(argument)
        if quantified(argument) is None and ((given.is_numeric and wanted.is_numeric) or (given == VARCHAR and wanted == TEXT)):
            _convert(argument, wanted)


def _arguments(call: exp.Anonymous) -> list[exp.Expr]:
    """Return the arguments of a call, without the DISTINCT and ORDER BY of an aggregate."""
    listed = [each.this if isinstance(each, exp.Order) else each for each in call.expressions]
    return [part for each in listed if each is not None for part in (each.expressions if isinstance(each, exp.Distinct) else [each])]


def _keys_among_arguments(call: exp.Anonymous) -> list[tuple[exp.Expr, int]]:
    """Return the sort keys of an aggregate that are arguments too, with their places.  With DISTINCT, both must get the same cast."""
    keys = [key.this for each in call.expressions if isinstance(each, exp.Order) for key in each.expressions]
    arguments = _arguments(call)
    return [(key, arguments.index(key)) for key in keys if key in arguments]
