"""The registry of functions and operators, and Postgres's rules for choosing an overload.

An overload has a signature and two implementations, SQL for DuckDB and a Python function:

    define("strpos(text, text) -> int4", duckdb="strpos({0}, {1})", evaluate=lambda text, part: text.find(part) + 1)

Signatures use Postgres's short type names.  `numeric` accepts a DECIMAL of any precision.  All `any` arguments must have the same type,
each `each` argument can have any type, and `anyarray` is an array whose items have the type of the `any` arguments.  `...` after the last
argument means that it can be repeated.  `anyrange`, `anymultirange` and `subtype` belong to one range type (`ranges.signatures`).

Invariants:
- A statement can call only functions that are registered here.
- The two implementations of an overload return the same results.  A property test checks this.
- A strict overload (the default) returns NULL if an argument is NULL, and its Python function is never called with None.

Not here: the overloads (the other modules of this folder), CASE, COALESCE, IN and other special syntax (`dsdb.sql.bind.scalars`).
"""

import enum
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, cached_property, lru_cache, partial
from typing import Any

import msgspec

from dsdb.sql.errors import AmbiguousFunctionError
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.functions.infinite_times import INFINITIES, with_infinities
from dsdb.sql.functions.memory_limits import with_working_memory
from dsdb.sql.functions.python_udfs import ColumnFunction, define_udf
from dsdb.sql.functions.ranges.signatures import RANGE_CODES, SUBTYPE, family_of_call, range_code, type_in_family
from dsdb.sql.functions.rows.duckdb_calls import duckdb_rule, strict_maker
from dsdb.sql.functions.short_decimals import ShortRule
from dsdb.sql.types.duckdb_operands import DuckdbRule
from dsdb.sql.types.sql_type import DEFINITIONS, OBJECT_NAMES, SqlType, TypeName, array_of

TYPE_CODES: Mapping[str, TypeName] = {each.entry.name: name for name, each in sorted(DEFINITIONS.items()) if not each.is_generic}
# Integers convert to oids implicitly, and functions of oids must not win over those of integers.
_PREFERRED = frozenset({name for name, each in DEFINITIONS.items() if each.entry.is_preferred and not each.is_integer})
_CATEGORIES = {code: DEFINITIONS[name].entry.category for code, name in TYPE_CODES.items()}
"""Postgres's categories of types."""
_EXTENSIONS = {code: DEFINITIONS[name].extension for code, name in TYPE_CODES.items()}
_STRINGS = "S"
_SIGNATURE = re.compile(r"(\S+?)\((.*)\) -> (\w+(?:\[\])?)(?: since=(\d+))?")


_ANY_TYPES = frozenset({"any", "each", "anyarray", *RANGE_CODES})


class FunctionKind(enum.Enum):
    """The kind of a function: all but scalar ones are allowed only in some clauses."""

    SCALAR = "scalar"
    AGGREGATE = "aggregate"
    WINDOW = "window"
    SET = "set-returning"


class Volatility(enum.Enum):
    """Whether a result depends only on the arguments, also on the statement, or changes with each call."""

    IMMUTABLE = "immutable"
    STABLE = "stable"
    VOLATILE = "volatile"


ResultRule = Callable[[Sequence[SqlType], Sequence[Any]], SqlType]
"""(argument types, values of the arguments or NOT_CONSTANT) → result type."""
Fold = Callable[[Sequence[Sequence[Any]]], Any]
"""The arguments of an aggregate for each row of a group → its value."""
FoldMaker = Callable[[Sequence[SqlType], SqlType], Fold]
"""(argument types, result type) → fold."""
NOT_CONSTANT = object()
"""Placeholder for the value of an argument that is not a constant."""


class Overload(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """A function or operator for one list of argument types.

    duckdb: its SQL, as a format string or a rule (`PrintedCall.printed`); None if DuckDB lacks it.  In a format string, {udf} is
    a call of `evaluate` as a Python UDF.  The template {python} calls `evaluate` for any types, which is slower (`rows.duckdb_calls`).
    evaluate: the Python function.  typed: `evaluate` instead returns the function for (argument types, result type).
    result_rule: determines the precision of a numeric result.
    """

    name: str
    arguments: tuple[str, ...]
    result: str
    variadic: bool = False
    duckdb: str | DuckdbRule | None = None
    evaluate: Callable[..., Any] | None = None
    inline: str | None = None
    """A Python expression for the common case, as a format string.  {call} calls `evaluate`, and {result} is a variable to assign."""
    typed: bool = False
    strict: bool = True
    never_null: bool = False
    can_be_null: bool = False
    """Whether a strict overload has no result for some arguments."""
    volatility: Volatility = Volatility.IMMUTABLE
    kind: FunctionKind = FunctionKind.SCALAR
    result_rule: ResultRule | None = None
    any_shape: DuckdbRule | None = None
    """The SQL for arrays that are not flat, if `duckdb` is not right for them.  By default it calls `evaluate` (`arrays.duckdb_calls`)."""
    fold: FoldMaker | None = None
    """Makes the Python function of an aggregate (`functions.folds`)."""
    elements: Callable[..., Iterable[Any]] | None = None
    """The Python function of a set-returning function (`sets`)."""
    has_effect: bool = False
    """Whether the row executor must await it (`statements.effects`).  Then it has neither `duckdb` nor `evaluate`."""
    reads_catalog: bool = False
    """Whether `evaluate` takes the session's number as a last argument (`catalog_functions`)."""
    setting: str | None = None
    """The setting of the session whose value `evaluate` takes as a last argument, of type TEXT."""
    setting_reader: str = "current_setting"
    """The function that gives this value for the setting's name."""
    on_columns: ColumnFunction | None = None
    """Computes `evaluate` for many rows at once.  Without `plain_function`, it also takes a datum in place of all arrays but one."""
    plain_function: str | None = None
    """DuckDB's function to call if an argument or the result is a DECIMAL without precision; usually `evaluate` as a Python UDF."""
    is_udf: bool = False
    """Whether its format string is only the call of a Python UDF."""
    only_searches: bool = False
    """Whether it searches a long operand for a few words, and does not decode it.  That takes some nanoseconds for each byte."""
    calls_udf: bool = False
    """Whether its format string calls a Python UDF for some values, or for all."""
    may_be_slow: bool = False
    """Whether short arguments can take long, so that the row executor calls it in a thread."""
    short_rule: ShortRule | None = None
    """Prints the call for the short values among these, so that only the others reach `plain_function` (`short_decimals`)."""
    own_extension: str | None = None
    """Its extension, if the types of its arguments do not tell."""
    since: int = 1
    """The first version of the cluster (`formats.CLUSTER`) whose nodes can bind such a call.  `define` raises it to that of its types."""

    @cached_property
    def key(self) -> str:
        """Return the key that identifies the overload in bound trees, such as "strpos(text,text)"."""
        return f"{self.name}({','.join(self.arguments)}{'...' if self.variadic else ''})"

    @property
    def extension(self) -> str | None:
        """The extension that has it, or the type of an argument."""
        return next(filter(None, [_EXTENSIONS.get(code.removesuffix("[]")) for code in self.arguments]), self.own_extension)

    @property
    def may_add_null(self) -> bool:
        """Return whether the result can be NULL though no argument is: for an infinite time or bound, or if the overload is not strict."""
        if self.result == SUBTYPE or self.can_be_null:
            return True
        return not self.strict or (self.result not in INFINITIES and not INFINITIES.keys().isdisjoint(self.arguments))

    def argument(self, index: int) -> str:
        """Return the type code of an argument."""
        return self.arguments[min(index, len(self.arguments) - 1)]

    def takes(self, count: int) -> bool:
        """Return whether the overload accepts this number of arguments."""
        return count >= len(self.arguments) if self.variadic else count == len(self.arguments)


CHOICES_MAX = 4_096
"""Size of the cache of `choose`."""
OVERLOADS: dict[str, Overload] = {}
"""All overloads by key."""
BY_NAME: dict[str, list[Overload]] = {}
"""All overloads by name, in the order in which they were defined."""


@cache
def type_of_code(code: str) -> SqlType:
    """Return the type for a code in a signature, such as int4 or text[]."""
    item = SqlType(TYPE_CODES[code.removesuffix("[]")])
    return array_of(item) if code.endswith("[]") else item


def define(signature: str, **fields: Any) -> None:
    """Register an overload.

    signature: "name(type, …) -> type", which may end in " since=4".
    fields: those of Overload; takes_infinity: `evaluate` knows infinite times (`infinite_times`); udf_on_columns: like
    `on_columns`, but only DuckDB calls it, with arrays for all arguments.
    """
    match = _SIGNATURE.fullmatch(signature)
    assert match is not None, signature
    variadic = match[2].endswith("...")
    arguments, since = _parse_codes(match[2].removesuffix("..."))
    fields["since"] = max(int(match[4] or fields.get("since", 1)), since, _since(match[3]))
    if fields.get("evaluate") is not None and not fields.pop("takes_infinity", False):
        given = fields["evaluate"]
        knowing = partial(with_infinities, match[1], arguments, match[3])
        fields["evaluate"] = (lambda types, result: knowing(given(types, result))) if fields.get("typed") else knowing(given)
    if fields.get("evaluate") is not None and not fields.get("typed"):
        fields["evaluate"] = with_working_memory(match[1], arguments, fields["evaluate"])
    fields["is_udf"] = fields.get("is_udf") or fields.get("duckdb") == "{udf}"
    fields["calls_udf"] = fields.get("calls_udf") or fields["is_udf"]
    if isinstance(fields.get("duckdb"), str) and "{udf}" in fields["duckdb"]:
        fields["calls_udf"] = True
        more = ("int8",) if fields.get("reads_catalog") else ("text",) if fields.get("setting") else ()
        types = [type_of_code(code) for code in (*arguments, *more, match[3])]
        shown = f"{match[1]}({','.join(arguments)})"
        on_columns = fields.pop("udf_on_columns", fields.get("on_columns"))
        name = define_udf(shown, types[:-1], types[-1], fields["evaluate"], strict=fields.get("strict", True), on_columns=on_columns)
        fields["duckdb"] = fields["duckdb"].replace("{udf}", f"{name}({{all}})")
    overload = Overload(name=match[1], arguments=arguments, result=match[3], variadic=variadic, **fields)
    has_udf = overload.kind is FunctionKind.SCALAR and overload.evaluate is not None and overload.plain_function is None
    if has_udf and "numeric" in (*arguments, match[3]):
        overload = msgspec.structs.replace(overload, plain_function=_define_plain_udf(overload))
    if overload.duckdb == "{python}":
        overload = msgspec.structs.replace(overload, duckdb=_python_rule(overload))
    elif "any_shape" not in fields and _reads_lists(overload):
        overload = msgspec.structs.replace(overload, any_shape=_python_rule(overload))
    assert overload.key not in OVERLOADS, f"{overload.key} is defined twice"
    OVERLOADS[overload.key] = overload
    BY_NAME.setdefault(overload.name, []).append(overload)


@cache
def _parse_codes(text: str) -> tuple[tuple[str, ...], int]:
    """Return the type codes in a list, and the first version of the cluster that has all of them."""
    codes = tuple(map(str.strip, text.split(","))) if text.strip() else ()
    return codes, max(map(_since, codes), default=1)


@cache
def _since(code: str) -> int:
    assert code.removesuffix("[]") in TYPE_CODES or code in _ANY_TYPES, code
    return (TypeName.ANYRANGE if code in RANGE_CODES else TYPE_CODES.get(code.removesuffix("[]"), TypeName.UNKNOWN)).since


def _reads_lists(overload: Overload) -> bool:
    """Return whether the SQL of a scalar overload takes arrays apart itself."""
    if overload.evaluate is None or overload.duckdb is None or overload.is_udf:
        return False
    return any(code == "anyarray" or code.endswith("[]") for code in overload.arguments)


def _python_rule(overload: Overload) -> DuckdbRule:
    evaluate = overload.evaluate
    assert evaluate is not None, overload.key
    make = evaluate if overload.typed else lambda *_: evaluate
    return duckdb_rule(overload.key, strict_maker(make) if overload.strict else make)


def _define_plain_udf(overload: Overload) -> str:
    """Add the Python function of an overload as a UDF for DECIMALs without precision.  Return its name."""
    types = [SqlType(TYPE_CODES[code]) for code in overload.arguments]
    result = SqlType(TYPE_CODES[overload.result])
    assert overload.evaluate is not None, overload.key
    evaluate = overload.evaluate(types, result) if overload.typed else overload.evaluate
    return define_udf(f"plain {overload.key}", types, result, evaluate, strict=overload.strict, on_columns=overload.on_columns)


@lru_cache(CHOICES_MAX)
def choose(name: str, types: tuple[SqlType, ...]) -> Overload | None:
    """Choose an overload by Postgres's rules, or return None if none accepts the types.

    The overload with the most exact matches wins, then the one with the most preferred types.  An UNKNOWN argument counts as text if an
    overload accepts text.  If several overloads are left for known types, the first definition wins.

    Raises: AmbiguousFunctionError.
    """
    candidates = _candidates(name, types)
    if len(candidates) <= 1:
        return candidates[0] if candidates else None
    if (exact := _exact_for_pair(name, candidates, types)) is not None:
        return exact
    best = _with_best_scores(candidates, types)
    if all(type_.name is not TypeName.UNKNOWN for type_ in types):
        return best[0]
    for rule in (_by_categories, _by_known_type):
        if len(found := rule(best, types)) == 1:
            return found[0]
    # A newer operator must not make the call of a released program ambiguous.
    released = [overload for overload in candidates if overload.since <= 4]
    if len(released) == 1 and not name[0].isalpha():
        return released[0]
    raise AmbiguousFunctionError(f"{_call_text(name, types)} is not unique", hint="cast the arguments to the types that you mean")


def _candidates(name: str, types: Sequence[SqlType]) -> list[Overload]:
    """Return the overloads that accept some types, in the order of their definitions."""
    candidates = [overload for overload in BY_NAME.get(name, ()) if overload.takes(len(types)) and _accepts(overload, types)]
    if any((type_.element or type_).definition.extension for type_ in types):
        return candidates
    # Every database has the extensions, so they must not make a call ambiguous that PostgreSQL resolves without them.
    return [overload for overload in candidates if overload.extension is None] or candidates


def _only_known_type(types: Sequence[SqlType]) -> SqlType | None:
    """Return the first type that is not UNKNOWN, if all such types have one name."""
    known = [type_ for type_ in types if type_.name is not TypeName.UNKNOWN]
    return known[0] if len({type_.name for type_ in known}) == 1 else None


def _exact_for_pair(name: str, candidates: list[Overload], types: Sequence[SqlType]) -> Overload | None:
    """Return the overload for exactly two operands of one type.  An UNKNOWN operand is assumed to have the type of the other."""
    if len(types) != 2 or (known := _only_known_type(types)) is None:
        return None
    if name[0].isalpha() and candidates[0].extension:
        return None  # delete(pairs, 'k') takes a text
    assumed = [known, known] if any(type_.is_unknown for type_ in types) else types
    return next((overload for overload in candidates if _exact(overload, assumed) == 2), None)


def _with_best_scores(candidates: list[Overload], types: Sequence[SqlType]) -> list[Overload]:
    """Keep the overloads with the most exact matches, and of these those with the most preferred types."""
    for score in (_exact, _preferred):
        best = max(score(overload, types) for overload in candidates)
        candidates = [overload for overload in candidates if score(overload, types) == best]
    return candidates


def _by_categories(candidates: list[Overload], types: Sequence[SqlType]) -> list[Overload]:
    """Keep the overloads that have the best category for each UNKNOWN argument."""
    for index, type_ in enumerate(types):
        if candidates and type_.name is TypeName.UNKNOWN:
            candidates = _of_one_category(candidates, index)
    return candidates


def _by_known_type(candidates: list[Overload], types: Sequence[SqlType]) -> list[Overload]:
    """Keep the overloads that take the only known type everywhere: time + '1 hour' adds an interval, because a time converts to one."""
    known = _only_known_type(types)
    return [] if known is None else [overload for overload in candidates if _accepts(overload, [known] * len(types))]


def _call_text(name: str, types: Sequence[SqlType]) -> str:
    shown = [str(type_) for type_ in types]
    if name[0].isalpha() and name not in ("neg", "pos"):
        return f"function {name}({', '.join(shown)})"
    symbol = {"neg": "-", "pos": "+"}.get(name, name)
    return f"operator {shown[0]} {symbol} {shown[1]}" if len(shown) == 2 else f"operator {symbol} {shown[0]}"


def _of_one_category(candidates: list[Overload], index: int) -> list[Overload]:
    """Keep the overloads whose type for an UNKNOWN argument is in one category: text if possible.  Return [] if it is ambiguous."""
    codes = {overload.argument(index) for overload in candidates}
    categories = {_CATEGORIES.get(code, code) for code in codes - _ANY_TYPES}
    if codes & _ANY_TYPES and _STRINGS not in categories:
        return candidates
    category = _STRINGS if _STRINGS in categories else min(categories)
    if len(categories) > 1 and category != _STRINGS:
        return []
    kept = [overload for overload in candidates if _CATEGORIES.get(overload.argument(index)) == category]
    return [overload for overload in kept if TYPE_CODES[overload.argument(index)] in _PREFERRED] or kept


def _accepts(overload: Overload, types: Sequence[SqlType]) -> bool:
    if not RANGE_CODES.isdisjoint(overload.arguments):
        family = family_of_call(overload.arguments, types)
        return family is not None and all(
            type_.is_unknown or cast_context(type_, type_in_family(code, family)) is CastContext.IMPLICIT
            for code, type_ in zip(overload.arguments, types)
        )
    for index, type_ in enumerate(types):
        code = overload.argument(index)
        if type_.name is TypeName.UNKNOWN or (code in _ANY_TYPES and "anyarray" not in overload.arguments):
            continue
        if code in _ANY_TYPES:
            if (code == "anyarray") is not type_.is_array:
                return False
            continue
        if cast_context(type_, type_of_code(code)) is not CastContext.IMPLICIT:
            return False
    return True


def _exact(overload: Overload, types: Sequence[SqlType]) -> int:
    return sum(_matches(overload.argument(index), type_) for index, type_ in enumerate(types))


def _preferred(overload: Overload, types: Sequence[SqlType]) -> int:
    count = 0
    for index, type_ in enumerate(types):
        code = overload.argument(index)
        count += _matches(code, type_) or (type_.name is not TypeName.UNKNOWN and TYPE_CODES.get(code) in _PREFERRED)
    return count


def _matches(code: str, type_: SqlType) -> bool:
    """Return whether an overload takes the type itself, or the type that stands for it: TEXT for VARCHAR and NAME, BIGINT for oids."""
    if code in RANGE_CODES:
        return code == range_code(type_)
    if code.endswith("[]"):
        return type_.element is not None and _matches(code.removesuffix("[]"), type_.element)
    name = TYPE_CODES.get(code)
    if type_.name in (TypeName.OID, TypeName.XID, *OBJECT_NAMES):
        return name in (TypeName.BIGINT, TypeName.OID, *OBJECT_NAMES)
    return name is (TypeName.TEXT if type_.is_text and type_.name not in (TypeName.CHAR, TypeName.CITEXT) else type_.name)
