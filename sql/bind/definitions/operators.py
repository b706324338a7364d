"""Binds the definition of an operator, and finds operators by their signatures."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.routines import named_type
from dsdb.sql.bind.scalars.routines.polymorphism import identity
from dsdb.sql.bind.scalars.routines.references import find_function
from dsdb.sql.bind.scalars.routines.resolution import built_in_operands
from dsdb.sql.catalog.code.aggregates import OperatorReference
from dsdb.sql.catalog.code.operators import OperatorDescriptor, operation_text
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.errors import InvalidFunctionDefinitionError, UndefinedFunctionError
from dsdb.sql.functions.operator_functions import ESTIMATORS
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.aggregates import CreateOperatorStatement
from dsdb.sql.types.sql_type import BOOL, SqlType

_OF_BINARY = {"commutator": "have commutators", "join": "have join selectivity", "merges": "merge join", "hashes": "hash"}
_OF_BOOLEAN = {"negator": "have negators", "restrict": "have restriction selectivity"} | dict(list(_OF_BINARY.items())[1:])
"""The attributes that only some operators can have, with their words in errors."""


def bind_operator(statement: CreateOperatorStatement, schema_id: int, binder: StatementBinder) -> OperatorDescriptor:
    """Return a new operator without its id, its commutator and its negator.  Raises SqlErrors."""
    attributes, names = statement.attributes, binder.names
    if "function" not in attributes:
        raise InvalidFunctionDefinitionError("operator function must be specified")
    if "leftarg" in attributes and "rightarg" not in attributes:
        raise InvalidFunctionDefinitionError(
            "operator right argument type must be specified", detail="Postfix operators are not supported."
        )
    if "rightarg" not in attributes:
        raise InvalidFunctionDefinitionError("operator argument types must be specified")
    operands = tuple([named_type(attributes[side], names) for side in ("leftarg", "rightarg") if side in attributes])
    function = find_function(attributes["function"], operands, names, binder.access)
    operator = OperatorDescriptor(
        operator_id=0,
        database_id=names.database_id,
        schema_id=schema_id,
        name=statement.name[-1],
        operands=operands,
        result=function.result,
        function=function.reference,
        hashes=attributes.get("hashes", False),
        merges=attributes.get("merges", False),
    )
    return with_estimators(operator, attributes)


def with_estimators(operator: OperatorDescriptor, attributes: Mapping[str, Any]) -> OperatorDescriptor:
    """Check that an operator can have some attributes, and give it the estimators among them.  Raises SqlErrors."""
    for kind, is_so, limited in (("binary", len(operator.operands) == 2, _OF_BINARY), ("boolean", operator.result == BOOL, _OF_BOOLEAN)):
        for name in [name for name in limited if attributes.get(name) and not is_so]:
            raise InvalidFunctionDefinitionError(f"only {kind} operators can {limited[name]}")
    given = {option: attributes[option] or ("",) for option in ESTIMATORS if option in attributes}
    for option, parts in given.items():
        if parts[-1] not in ("", *ESTIMATORS[option]) or parts[:-1] not in ((), (PG_CATALOG,)):
            raise UndefinedFunctionError(f"function {'.'.join(parts)} does not exist as an estimator for {option.upper()}")
    return msgspec.structs.replace(operator, **{option: parts[-1] for option, parts in given.items()})


def _is_built_in(parts: Sequence[str], types: Sequence[SqlType]) -> bool:
    if parts[:-1] not in ((), (PG_CATALOG,)) or any(type_.domain is not None for type_ in types):
        return False
    wanted = list(map(identity, types))
    return any(not of_extension and list(map(identity, each)) == wanted for each, of_extension in built_in_operands(parts[-1]))


def operator_reference(parts: Sequence[str], types: Sequence[SqlType], names: Names, *, takes_shell: bool) -> OperatorReference | None:
    """Find the operator that takes exactly some types; None if there is none."""
    if _is_built_in(parts, types):
        return OperatorReference(built_in=parts[-1])
    found = next((each for each in names.operators(parts) if each.takes(types) and (takes_shell or each.function is not None)), None)
    return None if found is None else OperatorReference(operator_id=found.operator_id)


def find_operator(name: ObjectName, names: Names) -> OperatorDescriptor:
    """Find the operator that DROP, ALTER or COMMENT names.  Raises UndefinedFunctionError, and other SqlErrors."""
    types = [named_type(each.type, names) for each in name.arguments or ()]
    found = next((each for each in names.operators(name.parts) if each.takes(types)), None)
    if found is None:
        hint = "Built-in operators cannot be changed or dropped." if _is_built_in(name.parts, types) else None
        raise UndefinedFunctionError(f"operator does not exist: {operation_text(str(name), types)}", hint=hint)
    return found


def is_visible(operator: OperatorDescriptor, names: Names) -> bool:
    """Tell whether its symbol and the types of its operands find an operator without its schema."""
    is_hidden = PG_CATALOG not in names.path and _is_built_in((operator.name,), operator.operands)
    return not is_hidden and operator in names.operators((operator.name,))
