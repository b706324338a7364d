"""SQL text for routines, aggregates and operators, as PostgreSQL's pg_get_function…() functions and pg_dump spell them."""

from collections.abc import Iterator

from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.bind.definitions.operators import is_visible
from dsdb.sql.bind.scalars.routines.references import referenced_routine
from dsdb.sql.catalog.code.aggregates import MODIFICATIONS, FunctionReference, Implementation, OperatorReference
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import DEFAULT_COST, DEFAULT_ROWS, ArgumentMode, RoutineArgument, RoutineDescriptor
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names, parse_search_path
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.errors import WrongObjectTypeError
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import YIELDING_TYPES, SqlType, unambiguous_name

_VOLATILITIES = {"i": "IMMUTABLE", "s": "STABLE", "v": ""}
_PARALLELS = {"s": "PARALLEL SAFE", "r": "PARALLEL RESTRICTED", "u": ""}
_SETTING_NAMES = {"timezone": "TimeZone", "datestyle": "DateStyle", "intervalstyle": "IntervalStyle"}
"""PostgreSQL's spelling of the settings whose names are not in lower case."""
_Attribute = tuple[str, object]
"""A name and its value: True for a name that stands alone, and a false value for one that is left out."""
_AGGREGATE_PARALLELS = {"s": "safe", "r": "restricted", "u": ""}
_MODIFICATIONS = {letter: word.upper() for word, letter in MODIFICATIONS.items() if letter != "r"}


def type_text(type_: SqlType, names: Names) -> str:
    """Return the name of a type."""
    if type_.domain is None and type_.element is not None:
        return f"{type_text(type_.element, names)}[]"
    if id_of_type(type_):
        return ".".join(map(quoted_name, names.type_parts(type_)))
    if type_.name in YIELDING_TYPES and names.type((PUBLIC_SCHEMA, str(type_))) is not None:
        return unambiguous_name(type_)  # a dump is written without a search_path, but loaded with `public`
    return ".".join([*map(quoted_name, names.type_qualifiers(type_)), type_.general_name])


def routine_name(routine: RoutineDescriptor, names: Names) -> str:
    """Return a routine's name with the types of its inputs, as regprocedure shows it."""
    name = quoted_name(routine.name) if routine in names.routines((routine.name,)) else qualified_name(routine, names)
    return f"{name}({','.join([type_text(argument.type, names) for argument in routine.inputs])})"


def qualified_name(routine: RoutineDescriptor, names: Names) -> str:
    """Return a routine's name with its schema."""
    is_temporary = routine.schema_id == names.catalog.temporary_schema_id
    return f"{'pg_temp' if is_temporary else quoted_name(names.schema_of(routine))}.{quoted_name(routine.name)}"


def default_text(argument: RoutineArgument, display: Display) -> str | None:
    """Return the default of an argument; None if it has none."""
    return None if argument.default is None else display.free_expression(argument.default, argument.type)


def arguments_text(routine: RoutineDescriptor, display: Display, *, has_defaults: bool) -> str:
    """Return the list of arguments, without parentheses."""
    texts: list[str] = []
    for argument in [each for each in routine.arguments if each.mode is not ArgumentMode.TABLE]:
        mode = "" if argument.mode is ArgumentMode.IN and not routine.is_procedure else f"{argument.mode.name} "
        default = f" DEFAULT {default_text(argument, display)}" if has_defaults and argument.default is not None else ""
        texts.append(f"{mode}{_declared(argument, display.names)}{default}")
    return ", ".join(texts)


def _declared(argument: RoutineArgument, names: Names) -> str:
    return (f"{quoted_name(argument.name)} " if argument.name else "") + type_text(argument.type, names)


def result_text(routine: RoutineDescriptor, display: Display) -> str | None:
    """Return what follows RETURNS; None for a procedure."""
    names = display.names
    columns = [_declared(each, names) for each in routine.arguments if each.mode is ArgumentMode.TABLE]
    if columns:
        return f"TABLE({', '.join(columns)})"
    return None if routine.is_procedure else "SETOF " * routine.returns_set + type_text(routine.result, names)


def standard_body_text(routine: RoutineDescriptor, display: Display) -> str | None:
    """Return RETURN … or BEGIN ATOMIC … END; None if the body is a string."""
    return display.body(routine) if routine.is_standard_body else None


def create_routine_text(routine: RoutineDescriptor, display: Display, *, is_for_dump: bool = False) -> str:
    """Return CREATE OR REPLACE.  is_for_dump: without OR REPLACE, and without a line feed at the end."""
    if routine.aggregate is not None:
        raise WrongObjectTypeError(f'"{routine.name}" is an aggregate function')
    verb = "CREATE" if is_for_dump else "CREATE OR REPLACE"
    arguments = arguments_text(routine, display, has_defaults=True)
    lines = [f"{verb} {routine.noun.upper()} {qualified_name(routine, display.names)}({arguments})"]
    if not routine.is_procedure:
        lines.append(f" RETURNS {result_text(routine, display)}")
    lines.append(f" LANGUAGE {quoted_name(routine.language)}")
    if options := " ".join(filter(None, _options(routine))):
        lines.append(f" {options}")
    for name, value in shown_settings(routine):
        values = parse_search_path(value) if name == "search_path" else (value,)
        lines.append(f" SET {quoted_name(name)} TO {', '.join(map(quoted_text, values or ('',)))}")
    tag = f"${routine.noun}"
    while tag in routine.body:
        tag += "x"
    lines.append(standard_body_text(routine, display) or f"AS {tag}${routine.body}{tag}$")
    return "\n".join(lines) + ("" if is_for_dump else "\n")


def shown_settings(routine: RoutineDescriptor) -> list[tuple[str, str]]:
    """Return the names and values of the SET clauses."""
    return [(_SETTING_NAMES.get(name, name), value) for name, value in routine.settings]


def _options(routine: RoutineDescriptor) -> Iterator[str]:
    yield from (_VOLATILITIES[routine.volatility], _PARALLELS[routine.parallel])
    yield from ("STRICT" * routine.is_strict, "SECURITY DEFINER" * routine.is_security_definer, "LEAKPROOF" * routine.is_leakproof)
    yield "" if routine.cost == DEFAULT_COST else f"COST {routine.cost:g}"
    yield "" if routine.rows in (0, DEFAULT_ROWS) else f"ROWS {routine.rows:g}"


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
    attributes += [("SORTOP", _operator(aggregate.sort_operator, names)), ("PARALLEL", _AGGREGATE_PARALLELS[routine.parallel])]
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
