"""Lets one plan serve the writes of wide rows, whichever of their values are NULL, and whichever types a driver gives the others.

Drivers send NULL without a type, and choose the type of an integer by its size.  So 30 parameters have thousands of combinations of types,
and literals have as many fingerprints.  In a *general plan* such values are parameters without a declared type, which get that of their
column or cast.  Each run converts its own values to these types.

Invariants:
- A value is converted only if its own plan would store the same.  Otherwise, and for any error of a literal, that plan is made.
- A statement gets a general plan only when it repeats with other types, or with another fingerprint.

Not here: finding the values in a text (`dsdb.sql.text.assigned_literals`).
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cached_property, lru_cache, partial
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.bind.statements.converted_parameters import converted_places
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.casts import cast_function
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.statements.plan_cache import CachedPlan, untyped_reader
from dsdb.sql.text.fingerprint import AssignedLiterals
from dsdb.sql.text.scanner import unquoted
from dsdb.sql.types.builtin.integers import NUMBERS
from dsdb.sql.types.builtin.strings import PLAIN_TEXTS
from dsdb.sql.types.sql_type import UNKNOWN, SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.text_format import text_reader
from dsdb.sql.types.times.clock import ClockWordError
from dsdb.storage.datum import Datum

_UNTYPED = Parameter(UNKNOWN, None)
_CACHED_MAX = 1_024

_Conversion: TypeAlias = Callable[[Any], Datum] | None
"""None keeps a value."""


class OpenParameters:
    """The parameters of a statement that need no declared type.  first_types: those of its first run."""

    def __init__(self, statement: ParsedStatement, first_types: Sequence[SqlType]) -> None:
        self._statement, self.first_types = statement, first_types

    @cached_property
    def places(self) -> set[int]:
        """Those whose only use is as the value of a column or of a cast.  One leaves the set once its type has not fitted."""
        return converted_places(self._statement)

    def untyped(self, parameters: Sequence[Parameter]) -> list[Parameter]:
        """Return the parameters of the general plan."""
        places = self.places
        return [_UNTYPED if at in places else each for at, each in enumerate(parameters)]

    def with_types(self, types: Sequence[SqlType], general: CachedPlan, formats: Formats) -> CachedPlan | None:
        """Return a general plan for parameters of some types; None if one does not fit."""
        found = [_conversion(given, wanted, formats) for given, wanted in zip(types, general.parameter_types.types(len(types)))]
        if unfit := [at for at, (fits, _) in enumerate(found) if not fits]:
            self.places.difference_update(unfit)
            return None
        return msgspec.structs.replace(general, converts=partial(_converted, found))


@lru_cache(_CACHED_MAX)
def _conversion(given: SqlType, wanted: SqlType, formats: Formats) -> tuple[bool, _Conversion]:
    """Tell whether a parameter fits the type that it has in a general plan, and return its conversion."""
    if given.is_unknown:
        return True, untyped_reader(wanted, formats)
    if given == wanted or (given in PLAIN_TEXTS and wanted in PLAIN_TEXTS):
        return True, None
    fits = given.is_array == wanted.is_array and (given.element or given).name in NUMBERS and (wanted.element or wanted).name in NUMBERS
    return fits, cast_function(given, wanted) if fits else None


def _converted(conversions: Sequence[tuple[bool, _Conversion]], values: Iterable[Datum]) -> list[Datum]:
    return [value if value is None or convert is None else convert(value) for (_, convert), value in zip(conversions, values)]


def with_literals(literals: AssignedLiterals, general: CachedPlan, formats: Formats) -> CachedPlan | None:
    """Return the plan of a general text with the values of another; None if one does not fit, or has an error."""
    columns, values = general.parameter_types.assigned, list[Datum]()
    if len(columns) != len(literals.values):
        return None
    try:
        for at, (string, cast, number, boolean) in enumerate(literals.values, start=1):
            if string is not None:
                string = string[1:-1].replace("''", "'") if string[0] == "'" else unquoted(string)
            if (text := number or boolean or string) is None:
                values.append(None)
            elif read := _literal_reader(columns[at], "number" if number else "bool" if boolean else cast, formats):
                values.append(read(text))
            else:
                return None
    except SqlError, ClockWordError:
        return None
    return msgspec.structs.replace(general, converts=None, literals=[*values, *general.literals])


@lru_cache(_CACHED_MAX)
def _literal_reader(column: SqlType, written: str | None, formats: Formats) -> Callable[[str], Datum] | None:
    """Return the parser for the literals of a column; None if they need the binder.  written: their type, None for a plain string."""
    type_ = column.base
    if type_ != type_.shown or (type_.element or type_).is_row:
        return None
    is_same = written is None or written.lower() == ("number" if type_.name in NUMBERS else type_.definition.entry.name)
    return text_reader(type_, formats) if is_same else None
