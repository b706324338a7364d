"""Chooses among the users' and the built-in functions or operators of one name, by the rules of PostgreSQL's manual, 10.2 and 10.3.

    those that take this number of arguments and these names ▸ the first in the path of those with equal types ▸ an exact match
      ▸ those with implicit casts ▸ most exact types ▸ most preferred types ▸ the categories of literals ▸ literals as the only known type

Not here: the choice among built-in functions alone, which is cached (`dsdb.sql.functions.registry.choose`).
"""

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from itertools import product
from typing import NamedTuple

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.scalars.routines.arguments import ParsedCall, by_position
from dsdb.sql.bind.scalars.routines.polymorphism import actual_types, identity, is_polymorphic, item_type
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION, EXTENSION_OF_OPERATOR
from dsdb.sql.catalog.code.operators import OperatorDescriptor, operation_text
from dsdb.sql.catalog.code.routines import ArgumentMode, RoutineArgument, RoutineDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.errors import AmbiguousFunctionError, UndefinedFunctionError
from dsdb.sql.functions import BY_NAME, TYPE_CODES
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.functions.newer_names import YIELDING_FUNCTIONS
from dsdb.sql.functions.ranges.signatures import MULTIRANGE, RANGE, SUBTYPE
from dsdb.sql.functions.registry import type_of_code
from dsdb.sql.types.sql_type import (
    BIGINT,
    DATE,
    DOUBLE,
    INT,
    INTERVAL,
    NUMERIC,
    REAL,
    RECORD,
    SMALLINT,
    TEXT,
    TIMESTAMP,
    TIMESTAMPTZ,
    UNKNOWN,
    SqlType,
    TypeName,
)
from dsdb.sql.types.type_ids import entry_of

with deferrable_imports():
    from dsdb.sql.bind.scalars.parent_rows import is_child_row

_ANY = UNKNOWN
"""In a signature: a value of any type."""
_OF_CODES = {"each": _ANY, "any": SqlType(TypeName.ANYCOMPATIBLE), "anyarray": SqlType(TypeName.ANYCOMPATIBLEARRAY)}
_OF_CODES |= {RANGE: SqlType(TypeName.ANYRANGE), MULTIRANGE: SqlType(TypeName.ANYMULTIRANGE), SUBTYPE: SqlType(TypeName.ANYELEMENT)}
_SERIES = (
    *[(type_,) * count for type_ in (INT, BIGINT, NUMERIC) for count in (2, 3)],
    *[(type_, type_, INTERVAL) for type_ in (TIMESTAMP, TIMESTAMPTZ)],
    (TIMESTAMPTZ, TIMESTAMPTZ, INTERVAL, TEXT),
)
"""The signatures of generate_series, which users often extend."""
_STRINGS = "S"
"""The category of the text types."""
_NUMBERS = ((SMALLINT, INT, BIGINT), (REAL, DOUBLE))
"""PostgreSQL has arithmetic and comparisons for each pair in one of these."""
_COMPARED = (
    *[(SqlType(name),) for name in (TypeName.ANYARRAY, TypeName.ANYENUM, TypeName.ANYRANGE, TypeName.ANYMULTIRANGE)],
    *((RECORD,), (DATE, TIMESTAMP, TIMESTAMPTZ), *_NUMBERS),
)
_PREFIX_NAMES = {"-": "neg", "+": "pos", "@": "abs", "|/": "sqrt", "||/": "cbrt"}
"""The names of the overloads of some prefix operators."""


class Candidate(NamedTuple):
    """A function that may match a call.

    routine: None for a built-in function.  types, places: for each given argument, its type and its index among `parameters`.
    is_expanded: the last arguments are the items of a VARIADIC one.  rank: the place of its schema in the search path.
    """

    routine: RoutineDescriptor | None
    types: tuple[SqlType, ...]
    places: tuple[int, ...] = ()
    is_expanded: bool = False
    rank: int = 0
    operator: OperatorDescriptor | None = None
    """In place of `routine`, for a user's operator."""


def parameters(routine: RoutineDescriptor) -> tuple[RoutineArgument, ...]:
    """Return the arguments that a call lists.  Those of a procedure include its outputs."""
    return routine.arguments if routine.is_procedure else routine.inputs


def choose_candidate(
    call: ParsedCall, given: Sequence[SqlType], routines: Sequence[RoutineDescriptor], names: Names, *, has_built_in: bool, kind: str
) -> Candidate:
    """Choose the routine for some types.  kind: its word in messages.  Raises UndefinedFunctionError, AmbiguousFunctionError."""
    found = [each._replace(rank=_rank(routine, names)) for routine in routines if (each := _candidate(routine, call)) is not None]
    # Released versions lacked these built-in functions, so a user's function of the name wins.
    if has_built_in and not (call.parts[-1] in YIELDING_FUNCTIONS and any(accepts(each.types, given) for each in found)):
        found += _built_in_functions(call, names)
    fitting = _fitting(_visible(found), given, names)
    best = _best(fitting, given) if len(fitting) > 1 else fitting
    if len(best) == 1 or (has_built_in and all(each.routine is None for each in best or fitting)):
        # The binder of built-in functions makes its own choice, and has its own errors.
        return best[0] if best else Candidate(None, ())
    if fitting:
        hint = f"Could not choose a best candidate {kind}. You might need to add explicit type casts."
        raise AmbiguousFunctionError(f"{kind} {call_text(call, given)} is not unique", hint=hint, position=call.position)
    raise no_such_routine(call, given, kind)


def _built_in_functions(call: ParsedCall, names: Names) -> list[Candidate]:
    """Return the built-in candidates for a call.  Those outside pg_catalog come after the whole search path."""
    is_outside = call.parts[-1] in EXTENSION_OF_FUNCTION or call.parts[-2:-1] not in ((), (PG_CATALOG,))
    rank = len(names.path) if is_outside else _rank_of_catalog(names)
    return [Candidate(None, types, rank=rank) for types in _built_in_signatures(call)]


def _fitting(candidates: Sequence[Candidate], given: Sequence[SqlType], names: Names) -> list[Candidate]:
    """Keep the candidates that accept some types.  If none does, the row of a child table may stand for that of its parent."""

    def as_parents(candidate: Candidate) -> list[SqlType]:
        return [wanted if is_child_row(own, wanted, names) else own for own, wanted in zip(given, candidate.types)]

    fitting = [each for each in candidates if accepts(each.types, given)]
    return fitting or [each for each in candidates if accepts(each.types, as_parents(each))]


def choose_operator(
    parts: Sequence[str], given: Sequence[SqlType], operators: Sequence[OperatorDescriptor], names: Names
) -> OperatorDescriptor | None:
    """Choose the user's operator for some operands; None if it is a built-in one, or none takes them.  Raises AmbiguousFunctionError."""
    found = [Candidate(None, each.operands, rank=_rank(each, names), operator=each) for each in operators if accepts(each.operands, given)]
    if not found:
        return None
    if len(parts) == 1:
        found += _built_in_operators(parts[-1], given, names)
    found = _visible(found)
    best = _exact_operators(found, given)[:1]
    if not best:
        best = _best(found, [type_.base for type_ in given]) if len(found) > 1 else found
    if len(best) == 1 or (best and all(each.operator is None for each in best)):
        return best[0].operator
    hint = "Could not choose a best candidate operator. You might need to add explicit type casts."
    raise AmbiguousFunctionError(f"operator is not unique: {operation_text('.'.join(parts), given)}", hint=hint)


def _built_in_operators(symbol: str, given: Sequence[SqlType], names: Names) -> Iterator[Candidate]:
    """Yield the built-in operators that accept some operands."""
    rank, has_extension = _rank_of_catalog(names), any(map(_is_of_extension, given))
    for types, of_extension in built_in_operands(symbol):
        # Every database has the extensions, so they must not take operands from a user who has not installed them.
        if len(types) == len(given) and (has_extension or not of_extension) and accepts(types, given):
            yield Candidate(None, types, rank=len(names.path) if of_extension else rank)


def _exact_operators(candidates: Sequence[Candidate], given: Sequence[SqlType]) -> list[Candidate]:
    """Return the operators for exactly some types, and then those for their base types."""
    known = [type_ for type_ in given if type_ != UNKNOWN]
    # A literal is first taken for a value of the other operand's type.  Only an exact match tells a domain from its base.
    assumed = [known[0] if type_ == UNKNOWN else type_ for type_ in given] if known else given
    bases = [type_.base for type_ in assumed]
    return [each for types in (assumed, bases) for each in candidates if _key(each.types) == _key(types)]


@lru_cache(256)
def built_in_operands(symbol: str) -> tuple[tuple[tuple[SqlType, ...], bool], ...]:
    """Return the types that the built-in operators of a symbol take, each with whether the operator is an extension's."""
    found: list[tuple[SqlType, ...]] = []
    if symbol in ("=", "<>", "<", "<=", ">", ">="):
        # The types that are left out use the operators of others.
        types = [type_of_code(code) for code in TYPE_CODES if not code.startswith(("varchar", "cidr", "reg"))]
        found += [(each, each) for each in types if each.definition.has_equality and _category(each)[0] not in "APRX"]
        found += [pair for family in _COMPARED for pair in product(family, repeat=2)]
    elif symbol in ("+", "-", "*", "/"):
        found += [pair for family in _NUMBERS for pair in product(family, repeat=2)]
    elif symbol == "||":
        found += [(TEXT, SqlType(TypeName.ANYNONARRAY)), (SqlType(TypeName.ANYNONARRAY), TEXT)]
    overloads = [*BY_NAME.get(symbol.replace("!~", "~"), ()), *BY_NAME.get(_PREFIX_NAMES.get(symbol, ""), ())]
    found += [tuple(map(signature_type, each.arguments)) for each in overloads]
    of_extensions = [tuple(map(signature_type, each.arguments)) for each in overloads if each.own_extension]
    of_extensions += [(TEXT, TEXT)] if symbol in ("%", "<->") else []
    return tuple(
        [
            (each, symbol in EXTENSION_OF_OPERATOR or each in of_extensions or any(map(_is_of_extension, each)))
            for each in dict.fromkeys(found)
        ]
    )


def _is_of_extension(type_: SqlType) -> bool:
    return (type_.element or type_).definition.extension is not None


def signature_type(code: str) -> SqlType:
    """Return the type for a code in the signature of a built-in function.  UNKNOWN stands for any type."""
    return _OF_CODES.get(code) or type_of_code(code)


def no_such_routine(call: ParsedCall, given: Sequence[SqlType], kind: str) -> UndefinedFunctionError:
    """Return the error for a call that nothing matches."""
    hint = f"No {kind} matches the given name and argument types. You might need to add explicit type casts."
    return UndefinedFunctionError(f"{kind} {call_text(call, given)} does not exist", hint=hint, position=call.position)


def call_text(call: ParsedCall, given: Sequence[SqlType]) -> str:
    """Return a call with the types of its arguments, as messages show it."""
    labels = [""] * call.unnamed + [f"{name} => " for name in call.names]
    return f"{'.'.join(call.parts)}({', '.join(f'{label}{type_.general_name}' for label, type_ in zip(labels, given))})"


def _rank(routine: RoutineDescriptor | OperatorDescriptor, names: Names) -> int:
    home = routine.schema_id or routine.database_id
    return next((at for at, name in enumerate(names.path) if names.schema_id(name) == home), 0)


def _rank_of_catalog(names: Names) -> int:
    """Return the place of pg_catalog in the search path.  It comes first unless the path names it."""
    return names.path.index(PG_CATALOG) if PG_CATALOG in names.path else -1


def _candidate(routine: RoutineDescriptor, call: ParsedCall) -> Candidate | None:
    """Match the arguments of a call with those of a routine, whatever their types are."""
    wanted, count = parameters(routine), len(call.arguments)
    expands = bool(wanted) and wanted[-1].mode is ArgumentMode.VARIADIC and not call.is_variadic
    if expands and count >= len(wanted) and not call.names:
        places = tuple([min(at, len(wanted) - 1) for at in range(count)])
        types = [each.type for each in wanted[:-1]] + [item_type(wanted[-1].type)] * (count - len(wanted) + 1)
        return Candidate(routine, tuple(types), places, is_expanded=True)
    by_name = {each.name: at for at, each in enumerate(wanted) if at >= call.unnamed}
    if count > len(wanted) or not by_name.keys() >= set(call.names) or (expands and call.names):
        return None
    places = (*range(call.unnamed), *[by_name[name] for name in call.names])
    if any(each.default is None for at, each in enumerate(wanted) if at not in places):
        return None
    return Candidate(routine, tuple([wanted[at].type for at in places]), places)


def _built_in_signatures(call: ParsedCall) -> Iterator[tuple[SqlType, ...]]:
    """Yield the types that a built-in function takes.  One that the binder builds from others may take any."""
    name, count = call.parts[-1], len(call.arguments)
    if call.names and by_position(call) is None:
        return
    if name == "generate_series":
        yield from (types for types in _SERIES if len(types) == count)
    elif call.names or call.is_variadic or name not in BY_NAME or any(each.variadic for each in BY_NAME[name]):
        yield (_ANY,) * count
    else:
        for overload in BY_NAME[name]:
            if overload.takes(count):
                yield tuple(map(signature_type, overload.arguments))


def _visible(candidates: Sequence[Candidate]) -> list[Candidate]:
    """Of those with equal types, keep the first in the search path, and there those that need no expansion."""
    groups: dict[object, list[Candidate]] = {}
    for each in candidates:
        groups.setdefault(_key(each.types), []).append(each)
    return [each for group in groups.values() for each in _highest(group, lambda each: (-each.rank, not each.is_expanded))]


def _key(types: Sequence[SqlType]) -> object:
    return tuple([(identity(type_), type_.domain) for type_ in types])


def accepts(declared: Sequence[SqlType], given: Sequence[SqlType]) -> bool:
    """Tell whether values of some types convert implicitly to those of a signature."""

    def converts(type_: SqlType, wanted: SqlType) -> bool:
        if UNKNOWN in (type_, wanted) or is_polymorphic(wanted) or identity(type_) == identity(wanted):
            return True
        if type_.name is wanted.name is TypeName.RECORD:
            return not (type_.fields and type_.fields.type_id and wanted.fields and wanted.fields.type_id)
        return cast_context(type_, wanted) is CastContext.IMPLICIT

    return all(map(converts, given, declared)) and actual_types(declared, given) is not None


def _best(candidates: list[Candidate], given: Sequence[SqlType]) -> list[Candidate]:
    """Return the best of several candidates that accept the arguments; none or several if the call is ambiguous."""
    known = [at for at, type_ in enumerate(given) if type_ != UNKNOWN]

    def is_same(each: Candidate, at: int) -> bool:
        return identity(each.types[at]) == identity(given[at])

    def is_preferred(each: Candidate, at: int) -> bool:
        return _category(each.types[at]) == (_category(given[at])[0], True)

    candidates = _highest(candidates, lambda each: sum(is_same(each, at) for at in known))
    candidates = _highest(candidates, lambda each: sum(is_same(each, at) and each.types[at].domain == given[at].domain for at in known))
    candidates = _highest(candidates, lambda each: sum(is_same(each, at) or is_preferred(each, at) for at in known))
    candidates = _highest(candidates, lambda each: _ANY not in each.types)
    candidates = _of_categories(candidates, [at for at, type_ in enumerate(given) if type_ == UNKNOWN]) or candidates
    if len(candidates) > 1 and len(known) < len(given) and len({identity(given[at]) for at in known}) == 1:
        return [each for each in candidates if accepts(each.types, [given[known[0]]] * len(given))]
    return candidates


def _of_categories(candidates: list[Candidate], places: Sequence[int]) -> list[Candidate]:
    """Keep those that take for each literal a text, or the only category that occurs, and its preferred type if one does."""
    kept = candidates
    for at in places:
        found = {_category(each.types[at]) for each in candidates}
        categories = {category for category, _ in found}
        if len(categories) > 1 and _STRINGS not in categories:
            return []
        category = _STRINGS if _STRINGS in categories else min(categories)
        kept = [each for each in kept if _category(each.types[at]) == (category, (category, True) in found)]
    return kept


def _category(type_: SqlType) -> tuple[str, bool]:
    """Return a type's category as pg_type has it, and whether it is the preferred type there."""
    if is_polymorphic(type_) or type_ == _ANY:
        return "P", False
    entry = entry_of(type_)
    return entry.category, entry.is_preferred


def _highest(candidates: Sequence[Candidate], score: Callable[[Candidate], int | tuple[int, bool]]) -> list[Candidate]:
    best = max(map(score, candidates))
    return [each for each in candidates if score(each) == best]
