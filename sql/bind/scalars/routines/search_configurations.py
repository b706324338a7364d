"""Binds the argument of a function of full-text search that names a user's configuration or dictionary.

    to_tsvector('fr', body)                ─▶  to_tsvector(<the mapping of fr>, body)
    to_tsvector(language::regconfig, body) ─▶  to_tsvector(CONFIGURATION(language, <all mappings by name>), body)

So neither DuckDB nor other nodes need the catalogue.

Invariants:
- Only these arguments have a mapping as their value.  It is never stored or shown.
"""

from collections.abc import Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.stored.notes import current_notes, note_type
from dsdb.sql.catalog.code.search_configurations import DictionaryDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions import BY_NAME
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.search.conversion import CONFIGURATION_CALL, DICTIONARY_CALL
from dsdb.sql.functions.search.dictionaries import value_of_mapping
from dsdb.sql.ir.rewriting import first_position
from dsdb.sql.ir.scalars import Scalar, constant, constant_of, is_constant
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.text.characters import is_digits
from dsdb.sql.text.names import name_parts, quoted_name
from dsdb.sql.types.search.configurations import REGCONFIG, configuration_named
from dsdb.sql.types.search.dictionaries import REGDICTIONARY
from dsdb.sql.types.sql_type import TEXT
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.catalog.stored.dictionary_values import value_of_dictionary


def configuration_in(names: Names, text: str) -> str:
    """Return the value that functions take for the name of any configuration.  Raises UndefinedObjectError."""
    found = names.configuration_in_text(text)
    return configuration_named(text) if found is None else value_of_mapping(found.mapping)


def refuse_own_configuration(value: Scalar, binder: Binder) -> None:
    """Check that a bound operand of a cast to REGCONFIG is not the name of a user's configuration.  Raises FeatureNotSupportedError."""
    names = binder.context.names
    if names is not None and names.configurations() and is_constant(value) and names.configuration_in_text(str(constant_of(value))):
        message = "a text search configuration that is not built in can only be the first argument of a function"
        raise FeatureNotSupportedError(message, position=first_position(value))


def _bind_configuration(node: exp.Expr, binder: Binder) -> Scalar:
    names = binder.context.names
    if names is None:
        return binder.bind(node)
    is_cast = isinstance(node, exp.Cast) and type_from(node.args["to"], binder.context.find_type) == REGCONFIG
    value = binder.bind(node.this if is_cast else node)
    is_name = is_unknown(value) or (is_cast and value.type.is_text)
    if is_constant(value) and (is_name or value.type.is_integer):
        if (found := names.configuration_in_text(text := str(constant_of(value) or ""))) is not None:
            names.check_usage(() if is_digits(text) else name_parts(text), binder.context.access)
            note_type(first_position(value), REGCONFIG)
            return constant(value_of_mapping(found.mapping), REGCONFIG)
    elif is_name and not binder.context.is_fixed and (own := names.configurations()):
        values = {f"{quoted_name(names.schema_of(each))}.{quoted_name(each.name)}": value_of_mapping(each.mapping) for each in own}
        values |= {quoted_name(each.name): value_of_mapping(each.mapping) for each in own if names.configuration((each.name,)) == each}
        return make_call(CONFIGURATION_CALL, [coerce(value, TEXT), constant(msgspec.json.encode(values).decode(), TEXT)], None)
    return coerce(value, REGCONFIG, CastContext.EXPLICIT) if is_cast else value


def _bind_call(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> Scalar:
    rest = [binder.bind(argument) for argument in arguments[1:]]
    firsts = {each.arguments[0] for each in BY_NAME[node.name] if each.takes(len(arguments))}
    # With three arguments, ts_headline() has either a configuration or options.
    is_named = firsts == {"regconfig"} or ("regconfig" in firsts and not (rest[-1].type.is_text or is_unknown(rest[-1])))
    first = [_bind_configuration(each, binder) if is_named else binder.bind(each) for each in arguments[:1]]
    return make_call(node.name, [*first, *rest], position_of(node))


def _dictionary_value(given: Scalar, binder: Binder) -> Scalar:
    """Replace the name or oid of a user's dictionary by its value."""
    names, is_oid = binder.context.names, given.type == REGDICTIONARY
    if names is None or not (is_oid or is_unknown(given) or given.type.is_text):
        return given
    if is_constant(given) and (found := names.dictionary_in_text(text := str(constant_of(given)))) is not None:
        names.check_usage(() if is_digits(text) else name_parts(text), binder.context.access)
        note_type(first_position(given), REGDICTIONARY)
        return constant(value_of_dictionary(found), TEXT)
    name = coerce(given, TEXT, CastContext.EXPLICIT)
    members = () if is_constant(given) or binder.context.is_fixed else names.catalog.members(names.database_id)
    own = [each for each in members if isinstance(each, DictionaryDescriptor)]
    values = {
        ".".join(map(quoted_name, parts)): value_of_dictionary(each)
        for each in own
        for parts in (names.dictionary_parts(each), (names.schema_of(each), each.name))
    }
    return make_call(DICTIONARY_CALL, [name, constant(msgspec.json.encode(values).decode(), TEXT)], None) if own else name


def _bind_dictionary(node: exp.Expr, binder: Binder) -> Scalar:
    if not isinstance(node, exp.Cast) or not node.this.is_string:
        return _dictionary_value(binder.bind(node), binder)
    is_oid = type_from(node.to, binder.context.find_type) == REGDICTIONARY
    given = binder.bind(node.this if is_oid else node)
    # A stored text names a user's dictionary only by its oid.
    may_be_own = is_digits(node.this.name) if IS_BUILT_IN.is_on(node) else is_oid or current_notes() is None
    return _dictionary_value(given, binder) if may_be_own else given


def _bind_dictionary_call(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> Scalar:
    return make_call(
        node.name, [*[_bind_dictionary(each, binder) for each in arguments[:-1]], *map(binder.bind, arguments[-1:])], position_of(node)
    )


SEARCH_CALLS = {
    **dict.fromkeys(("ts_lexize", "unaccent"), _bind_dictionary_call),
    CONFIGURATION_CALL: lambda _, arguments, binder: _bind_configuration(arguments[0], binder),
    **{name: _bind_call for name, overloads in BY_NAME.items() if any(each.arguments[:1] == ("regconfig",) for each in overloads)},
}
"""Binds the parsed calls of these functions."""
