"""The facts that the binder records about the nodes of parse trees.

Not here: a fact whose value has a class of a higher module stands beside that class, as `SLOT` does in `literal_parameters`.
"""

from collections.abc import Sequence

from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.trees import Fact, Flag
from dsdb.sqlglot_copy import exp

VARIABLE = Fact[tuple[int | Scalar | exp.Expr, str]]("variable")
"""For a name that may be a variable: the number of its parameter or its value, and the rule for conflicts with columns."""
FIELD_PLACE = Fact[int]("field place")
"""The place of a field that `*` stands for, because another field may have the same name."""
KEEPS_OIDS = Flag("keeps oids")
"""The rows of the query do not go to a client, so its columns of regclass and the like keep their types."""
SHOWS_HIDDEN = Flag("shows hidden")
"""The query may name the hidden columns of the table (`hidden_name`)."""
EXACT_COLUMNS = Flag("exact columns")
"""The alias must name all columns of its query."""
CHECKS_INSERTED_ONLY = Flag("checks inserted only")
"""On an ON CONFLICT clause: see `Conflict`."""

# ---- In stored texts ----

HAS_IDS = Flag("has ids")
"""The statement is part of a standard body, and names types by their ids."""
REFERENCE = Fact[ViewReference]("reference")
"""The table that a name meant when the text was stored."""
NAMED_COLUMNS = Fact[frozenset[str]]("named columns")
"""On a table of pg_catalog in a stored query: the columns that the query names."""
HAS_POSITIONS = Flag("has positions")
"""On such a table instead, if the query renames its columns by position."""
REFERENCE_PLACE = Fact[int]("reference place")
"""The place of a table's reference among those of the text."""
SELECTION = Fact[tuple[str, int]]("selection")
"""The key of `(row).field` in `Notes.selections`, of a function in FROM in `Notes.function_columns`, or the place of a ROW(…)."""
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
CALLS_FUNCTION = Flag("calls function")
"""PostgreSQL would call a function for this cast."""
IS_WRITTEN_OUT = Flag("is written out")
"""The condition stands for another form, such as a comparison of rows."""
IS_DOMAIN_VALUE = Fact[bool]("is domain value")
"""Whether a column is printed as VALUE."""
IS_BUILT_IN = Flag("is built in")
"""On a parsed call that was stored or that the binder has made: no user's function may match it."""
