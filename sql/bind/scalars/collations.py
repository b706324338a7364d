"""Derives the collation of an expression from those of its operands, by PostgreSQL's rules.

    a COLLATE "x" || b     x                explicit: it wins, and two different ones are an error
    a || 'text'            that of a        implicit: a column's wins over the default
    a || b                 indeterminate    if the columns have different ones: an error once the value is compared

The collation is part of a node's type, and casts between texts keep it.  It is explicit up to the output of its query.

Not here: the clause COLLATE (`special_syntax`); the order of the default collation (`database_order`).
"""

from collections.abc import Sequence
from contextvars import ContextVar

from dsdb.sql.errors import SqlError
from dsdb.sql.ir.scalars import Call, Scalar
from dsdb.sql.resources.context_values import ContextValues
from dsdb.sql.types.collation import C_COLLATION, DEFAULT_NAME, INDETERMINATE, Collation, Locale, merged, named
from dsdb.sql.types.sql_type import SqlType

_locale: ContextVar[Locale | None] = ContextVar("locale of the database", default=None)
current_locale = _locale.get


class CollationMismatchError(SqlError):
    """Operands have different explicit collations."""

    sqlstate = "42P21"


def in_locale(locale: Locale | None) -> ContextValues:
    """Bind with the locale of a database."""
    return ContextValues((_locale, locale))


def collation_of_type(type_: SqlType) -> Collation | None:
    """Return the collation of a type's values.  NAME has "C", which differs from the default only in a database with a locale."""
    return type_.item_collation or (C_COLLATION if type_.is_name and current_locale() is not None else None)


def collation_of(node: Scalar) -> Collation | None:
    """Return the collation of a bound node."""
    return collation_of_type(node.type)


def has_collation(nodes: Sequence[Scalar]) -> bool:
    """Tell whether one of some bound nodes has another collation than the default."""
    return any(collation_of(node) is not None for node in nodes)


def common_collation(nodes: Sequence[Scalar]) -> Collation | None:
    """Derive the collation of some bound operands; None for the default.  Raises CollationMismatchError."""
    explicit = list(dict.fromkeys([named(collation_of(node)) for node in nodes if is_explicit(node)]))
    if len(explicit) > 1:
        one, other = (each or DEFAULT_NAME for each in explicit[:2])
        raise CollationMismatchError(f'collation mismatch between explicit collations "{one}" and "{other}"')
    return explicit[0] if explicit else merged(map(collation_of, nodes))


def check_determinate(type_: SqlType) -> None:
    """Raise CollationMismatchError if values that are sorted or grouped come from columns with different collations."""
    if type_.item_collation == INDETERMINATE:
        hint = "You can choose the collation by applying the COLLATE clause to one or both expressions."
        raise CollationMismatchError("collation mismatch between implicit collations", hint=hint)


def is_explicit(node: Scalar) -> bool:
    """Tell whether a clause COLLATE decides the collation of a bound node."""
    if node.is_collated:
        return True
    return node.type.is_collatable and any(map(is_explicit, node.arguments if isinstance(node, Call) else node.operands))
