"""Converts between the ways in which a tree names users' functions and operators.

    stored        pg_proc."57".gross(price)          the name is the one at the time, so that columns and items of FROM keep theirs
    named         app.with_tax(price)                for clients

A call or an operator without an id is a built-in one, whatever users create later.
"""

from dsdb.sql.bind.facts import IS_BUILT_IN, OF_EXTENSION
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.texts import OPERATOR_SCHEMA, ROUTINE_SCHEMA
from dsdb.sql.parse.dialect.nodes import UserOperator, name_parts_of
from dsdb.sql.parse.dialect.spellings import operation_of
from dsdb.sql.parse.trees import find_all
from dsdb.sql.text.characters import capped_int
from dsdb.sqlglot_copy import exp


def routine_id_of(call: exp.Expr) -> int | None:
    """Return the id that a parsed call has in place of its schema; None if it has none."""
    parts = dotted_name(call)
    return capped_int(parts[1]) if len(parts) == 3 and parts[0] == ROUTINE_SCHEMA and parts[1].isdecimal() else None


def mark_stored_calls(tree: exp.Expr) -> None:
    """Mark the calls and casts of a stored tree, and its root for assignments, so that no later object of a user changes them."""
    for node in (tree, *find_all(tree, exp.Anonymous, exp.Cast)):
        IS_BUILT_IN.put(node)


def put_routine_id(call: exp.Expr, routine: RoutineDescriptor) -> None:
    """Give a call, which is not the root of its tree, the id of its function."""
    _qualify(call, ROUTINE_SCHEMA, str(routine.routine_id))


def put_operator_id(node: exp.Expr, operator: OperatorDescriptor) -> None:
    """Replace a spelled operator, which is not the root of its tree, by a node with the id of a user's.  It keeps the operands."""
    left, right, quantifier = operation_of(node)
    schema, right = f'{OPERATOR_SCHEMA}."{operator.operator_id}"', right if quantifier is None else quantifier(this=right)
    node.replace(UserOperator(this=left, expression=right, symbol=operator.name, schema=schema))


def put_routine_names(root: exp.Expr, names: Names) -> None:
    """Give the calls below a root the current names of their functions: with a schema, unless `names` finds them without."""
    for call in list(find_all(root, exp.Anonymous)):
        number = routine_id_of(call)
        routine = None if number is None else names.catalog.routine_by_id(number)
        if routine is None:
            if number is None and (extension := EXTENSION_OF_FUNCTION.get(call.name) or OF_EXTENSION.get(call)):
                _qualify(call, *names.extension_qualifiers(extension))
            continue
        schema = names.catalog.schema_by_id(routine.schema_id) if routine.schema_id else None
        is_visible = routine in names.routines((routine.name,))
        whole = _qualify(call, *([] if is_visible else [PUBLIC_SCHEMA if schema is None else schema.name]))
        if routine.name != call.name:
            _keep_name(whole, exp.Identifier(this=call.name, quoted=False))
            call.set("this", routine.name)


def _qualify(call: exp.Expr, *qualifiers: str) -> exp.Expr:
    """Replace the qualifiers of a call.  Return the node that has both."""
    above, names = call.parent, [exp.Identifier(this=each, quoted=False) for each in qualifiers]
    if isinstance(above, exp.Table):
        above.set("catalog", names[0] if len(names) == 2 else None)
        above.set("db", names[-1] if names else None)
        return above
    old = above if isinstance(above, exp.Dot) and call.arg_key == "expression" else call
    if not names:
        return call if old is call else old.replace(call)
    whole: exp.Expr = old.replace(exp.Dot(this=exp.Dot.build(names) if len(names) > 1 else names[0]))
    whole.set("expression", call)
    return whole


def _keep_name(whole: exp.Expr, name: exp.Identifier) -> None:
    """Add an alias to an output, or to an item of FROM, that is named after its function."""
    item = whole.parent if isinstance(whole.parent, exp.Lateral) else whole
    if isinstance(item, exp.Table | exp.Lateral):
        if not item.alias and item.arg_key != "rows_from":
            item.set("alias", exp.TableAlias(this=name, columns=item.args["alias"].columns if item.args.get("alias") else None))
    elif isinstance(whole.parent, exp.Select) and whole.arg_key == "expressions":
        whole.replace(exp.Alias(alias=name)).set("this", whole)


def dotted_name(call: exp.Expr) -> tuple[str, ...]:
    """Return the name of a call, with the schema that the node above it has."""
    above = call.parent
    if isinstance(above, exp.Dot) and call.arg_key == "expression":
        return (*[part.name for part in name_parts_of(above.this)], call.name)
    if isinstance(above, exp.Table):
        return (*filter(None, (above.catalog, above.db)), call.name)
    return (call.name,)
