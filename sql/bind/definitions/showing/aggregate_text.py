"""The statements that create aggregates and operators, and the names of operators."""

from collections.abc import Iterator

from dsdb.sql.bind.definitions.operators import is_visible
from dsdb.sql.bind.definitions.showing.display import Display
from dsdb.sql.bind.definitions.showing.routine_text import arguments_text, qualified_name, type_text
from dsdb.sql.bind.scalars.routines.references import referenced_routine
from dsdb.sql.catalog.code.aggregates import MODIFICATIONS, FunctionReference, Implementation, OperatorReference
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.text.names import quoted_name, quoted_text

_Attribute = tuple[str, object]
"""A name and its value: True for a name that stands alone, and a false value for one that is left out."""
_PARALLELS = {"s": "safe", "r": "restricted", "u": ""}
_MODIFICATIONS = {letter: word.upper() for word, letter in MODIFICATIONS.items() if letter != "r"}


def operator_name(operator: OperatorDescriptor, names: Names, *, is_qualified: bool = False) -> str:
    """Return the symbol of an operator, with its schema if that is asked for or needed."""
    return f"{quoted_name(names.schema_of(operator))}.{operator.name}" if is_qualified or not is_visible(operator, names) else operator.name


def operator_signature(operator: OperatorDescriptor, names: Names) -> str:
    """Return an operator with the types of its operands, as regoperator shows it."""
    types = ["NONE", *[type_text(each, names) for each in operator.operands]][-2:]
    return f"{operator_name(operator, names)}({','.join(types)})"


def create_aggregate_text(routine: RoutineDescriptor, display: Display) -> str:
    """Return CREATE AGGREGATE."""
    aggregate, names = routine.aggregate, display.names
    assert aggregate is not None, routine.name
    attributes = [*_of_implementation(aggregate.plain, "", names), ("COMBINEFUNC", _function(aggregate.combine, names))]
    attributes += [] if aggregate.moving is None else _of_implementation(aggregate.moving, "M", names)
    attributes += [("SORTOP", _operator(aggregate.sort_operator, names)), ("PARALLEL", _PARALLELS[routine.parallel])]
    arguments = arguments_text(routine, display, has_defaults=False) or "*"
    return f"CREATE AGGREGATE {qualified_name(routine, names)}({arguments}) {_listed(attributes)}"


def _of_implementation(own: Implementation, start: str, names: Names) -> Iterator[_Attribute]:
    attributes = {
        "SFUNC": _function(own.transition, names),
        "INVFUNC": _function(own.inverse, names),
        "STYPE": type_text(own.state_type, names),
        "SSPACE": str(own.state_bytes or ""),
        "INITCOND": own.initial is not None and quoted_text(own.initial),
        "FINALFUNC": _function(own.final, names),
        "FINALFUNC_EXTRA": own.has_extra_arguments,
        "FINALFUNC_MODIFY": _MODIFICATIONS.get(own.modification),
    }
    return ((start + name, value) for name, value in attributes.items())


def create_operator_text(operator: OperatorDescriptor, names: Names) -> str:
    """Return CREATE OPERATOR."""
    attributes: list[_Attribute] = [("FUNCTION", _function(operator.function, names))]
    attributes += zip(("LEFTARG", "RIGHTARG")[-len(operator.operands) :], [type_text(each, names) for each in operator.operands])
    attributes += [("COMMUTATOR", _operator(operator.commutator, names)), ("NEGATOR", _operator(operator.negator, names))]
    attributes += [("MERGES", operator.merges), ("HASHES", operator.hashes), ("RESTRICT", operator.restrict), ("JOIN", operator.join)]
    return f"CREATE OPERATOR {operator_name(operator, names, is_qualified=True)} {_listed(attributes)}"


def _listed(attributes: list[_Attribute]) -> str:
    return "(\n" + ",\n".join([f"    {name}" if value is True else f"    {name} = {value}" for name, value in attributes if value]) + "\n)"


def _function(reference: FunctionReference | None, names: Names) -> str | None:
    if reference is None:
        return None
    routine = referenced_routine(reference, names)
    return f"{PG_CATALOG}.{quoted_name(reference.built_in_name)}" if routine is None else qualified_name(routine, names)


def _operator(reference: OperatorReference | None, names: Names) -> str | None:
    if reference is None:
        return None
    found = names.catalog.member(reference.operator_id)
    name = operator_name(found, names, is_qualified=True) if isinstance(found, OperatorDescriptor) else f"{PG_CATALOG}.{reference.built_in}"
    return f"OPERATOR({name})"
