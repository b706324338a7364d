"""The facts that the binder and the planner record about nodes of expressions.

Not here: a fact whose value has a class of a higher module stands beside that class, as `SLOT` does in `literal_parameters`.
"""

from collections.abc import Callable, Sequence
from typing import Any, Protocol, TypeAlias

from sqlglot import exp

from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.parse.trees import Fact, Flag
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum

Compute: TypeAlias = Callable[[Sequence[Any], Sequence[Any]], Any]
"""(arguments, parameters of the statement) → result."""


class Pinnable(Protocol):
    """A literal that is bound as a parameter (implemented by `literal_parameters.Slot`)."""

    @property
    def is_open(self) -> bool:
        """Whether the statement is still being bound."""

    def pin(self) -> None:
        """Note that the plan depends on the value."""


# ---- Any bound scalar ----

TYPE = Fact[SqlType]("type")
DECLARED_TYPE = Fact[SqlType]("declared")
"""The type with its domain or modifier, if it has one."""
IS_NOT_NULL = Flag("is not null")
IS_COLLATED = Flag("is collated")
"""The node is the result of COLLATE."""
IS_CHECKED = Flag("is checked")
"""The node converts to a domain.  Its plan depends on the catalogue, even if the domain has no constraint yet."""
IS_DIRECT = Flag("is direct")
"""The node is part of a direct argument, as `v` in rank(v) WITHIN GROUP (…).  It belongs to the group, not to its rows."""
MEANT_TYPE = Fact[SqlType]("meant type")
"""The type that PostgreSQL has for a value which released versions give as a text (`scalars.meant_types`)."""
NAMED_OID = Fact[int]("named oid")
"""The oid of the type whose name pg_typeof() gives."""

# ---- Constants and parameters ----

DATUM = Fact[Datum]("datum")
"""The value of a constant."""
BY_CLOCK = Fact[Callable[[SqlType], exp.Expr]]("by clock")
"""For a quoted word such as 'today': makes its expression for a type."""
IS_EMPTY_ARRAY = Flag("is empty array")
"""The constant was written as ARRAY[], so it converts to all arrays."""
PARAMETER = Fact[int]("parameter")
"""The number of a parameter, also after its value is substituted.  Numbers up to 0 count back from the last value."""
LITERAL = Fact[Pinnable]("literal")
"""The literal that a parameter stands for."""
OUTER_COLUMN = Fact[str]("column")
"""The engine name of the outer query's column that a planned parameter stands for."""
COMPUTED_VALUE = Fact[exp.Expr]("computed value")
"""The scalar that is computed before the statement runs, and that the parameter stands for."""
OF_ROUTINE = Flag("of routine")
"""The parameter stands for a variable, and not for a client's value."""

# ---- Calls and casts ----

CALL = Fact[str]("call")
"""The key of the overload in `dsdb.sql.functions`."""
ORIGIN = Fact[object]("origin")
"""A value that the copies of a volatile call or planned sub-query share.  `CASE f() WHEN …` copies f(), but calls it once."""
IS_DISTINCT = Flag("distinct")
IS_EXPLICIT_CAST = Flag("explicit")
DOMAIN_TEST = Fact[exp.Expr]("domain test")
"""The test of a call that checks a value or its items (`scalars.domains`)."""
HAS_FREE_ITEMS = Flag("has free items")
"""Each item of the row can stand without the others, as the columns of a set-returning function can."""
IS_JOINED_ROW = Flag("is joined row")
"""The CASE gives the row of a table, or NULL if an outer join found none."""

# ---- Calls of users' functions ----

ROUTINE = Fact[RoutineCall]("routine")
VECTOR_FUNCTION = Fact[VectorFunction]("vector function")
"""The function of plpyarrow, if it is called for many rows at once."""
COMPUTE = Fact[Compute]("compute")
"""Computes a call that need not be awaited."""
IS_FIXED = Flag("is fixed")
"""An index or a generated column stores the result (`BindContext.is_fixed`)."""
IS_IN_POLICY = Flag("is in policy")
"""The call reads the present, also in a statement about the past."""

# ---- Parsed nodes, for the binder ----

VARIABLE = Fact[tuple[int | exp.Expr, str]]("variable")
"""For a name that may be a variable: the number of its parameter or its bound value, and the rule for conflicts with columns."""
FIELD_PLACE = Fact[int]("field place")
"""The place of a field that `*` stands for, because another field may have the same name."""
KNOWN_TYPE = Fact[SqlType]("known type")
"""The user's type that a name means, whatever the search_path is."""
KEEPS_OIDS = Flag("keeps oids")
"""No client gets the rows of the query, so its columns of regclass and the like keep their types."""
SHOWS_HIDDEN = Flag("shows hidden")
"""The query may name the hidden columns of the table (`hidden_name`)."""
EXACT_COLUMNS = Flag("exact columns")
"""The alias must name all columns of its query."""
CHECKS_INSERTED_ONLY = Flag("checks inserted only")
"""For a clause ON CONFLICT: see `Conflict`."""

# ---- Parsed nodes of stored texts ----

HAS_IDS = Flag("has ids")
"""The statement is part of a standard body, and names types by their ids."""
REFERENCE = Fact[ViewReference]("reference")
"""The table that a name meant when the text was stored."""
REFERENCE_PLACE = Fact[int]("reference place")
"""The place of a table's reference among those of the text."""
SELECTION = Fact[tuple[str, int]]("selection")
"""The key of `(row).field` in `Notes.selections`."""
TAKES_ZONE = Fact[bool]("takes zone")
"""The literal is read in the default formats.  True if it takes the session's time zone nevertheless."""
OF_EXTENSION = Fact[str | None]("of extension")
"""The extension that has an operator or a function for the types of its operands."""
QUALIFIERS = Fact[Sequence[str]]("qualifiers")
"""The schema to print before an extension's type or operator, if any."""
TAKES_JSON_PATH = Fact[bool]("takes json path")
"""Whether an operator `@@` is that of JSON."""
IS_JSON_PATH = Flag("is json path")
"""PostgreSQL would call this type TEXT jsonpath."""
IS_DOMAIN_VALUE = Fact[bool]("is domain value")
"""Whether a column is printed as VALUE."""
IS_BUILT_IN = Flag("is built in")
"""On a parsed call that was stored or that the binder has made: no user's function may match it."""
