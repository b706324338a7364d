"""The operators that pg_operator lists, and their names for regoper and regoperator."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dsdb.sql.bind.definitions.operators import is_visible
from dsdb.sql.bind.definitions.showing.aggregate_text import operator_name, operator_signature
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid, type_oid
from dsdb.sql.catalog.options.operator_classes import key_types, ordering_class
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.ddl.objects.functions_table import OPERATOR_ENTRIES
from dsdb.sql.errors import AmbiguousFunctionError, UndefinedFunctionError, UndefinedParameterError
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.sql.pg_catalog.postgres.type_names import read_arguments
from dsdb.sql.types.sql_type import BOOL, DEFINITIONS
from dsdb.sql.types.type_ids import entry_of

_FIRST_OID = 12_400
COMPARISONS = {"=": ("=", "<>"), "<>": ("<>", "="), "<": (">", ">="), "<=": (">=", ">"), ">": ("<", "<="), ">=": ("<=", "<")}
"""For each, the one that takes its operands the other way round, and its negation."""
_COMPARED_PSEUDO_TYPES = ("anyarray", "anyenum", "anymultirange", "anyrange", "record")
_SIGNS = {"neg": "-", "pos": "+"}


class Operator(NamedTuple):
    """left, right, result: oids of types; `left` is 0 for a prefix operator."""

    symbol: str
    left: int
    right: int
    result: int


def _operators() -> Iterator[Operator]:
    # New types come last, so that comparisons keep their oids.
    for type_ in {each.entry.oid: each for _, each in sorted(DEFINITIONS.items())}.values():
        oid = type_.entry.oid
        if type_.has_equality and (type_.entry.category not in "PX" or type_.entry.name in _COMPARED_PSEUDO_TYPES):
            symbols = COMPARISONS if type_.has_order_operators else ("=", "<>")
            yield from (Operator(symbol, oid, oid, entry_of(BOOL).oid) for symbol in symbols)
    for entry in OPERATOR_ENTRIES:
        left = entry.arguments[0] if len(entry.arguments) == 2 else 0
        yield Operator(_SIGNS.get(entry.name, entry.name), left, entry.arguments[-1], entry.result)


OPERATORS = dict(enumerate(_operators(), start=_FIRST_OID))
"""By oid."""


def exclusion_oids(table: TableDescriptor, index: IndexDescriptor) -> tuple[int, ...] | None:
    """Return pg_constraint.conexclop: the operators for the types by which the columns are ordered."""
    classes = map(ordering_class, key_types(table, index))
    wanted = [(symbol, each.type_oid, each.type_oid) for symbol, each in zip(index.exclusion, classes) if each is not None]
    return tuple([next((oid for oid, each in OPERATORS.items() if each[:3] == one), 0) for one in wanted]) or None


def listed_operator(operator: OperatorDescriptor) -> Operator:
    """Return a user's operator with the oids of its types."""
    left, right = [0, *map(type_oid, operator.operands)][-2:]
    return Operator(operator.name, left, right, 0 if operator.result is None else type_oid(operator.result))


def _user_operator(shown: Shown, oid: int) -> OperatorDescriptor | None:
    found = shown.catalog.member(descriptor_id(oid))
    return found if isinstance(found, OperatorDescriptor) and found.database_id == shown.database_id else None


def _named(shown: Shown, parts: Sequence[str]) -> dict[int, Operator]:
    """Return the operators that a name finds, by oid."""
    found = {oid: each for oid, each in OPERATORS.items() if each.symbol == parts[-1] and parts[:-1] in ((), (PG_CATALOG,))}
    return found | {object_oid(each.operator_id): listed_operator(each) for each in shown.names.operators(parts)}


def read_operator(shown: Shown, text: str) -> int:
    """Return the oid of the only operator with a symbol, for regoper.  Raises UndefinedFunctionError, AmbiguousFunctionError."""
    found = list(_named(shown, shown.parts_of(text)))
    if len(found) > 1:
        raise AmbiguousFunctionError(f"more than one operator named {text}")
    if not found:
        raise UndefinedFunctionError(f"operator does not exist: {text}")
    return found[0]


def read_operands(shown: Shown, text: str) -> int:
    """Return the oid of an operator such as `+(integer,integer)` or `-(NONE,integer)`, for regoperator.  Raises SqlErrors."""
    parts, types = read_arguments(shown, text, takes_none=True)
    if len(types) != 2:
        raise UndefinedParameterError("an operator needs two types", hint="Write NONE for the left one of a prefix operator.")
    shown.names.check_usage(parts, shown.access)
    found = next((oid for oid, each in _named(shown, parts).items() if (each.left, each.right) == types), None)
    if found is None:
        raise UndefinedFunctionError(f"operator does not exist: {text}")
    return found


def write_operator(shown: Shown, oid: int) -> str | None:
    """Return the symbol of an operator, with its schema unless no other has it."""
    if (own := _user_operator(shown, oid)) is not None:
        return operator_name(own, shown.names, is_qualified=list(_named(shown, (own.name,))) != [oid])
    found = OPERATORS.get(oid)
    return None if found is None else found.symbol if list(_named(shown, (found.symbol,))) == [oid] else f"{PG_CATALOG}.{found.symbol}"


def write_operands(shown: Shown, oid: int) -> str | None:
    """Return the symbol of an operator with the types of its operands."""
    if (own := _user_operator(shown, oid)) is not None:
        return operator_signature(own, shown.names)
    found = OPERATORS.get(oid)
    return found and f"{found.symbol}({shown.type_text(found.left) if found.left else 'NONE'},{shown.type_text(found.right)})"


def operator_is_visible(shown: Shown, oid: int) -> bool:
    """Answer pg_operator_is_visible()."""
    own = _user_operator(shown, oid)
    return own is None or is_visible(own, shown.names)
