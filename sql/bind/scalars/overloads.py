"""Chooses the overload of a call, and converts the arguments to its types.

ILIKE and regular expressions follow the collation of their operands, if its locale has its own letter cases or character classes:

    a ILIKE b     ─▶   ILIKE_IN(a, b, 'tr')            the lower case of both, by the rules of the locale
    a ~ b         ─▶   a ~ WITH_LETTERS(b, 'A')        "C" knows only the letters of ASCII, and ICU has other classes than the C library

Invariants:
- The arguments of a bound call have exactly the types of its overload (for numeric, a DECIMAL of any precision).
"""

import difflib
from collections.abc import Sequence
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.literal_parameters import fold_literals
from dsdb.sql.bind.scalars.coerce import (
    adapted_parameters,
    coerce,
    coerce_exactly,
    common_type,
    in_collation,
    is_text_list,
    is_unknown,
    require_equality,
    require_order,
    unify,
    without_fixed_length,
    without_relabelling,
)
from dsdb.sql.bind.scalars.collations import common_collation, current_locale, has_collation
from dsdb.sql.bind.scalars.database_order import database_order, in_database_order
from dsdb.sql.bind.scalars.meant_types import as_meant
from dsdb.sql.bind.scalars.row_values import has_json
from dsdb.sql.bind.scalars.session_formats import call_in_zone, zone_of_to_char
from dsdb.sql.bind.stored.notes import note_since
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.errors import AmbiguousFunctionError, DatatypeMismatchError, FeatureNotSupportedError, SqlError, UndefinedFunctionError
from dsdb.sql.functions import BY_NAME, NOT_CONSTANT, TYPE_CODES, Overload, Volatility, choose
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.formats import is_formatted, session_zone
from dsdb.sql.functions.ranges.signatures import RANGE_CODES, family_of_call, type_in_family
from dsdb.sql.functions.registry import type_of_code
from dsdb.sql.functions.texts.letter_cases import IN_ASCII, IN_LOCALE
from dsdb.sql.functions.texts.regex import takes_pattern
from dsdb.sql.ir.scalars import Call, Scalar, call, call_by_key, constant, constant_of, is_constant, nullable_of, session_number, type_of
from dsdb.sql.text.pattern_letters import ASCII, ICU
from dsdb.sql.types.collation import (
    BUILTIN_LOCALES,
    CODE_POINTS,
    INDETERMINATE,
    ROOT_LOCALE,
    Collation,
    is_of_icu,
    is_turkic,
    named,
    order_of,
    sort_key_of,
)
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.sql_type import BOOL, NUMERIC, TEXT, UNKNOWN, SqlType, TypeName, array_of

with deferrable_imports():
    from dsdb.sql.catalog.absent import why_absent


def choose_overload(name: str, arguments: Sequence[Scalar], position: int | None) -> Overload:
    """Return the overload for bound arguments.

    Raises: UndefinedFunctionError, AmbiguousFunctionError, FeatureNotSupportedError (for functions that only Postgres has).
    """
    types = tuple([argument.type for argument in arguments])
    try:
        overload = choose(name, types)
    except AmbiguousFunctionError as error:
        error.position = position
        raise
    if overload is not None:
        note_since(overload.since)
        return overload
    if name in ("WITH_ITEM", "WITH_SLICE"):
        wanted = types[0] if name == "WITH_SLICE" else types[0].element
        raise DatatypeMismatchError(f"subscripted assignment requires type {wanted} but expression is of type {types[1]}")
    shown = ", ".join(str(type_) for type_ in types)
    if not (name[0].isalpha() or name[0] == "_"):
        operands = f"{types[0]} {name} {types[1]}" if len(types) == 2 else f"{name} {shown}"
        raise UndefinedFunctionError(
            f"operator does not exist: {operands}", hint="cast the operands to types that the operator takes", position=position
        )
    if name in BY_NAME:
        takes = ", ".join(f"{name}({', '.join(overload.arguments)})" for overload in BY_NAME[name][:4])
        raise no_such_function(name, arguments, position, f"there is {takes}")
    if (reason := why_absent(name, "functions", "newer functions", "functions of extensions")) is not None:
        raise FeatureNotSupportedError(f"the function {name} is not supported", detail=reason, position=position)
    if name.removesuffix("_auto") in ("read_parquet", "read_csv", "read_json", "read_arrow", "read_xlsx"):
        example = f"{name.removesuffix('_auto')}('part-*')"
        raise no_such_function(name, arguments, position, f"Use dsdb's driver or shell, and one literal path or pattern: {example}.")
    close = difflib.get_close_matches(name, [known for known in BY_NAME if known[0].isalpha()], n=1)
    raise no_such_function(name, arguments, position, f'did you mean "{close[0]}"?' if close else None)


def no_such_function(name: str, arguments: Sequence[Scalar], position: int | None, hint: str | None = None) -> UndefinedFunctionError:
    """Return the error for a call whose arguments no function of a name takes."""
    types = ", ".join([str(argument.type) for argument in arguments])
    return UndefinedFunctionError(f"function {name}({types}) does not exist", hint=hint, position=position)


_SORTING = frozenset({"min", "max", "greatest", "least", "percentile_disc"})


def fit_arguments(overload: Overload, arguments: Sequence[Scalar]) -> tuple[list[Scalar], SqlType | None]:
    """Convert bound arguments to the overload's types.  Return them, and the type of the `any` arguments or None."""
    fitted = list(arguments)
    if "anyarray" in overload.arguments:
        return _fit_items(overload, fitted)
    if (family := family_of_call(overload.arguments, map(type_of, fitted))) is not None:
        return [coerce(node, type_in_family(code, family)) for code, node in zip(overload.arguments, fitted)], None
    shared = [index for index in range(len(fitted)) if overload.argument(index) == "any"]
    common: SqlType | None = None
    if shared:
        nodes, common = unify([fitted[index] for index in shared], overload.name.upper())
        if overload.name in _SORTING:
            require_order(nodes[0])
        elif overload.name == "nullif":
            require_equality(nodes[0])
        for index, node in zip(shared, nodes):
            fitted[index] = node
    for index, node in enumerate(fitted):
        code = overload.argument(index)
        if code == "each":
            fitted[index] = coerce(node, TEXT) if is_unknown(node) else node
        elif code != "any":
            wanted = type_of_code(code)
            # A function of text gets a CHAR without its trailing blanks, which an assignment cast removes.
            context = CastContext.ASSIGNMENT if node.type.name is TypeName.CHAR else CastContext.IMPLICIT
            is_fitting = node.type.name is wanted.name and not wanted.is_array
            fitted[index] = node if is_fitting else coerce(node, NUMERIC if code == "numeric" else wanted, context)
            fitted[index] = without_relabelling(fitted[index])
    return fitted, common


def _fit_items(overload: Overload, arguments: list[Scalar]) -> tuple[list[Scalar], SqlType]:
    """Convert arrays, and the values that go with them, to the type that their items have in common."""
    codes = [overload.argument(index) for index in range(len(arguments))]
    common = _common_item_type(overload.name.removesuffix("_OF_ARRAYS"), arguments, codes)
    if overload.name == "array_to_string" and _is_joined_as_text(common):
        common = TEXT
    if overload.name == "array_sort" and has_json(common):
        raise FeatureNotSupportedError(f"could not identify a comparison function for type {common}")
    if overload.name in _SORTING_ITEMS:
        require_order(arguments[0])
    wanted = {"any": common, "anyarray": array_of(common)}
    fitted = [coerce_exactly(node, wanted[code] if code in wanted else SqlType(TYPE_CODES[code])) for node, code in zip(arguments, codes)]
    return fitted, common


def _common_item_type(name: str, arguments: Sequence[Scalar], codes: Sequence[str]) -> SqlType:
    """Return the common type of the `any` arguments and of the items of the `anyarray` arguments."""
    types: list[SqlType] = []
    has_literals = False
    for node, code in zip(arguments, codes):
        if code not in ("any", "anyarray"):
            continue
        if is_unknown(node) or is_text_list(node):
            has_literals = True
        else:
            types.append(node.type.element if code == "anyarray" and node.type.element else node.type)
    return without_fixed_length(common_type([*types, UNKNOWN], name)) if has_literals else common_type(types, name)


def _is_joined_as_text(item: SqlType) -> bool:
    """Tell whether array_to_string needs a cast of its items, because their datums alone do not give their texts."""
    return bool(item.labels is not None or item != item.shown or item.is_row or item.ranges or is_formatted(item))


_SORTING_ITEMS = frozenset({f"{symbol}{word}" for symbol in ("<", "<=", ">", ">=") for word in ("ANY", "ALL")})
_ORDERING = _SORTING | _SORTING_ITEMS | {"array_sort", "width_bucket"}
"""The functions that order their arguments."""


class _Values(Sequence[Any]):
    """The values of a call's arguments, or NOT_CONSTANT.  Only reading one pins its literal."""

    def __init__(self, arguments: Sequence[Scalar]) -> None:
        self._arguments = arguments

    def __len__(self) -> int:
        return len(self._arguments)

    def __getitem__(self, index: Any) -> Any:
        node = self._arguments[index]
        return constant_of(node) if is_constant(node) else NOT_CONSTANT


def result_type(overload: Overload, arguments: Sequence[Scalar], common: SqlType | None) -> SqlType:
    """Return the type of a call.  common: the type of the `any` arguments, from `fit_arguments`."""
    types = [argument.type for argument in arguments]
    if overload.result_rule is not None:
        return overload.result_rule(types, _Values(arguments))
    if overload.result in RANGE_CODES:
        family = family_of_call(overload.arguments, types)
        assert family is not None, overload.key
        return type_in_family(overload.result, family)
    if overload.result.endswith("[]"):
        return array_of(SqlType(TYPE_CODES[overload.result.removesuffix("[]")]))
    if overload.result == "anyarray":
        assert common is not None, overload.key
        return common if common.is_array else array_of(common)
    if overload.result == "any":
        assert common is not None, overload.key
        is_kept = common.name is not TypeName.VARCHAR or overload.name in ("greatest", "least")
        return common if is_kept else TEXT
    return SqlType(TYPE_CODES[overload.result])


def make_call(name: str, arguments: Sequence[Scalar], position: int | None) -> Scalar:
    """Make a call node from bound arguments.

    Raises: UndefinedFunctionError, FeatureNotSupportedError, DatatypeMismatchError.
    """
    arguments = _with_fallback_types(name, arguments)
    overload = choose_overload(name, arguments, position)
    is_collated = has_collation(arguments)
    collation = common_collation(arguments) if is_collated else None
    if collation is not None and order_of(collation) is not None:
        _check_collation(name, collation)
    if name in IN_LOCALE and overload.arguments == ("text",) and (cases := _letter_cases(collation)):
        if cases == CODE_POINTS:
            return make_call(IN_ASCII[name], arguments, position)
        return make_call(IN_LOCALE[name], [*arguments, constant(cases, TEXT)], position)
    fitted, common = fit_arguments(overload, arguments)
    if (ilike := _ilike_in_collation(overload, fitted, collation)) is not None:
        return ilike.at(position)
    fitted = _with_character_classes(overload, fitted, collation)
    if is_collated and common is not None:
        fitted = in_collation(collation, fitted)
    if name in _ORDERING and common is not None and named(collation) is None and (order := database_order()) is not None:
        fitted, common, collation = in_database_order(fitted, arguments), with_default_order(common, order), order
    zone = zone_of_to_char() if name == "to_char" else session_zone()
    if zone is not None and (zoned := call_in_zone(overload.key, fitted, zone, lambda name, nodes: make_call(name, nodes, position))):
        return zoned
    return _call_node(overload, fitted, common, collation, position)


def _with_fallback_types(name: str, arguments: Sequence[Scalar]) -> Sequence[Scalar]:
    """If no overload takes some arguments, give them the other types that they may stand for."""
    if any(node.type.is_array or node.type.is_json for node in arguments) and choose(name, tuple(map(type_of, arguments))) is None:
        arguments = adapted_parameters(arguments)
    if any(each.meant_type for each in arguments) and choose(name, tuple(map(type_of, arguments))) is None:
        arguments = list(map(as_meant, arguments))
    return arguments


def _call_node(
    overload: Overload, fitted: list[Scalar], common: SqlType | None, collation: Collation | None, position: int | None
) -> Scalar:
    """Make the node for converted arguments.  An overload that reads the catalogue or a setting gets a further argument."""
    if overload.reads_catalog:
        fitted.append(session_number())
    if overload.setting is not None:
        fitted.append(make_call(overload.setting_reader, [constant(overload.setting, TEXT)], None))
    may_be_null = overload.may_add_null or overload.reads_catalog or any(argument.is_nullable for argument in fitted)
    nullable = not overload.never_null and may_be_null
    result = call(overload, fitted, result_type(overload, fitted, common).with_collation(collation), nullable=nullable, position=position)
    return msgspec.structs.replace(result, origin=object()) if overload.has_effect or overload.volatility is Volatility.VOLATILE else result


def _letter_cases(collation: Collation | None) -> str:
    """Return how a collation changes the case of letters, as `Locale.cases` has it."""
    locale = current_locale()
    if collation is None or collation.is_default:
        return "" if locale is None else locale.cases
    if order_of(collation) is not None:
        return collation.locale
    # Released versions gave "C" the letters of Unicode, and their indexes have these.  They had no database with a locale.
    if collation.name == "pg_unicode_fast":
        return ROOT_LOCALE
    return CODE_POINTS if locale is not None and collation.name in ("C", "POSIX") else ""


def fold_time(node: Scalar) -> Scalar:
    """Fold a date or timestamp computed from constants, such as DATE '1998-12-01' - INTERVAL '90' DAY, so that the planner knows it."""
    arguments = node.operands
    if not isinstance(node, Call) or node.type.name not in (TypeName.DATE, TypeName.TIMESTAMP) or any(map(nullable_of, arguments)):
        return node
    evaluate = node.overload.evaluate
    assert evaluate is not None, node
    if (computed := fold_literals(arguments, node.type, evaluate)) is not None or not all(map(is_constant, arguments)):
        return computed or node
    values = [constant_of(argument) for argument in arguments]
    try:
        return constant(evaluate(*values), node.type)
    except SqlError:
        return node  # the error is raised if a row evaluates the expression


def without_longer_cast(node: Scalar) -> Scalar:
    """Convert a bound value, or array, to the text that clients get, if its cast to TEXT would add to that."""
    return make_call("AS_SHOWN", [node], None) if (node.type.element or node.type).definition.has_longer_cast else node


_SEARCHES = {
    **dict.fromkeys(("~~", "~~ANY", "~~ALL"), "LIKE"),
    **dict.fromkeys(("~~*", "~~*ANY", "~~*ALL"), "ILIKE"),
    **dict.fromkeys(("~", "~*", "~ANY", "~ALL", "~*ANY", "~*ALL", "ALL_MATCHES"), "regular expressions"),
    **dict.fromkeys(("strpos", "position", "replace", "split_part", "starts_with", "^@", "string_to_array"), "substring searches"),
}
"""The functions that look for a part of a text, which cannot do so by a nondeterministic collation."""


def _check_collation(name: str, collation: Collation) -> None:
    search = "regular expressions" if name.startswith("regexp_") else _SEARCHES.get(name)
    if search is None or collation.is_deterministic or (collation == INDETERMINATE and search == "LIKE"):
        return
    sort_key_of(collation.locale)  # the error for an indeterminate one
    raise FeatureNotSupportedError(f"nondeterministic collations are not supported for {search}", hint='Add COLLATE "default".')


def equality_key(node: Scalar) -> Scalar:
    """Return a value that is the same for all spellings of a bound value."""
    return make_call("CANONICAL" if node.type.is_numeric or node.type.is_json else "KEY_BYTES", [node], None)


def canonical_value(node: Scalar) -> Scalar | None:
    """Give a bound value of a type that `has_spellings` the spelling that all equal values get; None if its type has no such spelling."""
    type_ = node.type
    if any(each.has_key_bytes and not each.is_json for each in types_within(type_)):
        return None
    if not (type_.element or type_).is_row:
        return make_call("CANONICAL", [node], None)
    return call_by_key("ROW_CANONICAL(each)", [node], type_, nullable=node.is_nullable)


# ---- Patterns under a collation ----


def _locale_of(collation: Collation | None) -> str:
    """Return the locale that defines the letters of a collation, as `Locale.cases` has it."""
    if collation is None or collation.is_default:
        locale = current_locale()
        return "" if locale is None else locale.cases
    if collation.locale == CODE_POINTS:
        return "" if collation.name in ("C.utf8", *BUILTIN_LOCALES) else CODE_POINTS
    return collation.locale if not collation.name or is_of_icu(collation.name) or is_turkic(collation.locale) else ""


def _ilike_in_collation(overload: Overload, arguments: list[Scalar], collation: Collation | None) -> Scalar | None:
    """Bind a call with fitted arguments if it is ILIKE, or the LIKE of CITEXT, and its collation has letters of its own."""
    name = overload.name
    if not (name.startswith("~~*") or (name == "~~" and overload.arguments[0] == "citext")) or not (locale := _locale_of(collation)):
        return None
    text, pattern, *escape = arguments
    if escape:
        pattern = call_by_key("like_escape(text,text)", [pattern, *escape], TEXT, nullable=any(map(nullable_of, arguments[1:])))
    is_array = pattern.type.is_array
    key = f"ILIKE_IN_{name[-3:]}(text,text[],text)" if is_array else "ILIKE_IN(text,text,text)"
    return call_by_key(key, [text, pattern, constant(locale, TEXT)], BOOL, nullable=is_array or any(map(nullable_of, arguments)))


def _with_character_classes(overload: Overload, arguments: list[Scalar], collation: Collation | None) -> list[Scalar]:
    """Return the fitted arguments of any call, where a regular expression names the letters of its collation."""
    if len(arguments) < 2 or not takes_pattern(overload.name):
        return arguments
    # PostgreSQL's SUBSTRING … SIMILAR is a function in SQL, whose body has the default collation.
    if not (locale := _locale_of(None if overload.name == "SUBSTRING_SIMILAR" else collation)):
        return arguments
    text, pattern, *others = arguments
    type_ = pattern.type
    if not (text.type.is_text and (type_.element or type_).is_text):
        return arguments
    key = "ALL_WITH_LETTERS(text[],text)" if type_.is_array else "WITH_LETTERS(text,text)"
    letters = constant(ASCII if locale == CODE_POINTS else ICU, TEXT)
    return [text, call_by_key(key, [pattern, letters], type_, nullable=pattern.is_nullable), *others]
