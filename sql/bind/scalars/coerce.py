"""Converts bound nodes to other types: implicit and explicit casts, and the common type of several nodes.

A parameter, a quoted literal and a NULL have the type UNKNOWN until their context determines it.

Invariants:
- `coerce` returns a node of the target type.  If that is DECIMAL without precision, the node can be a DECIMAL of any precision.
- Constants are converted during binding, exactly.  DuckDB never parses their text.
- Only a cast that fails for a value of the session, such as current_user, stays a cast.  As in PostgreSQL, it fails when a row needs it.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial

from msgspec.structs import replace

from dsdb.sql.bind.literal_parameters import converted
from dsdb.sql.bind.scalars.collations import collation_of_type, common_collation, has_collation, is_explicit
from dsdb.sql.bind.scalars.domains import checked
from dsdb.sql.bind.scalars.meant_types import as_meant, beside_meant, is_meant_for
from dsdb.sql.bind.scalars.row_values import common_row_type, has_json, items_of_row, make_row, with_unknown_fields
from dsdb.sql.bind.scalars.session_formats import cast_in_formats, clock_reading
from dsdb.sql.bind.stored.notes import note_row_type, note_type
from dsdb.sql.catalog.code.named_types import without_domains
from dsdb.sql.errors import CannotCoerceError, DatatypeMismatchError, SqlError, UndefinedFunctionError
from dsdb.sql.functions.casts import CastContext, cast_context, cast_function
from dsdb.sql.functions.decimals import decimal_of, precision_and_scale
from dsdb.sql.functions.formats import current_formats, text_parser
from dsdb.sql.functions.registry import TYPE_CODES
from dsdb.sql.functions.rows.casts import cannot_cast_row
from dsdb.sql.ir.scalars import (
    Cast,
    ColumnRef,
    Constant,
    Parameter,
    Scalar,
    call_by_key,
    cast_of,
    constant,
    constant_of,
    datum_type,
    decimal_type,
    is_constant,
    is_literal,
    session_number,
    type_of,
)
from dsdb.sql.text.characters import is_digits
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.collation import Collation, merged, order_of
from dsdb.sql.types.sql_type import (
    BIT,
    BOOL,
    CLOCK_TYPES,
    INT,
    NUMERIC,
    OBJECT_NAMES,
    RECORD,
    TEXT,
    UNKNOWN,
    VARBIT,
    SqlType,
    TypeName,
    array_of,
    row_of,
)
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.sql.types.text_format import parse_text, text_reader
from dsdb.sql.types.times.clock import ClockWordError

_DATA_EXCEPTION = "22"
"""The class of the SQLSTATEs of wrong values."""


def is_unknown(node: Scalar) -> bool:
    """Return whether a node's type is not determined yet."""
    return node.type.name is TypeName.UNKNOWN


def with_inferred_type(node: Scalar) -> Scalar:
    """Give an untyped parameter the type that has been inferred for it since it was bound.  Other nodes stay as they are."""
    if isinstance(node, Parameter) and node.types is not None and is_unknown(node):
        return node.with_type(node.types.get(node.number))
    return node


def _is_named_parameter(node: Scalar) -> bool:
    return isinstance(node, Parameter) and node.types is not None


def is_text_list(node: Scalar) -> bool:
    """Return whether a node is ARRAY[] or a client's list of texts, which converts to arrays of all types, as a text does to all types."""
    return (_is_named_parameter(node) or (isinstance(node, Constant) and node.is_empty_array)) and node.type == array_of(TEXT)


def is_text_parameter(node: Scalar) -> bool:
    """Return whether a node is a parameter that a client has declared as a network address or a range, and so can stand for its text.

    Released versions lacked these types, so programs keep such values in columns of text.
    """
    return isinstance(node, Parameter) and not node.is_variable and node.type.definition.entry.category in "IR"


def adapted_parameters(operands: Sequence[Scalar]) -> list[Scalar]:
    """Convert a client's lists of numbers to the type of a vector among the operands, and its documents to that of an HSTORE.

    Drivers send NumPy's arrays as such lists, and ours sends a dict as JSONB.
    """
    target = next((node.type.plain for node in operands if vector_type(node.type) or node.type.name is TypeName.HSTORE), None)
    if target is None:
        return list(operands)

    def stands_for_target(type_: SqlType) -> bool:
        return (type_.element or TEXT).is_numeric if vector_type(target) else type_.name is TypeName.JSONB

    are_adapted = [_is_named_parameter(node) and stands_for_target(node.type) for node in operands]
    return [coerce(node, target, CastContext.ASSIGNMENT) if is_adapted else node for node, is_adapted in zip(operands, are_adapted)]


def coerce(node: Scalar, target: SqlType, context: CastContext = CastContext.IMPLICIT) -> Scalar:
    """Convert a node to `target` by a cast that is allowed in this context.

    Raises: DatatypeMismatchError, CannotCoerceError, and the errors of `parse_text` for a literal.
    """
    source = node.type
    if source == target:
        return node
    if target.has_domain:
        return to_domain(node, target, lambda value, base: _coerce(value, base, context))
    return _coerce(node, target, context)


def to_domain(node: Scalar, target: SqlType, convert: Callable[[Scalar, SqlType], Scalar]) -> Scalar:
    """Convert a node to a type that has domains, and check their constraints.  convert: converts it to the base type."""
    target = _keeping_collation(node.type, target)
    if target.item_collation is not None and is_explicit(node):
        target = target.with_collation(node.type.item_collation)
    if node.declared_type == target:
        return node
    base = target.base
    if isinstance(node, Parameter) and node.types is not None and is_unknown(node) and target.domain is not None and base == base.shown:
        node.types.domains[node.number] = target
    try:
        node = convert(node, base)
    except (CannotCoerceError, DatatypeMismatchError) as error:
        if base != target:
            error.message = error.message.replace(f"to {base}", f"to {target}").replace(f"but {base}", f"but {target}")
        raise
    return checked(_cast(node, NUMERIC, False) if base == NUMERIC else node, target)


def _keeping_collation(source: SqlType, target: SqlType) -> SqlType:
    """Return the type of a cast, which keeps the collation of its value unless its target has one."""
    target = target.unkeyed
    if target.item_collation is not None or (target.is_name and source.item_collation is None):
        return target
    return target.with_collation(collation_of_type(source))


def collated(node: Scalar, collation: Collation | None) -> Scalar:
    """Give a node another collation, if it can have one."""
    type_ = node.type
    if isinstance(node, ColumnRef) and order_of(type_.item_collation) is None is order_of(collation):
        return node.with_type(type_.with_collation(collation), nullable=node.is_nullable)  # it stays a column, for the planner
    return _cast(node, type_.with_collation(collation), False)


def relabelled(node: Scalar, type_: SqlType) -> Scalar:
    """Give a node a type that differs from its own only in collations."""
    return _cast(node, type_, False)


def in_collation(collation: Collation | None, nodes: Sequence[Scalar]) -> list[Scalar]:
    """Give operands a collation, except those whose own one compares in the same way."""
    return [node if order_of(node.type.item_collation) == order_of(collation) else collated(node, collation) for node in nodes]


def _coerce(node: Scalar, target: SqlType, context: CastContext) -> Scalar:
    source = node.type
    target = _keeping_collation(source, target)
    if source == target:
        return node
    if is_meant_for(node, target, context):
        # Released versions can bind a cast to the type itself, also in a stored text.
        return _coerce(as_meant(node), target, context)
    if source.name is TypeName.UNKNOWN:
        note_type(node.position, target)
        return _determine_type(node, target)
    if target.is_text and context is not CastContext.EXPLICIT and is_text_parameter(node):
        if source.definition.has_longer_cast:
            node = call_by_key("AS_SHOWN(inet)", [node], TEXT, nullable=True)
        return _cast_in_formats(node, target, False)
    if target == NUMERIC and (source.name is TypeName.DECIMAL or source.is_integer):
        return _as_decimal(node, source)
    if source.is_row and target.is_row and not source.row_type_id and target.fields is not None:
        return _coerce_fields(node, target, context)
    if _is_binary_coercible(source, target):
        return node.with_type(target, nullable=node.is_nullable) if isinstance(node, Constant) or is_literal(node) else node
    _check_cast(node, target, context)
    return _cast_in_formats(node, target, context is CastContext.EXPLICIT)


def _check_cast(node: Scalar, target: SqlType, context: CastContext) -> None:
    """Check that a context allows the cast of a node.  Raises CannotCoerceError, DatatypeMismatchError."""
    source = node.type
    needed = cast_context(source, target) if target.element is None or not is_text_list(node) else CastContext.IMPLICIT
    if (target.element or target).name in OBJECT_NAMES and (source.element or source).is_text and source.is_array == target.is_array:
        # PostgreSQL assigns a text only to REGCLASS.  Clients get all these types as text, so they must be able to store that.
        needed = min(needed or CastContext.ASSIGNMENT, CastContext.ASSIGNMENT)
    if needed is not None and needed <= context:
        return
    if context is CastContext.EXPLICIT:
        raise CannotCoerceError(f"cannot cast type {source} to {target}", position=node.position)
    hint = f"write CAST(... AS {target})" if needed else None
    raise DatatypeMismatchError(f"expression is of type {source}, but {target} is needed", hint=hint, position=node.position)


def _coerce_fields(node: Scalar, target: SqlType, context: CastContext) -> Scalar:
    """Convert a row without a named type.  The items of a written row convert one by one, so that literals get the types of the fields."""
    assert target.fields is not None, target
    items, source = items_of_row(node), node.type

    def can_cast(one: SqlType, other: SqlType) -> bool:
        is_open = one.name is TypeName.UNKNOWN or (one.is_row and other.is_row and items is not None)
        return is_open or (cast_context(one, other) or context + 1) <= context

    given = source if items is None else row_of([""] * len(items), map(type_of, items))
    if (error := cannot_cast_row(given, target, can_cast)) is not None:
        raise _with_position(error, node)
    if items is None:
        return _cast_in_formats(node, target, context is CastContext.EXPLICIT)
    note_row_type(node, target)
    return make_row([_as_field(item, type_.base, context) for item, type_ in zip(items, target.fields.types)], target)


def _as_field(item: Scalar, type_: SqlType, context: CastContext) -> Scalar:
    if context is CastContext.EXPLICIT and is_unknown(item) and type_.is_text:
        item = coerce(item, TEXT)  # a text that is too long is cut
    return coerce_exactly(coerce(item, type_, context), type_)


def cast(node: Scalar, target: SqlType, *, explicit: bool) -> Scalar:
    """Cast a node whose type is known.  The cast must exist.  Constants are converted during binding."""
    if target.has_domain:
        return to_domain(node, target, lambda value, base: _cast_in_formats(value, base, explicit))
    return _cast_in_formats(node, target, explicit)


def _cast_in_formats(node: Scalar, target: SqlType, explicit: bool) -> Scalar:
    source = node.type
    target = _keeping_collation(source, target)
    if source != source.shown and ((target.element or target).is_text or target == source.shown):
        return cast(_object_name(node), target, explicit=explicit)
    if target != target.shown and ((source.element or source).is_text or source == target.shown):
        return _object_id(cast(node, target.shown, explicit=explicit), target)
    if (modifier := (target.element or target).modifier) is not None:
        plain = target.evaluated
        node = node if source == plain else _cast_in_formats(node, plain, explicit)
        if target.effective == plain:
            return node.with_type(target, nullable=node.is_nullable)
        if is_literal(node) or is_constant(node):
            return _cast(node, target, explicit)
        return call_by_key("FITTED(each,int4)", [node, constant(modifier, INT)], target, nullable=node.is_nullable)
    if target.has_second_digits and source.name is not target.name:
        node = cast(node, SqlType(target.name), explicit=explicit)
    try:
        return cast_in_formats(node, target, lambda inner, type_: _cast(inner, type_, explicit)) or _cast(node, target, explicit)
    except ClockWordError:
        return clock_reading(_cast(node, TEXT, explicit), target)


def as_shown(node: Scalar) -> Scalar:
    """Convert an output to the type in which clients get it: an object's name in place of its oid."""
    type_ = node.type
    return node if type_ == type_.shown else _object_name(node)


def _cast(node: Scalar, target: SqlType, explicit: bool) -> Scalar:
    source = node.type
    if source == target:
        return node
    if not explicit and (target.element or target).name is TypeName.INTERNAL_CHAR and (source.element or source).name is TypeName.INT:
        # PostgreSQL refuses this assignment.  Released versions assigned the first digit, and stored defaults may rely on that.
        return _cast(_cast(node, TEXT if source.element is None else array_of(TEXT), explicit), target, explicit)
    if is_literal(node):
        return converted(node, cast_function(source, target, explicit=explicit), target)
    if is_constant(node):
        assert isinstance(node, Constant), node
        if (value := node.value) is None:
            return constant(None, target)
        function = cast_function(source, target, explicit=explicit)
        try:
            value = value if function is None else function(value)
        except SqlError as error:
            if node.is_of_session and error.sqlstate.startswith(_DATA_EXCEPTION):
                return cast_of(node, target, explicit=explicit)
            raise _with_position(error, node) from None
        return replace(constant(value, target), is_of_session=True) if node.is_of_session else constant(value, target)
    if target.has_second_digits:
        code = next(code for code, name in TYPE_CODES.items() if name is target.name)
        arguments = [node, constant(target.scale, INT)]
        return call_by_key(f"ROUND_SECONDS({code},int4)", arguments, target, nullable=node.is_nullable)
    return cast_of(node, target, explicit=explicit)


def require_order(node: Scalar) -> Scalar:
    """Check that a node's type has an ordering operator, and return the node.

    Raises: UndefinedFunctionError for JSON, also in a row.
    """
    if has_json(type_ := node.type):
        raise UndefinedFunctionError(
            f"could not identify an ordering operator for type {type_}", hint=_cast_hint(type_), position=node.position
        )
    return node


def require_equality(node: Scalar) -> Scalar:
    """Check that a node's type has an equality operator, and return the node.  Raises UndefinedFunctionError for JSON."""
    if has_json(type_ := node.type):
        raise UndefinedFunctionError(
            f"could not identify an equality operator for type {type_}", hint=_cast_hint(type_), position=node.position
        )
    return node


def _cast_hint(type_: SqlType) -> str:
    return f"Cast it to {'jsonb' if type_.is_json or type_.is_row else 'text'}."


def with_blanks(node: Scalar) -> Scalar:
    """Convert a CHAR to TEXT but keep its trailing blanks, which a cast would remove: LIKE and concat() include them."""
    type_ = node.type
    if type_.name is not TypeName.CHAR:
        return node
    text = TEXT.with_collation(type_.collation)
    if (isinstance(node, ColumnRef) and not type_.has_spellings) or is_constant(node):
        return node.with_type(text, nullable=node.is_nullable)
    return call_by_key("WITH_BLANKS(bpchar)", [node], text, nullable=node.is_nullable)


_RELABELLED = (TypeName.TEXT, TypeName.VARCHAR, TypeName.NAME, TypeName.INTERNAL_CHAR)
"""Types that are binary-coercible to TEXT."""


def without_relabelling(node: Scalar) -> Scalar:
    """Remove the cast of a VARCHAR to TEXT, where only the value matters.

    So `lower((name)::text)`, as pg_dump writes it, is `lower(name)`.
    """
    while isinstance(node, Cast) and _is_relabelling(node.operands[0].type, node.type):
        [node] = node.operands
    return node


def _is_relabelling(source: SqlType, target: SqlType) -> bool:
    return source.name in _RELABELLED and target.name is TypeName.TEXT and order_of(source.collation) == order_of(target.collation)


def _is_binary_coercible(source: SqlType, target: SqlType) -> bool:
    """Return whether all values of `source` are valid values of `target`, so that no cast is needed."""
    if source.element is not None and target.element is not None:
        return _is_binary_coercible(source.element, target.element)
    if target == RECORD or source.collation != target.collation:
        return source.is_row
    if target.modifier is not None:
        return False
    if target.name in (TypeName.TEXT, TypeName.NAME):
        return source.name is not target.name and source.name in _RELABELLED
    if target.name in CLOCK_TYPES:
        return source.name is target.name and (target.scale is None or (source.scale is not None and source.scale <= target.scale))
    if source.is_bits and target.is_bits:
        return target.length is None
    if source.name is TypeName.VARCHAR and target.name is TypeName.VARCHAR:
        return target.length is None or (source.length is not None and source.length <= target.length)
    return target.name is TypeName.VARCHAR and target.length is None and source.name is TypeName.TEXT


def _object_name(node: Scalar) -> Scalar:
    """Convert a node of one of OBJECT_NAMES to the name of its object; an array or a row to the same with names."""
    type_ = node.type
    if type_.name not in OBJECT_NAMES:
        return call_by_key("OBJECT_NAMES(each)", [node, session_number()], type_.shown, nullable=True)
    return call_by_key("OBJECT_NAME(text,oid)", [constant(str(type_), TEXT), node, session_number()], TEXT, nullable=True)


def _object_id(node: Scalar, target: SqlType) -> Scalar:
    """Undo `_object_name`."""
    if target.name not in OBJECT_NAMES:
        return call_by_key("OBJECT_IDS(each)", [node, session_number()], target, nullable=True)
    name = constant_of(node) if not is_literal(node) and is_constant(node) else ""
    if name is None or (isinstance(name, str) and is_digits(name)):
        return constant(None if name is None else parse_text(name, target), target)
    return call_by_key("OBJECT_ID(text,text)", [constant(str(target), TEXT), node, session_number()], target, nullable=True)


def _determine_type(node: Scalar, target: SqlType) -> Scalar:
    if target != target.shown:
        return _object_id(_determine_type(node, target.shown), target)
    if is_literal(node):
        return converted(node, text_parser(target), datum_type if target == NUMERIC else target)
    if isinstance(node, Parameter):
        # A parameter has no length or precision, even if its column has one.  The cast to the column's type adds it.
        plain = _without_length(target) if target.element is None else array_of(_without_length(target.element))
        assert node.types is not None, node
        node.types.decide(node.number, plain)
        return coerce(node.with_type(plain), target, CastContext.ASSIGNMENT)
    if isinstance(node, Constant) and node.by_clock is not None and target.name in _BY_CLOCK:
        return coerce(node.by_clock(target.plain), target, CastContext.ASSIGNMENT)
    if isinstance(node, Constant):
        value = node.value
        if value is None:
            return constant(None, target)
        assert isinstance(value, str), node
        try:
            datum = text_reader(target, _formats_of(node))(value)
        except ClockWordError:
            return clock_reading(constant(value, TEXT), target)
        except SqlError as error:
            raise _with_position(error, node) from None
        decided = datum_type(datum) if target == NUMERIC else target
        return constant(datum, decided, position=node.position)
    return node.with_type(target, nullable=node.is_nullable)


def _formats_of(literal: Constant) -> Formats:
    takes_zone = literal.takes_zone
    return current_formats() if takes_zone is None else Formats(current_formats().zone_name) if takes_zone else DEFAULT_FORMATS


_BY_CLOCK = (TypeName.DATE, TypeName.TIME, TypeName.TIMETZ, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ)
"""Types for which a word such as `today` is an expression."""


def _without_length(type_: SqlType) -> SqlType:
    return TEXT if type_.is_text and type_.length is not None else type_.plain


def _as_decimal(node: Scalar, source: SqlType) -> Scalar:
    """Convert an integer to a DECIMAL(p,s) that holds all values of its type.  A DECIMAL stays as it is."""
    if source.name is TypeName.DECIMAL:
        return node
    if is_literal(node) or (isinstance(node, Constant) and constant_of(node) is not None):
        return converted(node, cast_function(source, NUMERIC), decimal_type)
    return cast(node, decimal_of(*precision_and_scale(source)), explicit=False)


def _with_position(error: SqlError, node: Scalar) -> SqlError:
    if error.position is None:
        error.position = node.position
    return error


_uses_largest_scale: ContextVar[bool] = ContextVar("is_padding", default=False)


@contextmanager
def largest_common_scale() -> Iterator[None]:
    """Make the common type of DECIMALs with different scales the one with the largest scale, instead of a DECIMAL without precision.

    This is right in sums and averages only, where the digits of each single value do not matter.
    """
    token = _uses_largest_scale.set(True)
    try:
        yield
    finally:
        _uses_largest_scale.reset(token)


def common_type(types: Sequence[SqlType], what: str = "UNION") -> SqlType:
    """Return the type to which all of these types convert, or TEXT if all are UNKNOWN.

    Beside an UNKNOWN, it has no largest length and no precision, so that every literal fits.

    what: the construct's name in the error message.

    Raises: DatatypeMismatchError.
    """
    if (collation := merged([type_.item_collation for type_ in types])) is not None:
        return common_type([type_.with_collation(None) for type_ in types], what).with_collation(collation)
    known = [type_.evaluated for type_ in types if type_.name is not TypeName.UNKNOWN]
    if not known:
        return TEXT
    result = known[0]
    for type_ in known[1:]:
        result = _common_pair(result, type_, what)
    if result.fields is not None and UNKNOWN in result.fields.types:
        result = row_of(result.fields.names, [TEXT if each == UNKNOWN else each for each in result.fields.types])
    return result if len(known) == len(types) else _without_largest_length(result)


def _without_largest_length(type_: SqlType) -> SqlType:
    """Return a type without its precision and length.  CHAR(n) and BIT(n) stay, because their values have exactly that length."""
    return type_ if (type_.element or type_).name in (TypeName.CHAR, TypeName.BIT) else type_.plain


def _common_pair(left: SqlType, right: SqlType, what: str) -> SqlType:
    left, right = left.evaluated, right.evaluated
    if TypeName.UNKNOWN in (left.name, right.name):  # fields of rows
        return _without_largest_length(right if left.name is TypeName.UNKNOWN else left)
    if left == right:
        return left
    if left.element is not None and right.element is not None:
        return array_of(_common_pair(left.element, right.element, what))
    if left.is_row and right.is_row and (row := common_row_type(left, right, partial(_common_pair, what=what))) is not None:
        return row
    if (widened := _common_in_family(left, right)) is not None:
        return widened
    if cast_context(right, left) is CastContext.IMPLICIT:
        return _without_largest_length(left)
    if cast_context(left, right) is CastContext.IMPLICIT:
        return _without_largest_length(right)
    raise DatatypeMismatchError(f"{what} types {left} and {right} cannot be matched")


def _common_in_family(left: SqlType, right: SqlType) -> SqlType | None:
    """Return the type that holds two of one family with lengths or precisions: times, vectors, decimals, texts or bits; else None."""
    if left.name is right.name and (left.name in CLOCK_TYPES or vector_type(left)):
        return SqlType(left.name)
    exact = left.is_numeric and right.is_numeric and not (left.is_float or right.is_float)
    if exact and TypeName.DECIMAL in (left.name, right.name):
        return _common_decimal(left, right)
    if left.is_text and right.is_text:
        return left.plain if left.name is right.name and left.name in (TypeName.VARCHAR, TypeName.CHAR) else TEXT
    if left.is_bits and right.is_bits:
        return BIT if left.name is right.name is TypeName.BIT else VARBIT
    return None


def _common_decimal(left: SqlType, right: SqlType) -> SqlType:
    if NUMERIC in (left, right):
        return NUMERIC
    (p1, s1), (p2, s2) = precision_and_scale(left), precision_and_scale(right)
    if s1 != s2 and not _uses_largest_scale.get():
        return NUMERIC  # each value keeps its digits
    return decimal_of(max(p1 - s1, p2 - s2) + max(s1, s2), max(s1, s2))


def unify(nodes: Sequence[Scalar], what: str) -> tuple[list[Scalar], SqlType]:
    """Coerce nodes to their common type.

    Raises: DatatypeMismatchError, and the errors of `parse_text` for a literal.
    """
    nodes = beside_meant(nodes)
    type_ = common_type([with_unknown_fields(node) for node in nodes], what)
    if type_.name is TypeName.DECIMAL and any(is_unknown(node) and is_constant(node) for node in nodes):
        # The digits of a quoted number count towards the common precision.
        nodes = [coerce(node, NUMERIC) if is_unknown(node) and is_constant(node) else node for node in nodes]
        type_ = common_type([node.type for node in nodes], what)
    type_ = fitting_literals(type_, nodes)
    if has_collation(nodes):
        type_ = type_.with_collation(collation := common_collation(nodes))
        nodes = in_collation(collation, nodes)
    return [coerce_exactly(node, type_) for node in nodes], type_


def without_fixed_length(type_: SqlType) -> SqlType:
    """Return BPCHAR for CHAR(n), VARBIT for BIT(n), the same for their arrays, and other types as they are."""
    if type_.element is not None:
        return type_ if type_.element.length is None else array_of(without_fixed_length(type_.element))
    if type_.length is None or type_.name not in (TypeName.CHAR, TypeName.BIT):
        return type_
    return VARBIT if type_.is_bits else type_.plain.with_collation(type_.collation)


def fitting_literals(type_: SqlType, nodes: Sequence[Scalar]) -> SqlType:
    """Return the common type of some nodes without its fixed length, unless each literal among them has exactly that length."""
    length = (type_.element or type_).length
    if length is None:
        return type_
    values = [constant_of(node) if is_constant(node) else "" for node in nodes if is_unknown(node)]
    do_fit = all(value is None or (isinstance(value, str) and len(value) == length and not type_.is_array) for value in values)
    return type_ if do_fit else without_fixed_length(type_)


def coerce_unchecked(node: Scalar, type_: SqlType) -> Scalar:
    """Convert a node as an assignment does, for a caller that checks the constraints of the type's domains itself."""
    return _coerce(node, type_.base, CastContext.ASSIGNMENT)


def coerce_exactly(node: Scalar, type_: SqlType) -> Scalar:
    """Convert a node to exactly this type, as an assignment does.

    Raises: DatatypeMismatchError, and the errors of `parse_text` for a literal.
    """
    node = coerce(node, type_, CastContext.ASSIGNMENT)
    is_wider = type_ == NUMERIC or (type_.element or type_) == RECORD
    return cast(node, type_, explicit=False) if is_wider and node.type != type_ else node


def as_view_column(node: Scalar, declared: SqlType) -> Scalar:
    """Convert an output of a view's query, whose modifier may be an inferred one, to the type that the view declares for it."""
    return node if node.type == declared.evaluated else coerce_exactly(node, declared.evaluated)


def with_exposed_fields(node: Scalar) -> Scalar:
    """Remove the inferred modifiers from an unnamed row, for a function that may assign its fields.  Other nodes stay as they are."""
    item = node.type.element or node.type
    if item.fields is None or item.row_type_id or (exposed := without_domains(node.exposed_type)) == without_domains(node.type):
        return node
    return coerce(node, exposed, CastContext.ASSIGNMENT)


def coerce_condition(node: Scalar, clause: str) -> Scalar:
    """Check that a node is a BOOL, for WHERE, CHECK, CASE WHEN and similar clauses.

    Raises: DatatypeMismatchError.
    """
    if is_unknown(node) or node.type == BOOL:
        return coerce(node, BOOL)
    raise DatatypeMismatchError(f"argument of {clause} must be type boolean, not type {node.type}", position=node.position)
