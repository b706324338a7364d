"""ALTER TABLE: one action or several, over rows that may make it fail."""

from collections.abc import Callable

from tests.lives.draw import COLUMN_NAMES, TYPES, Draw, UnfitError, kind, listed
from tests.lives.families.tables import check, column_definition, default_for, foreign_key, keyable
from tests.lives.schema import Column, Relation, quoted

CONSTRAINT_NAMES = ("c1", "c2", "c3", "c4", "c5", "No Way")
_CONVERSIONS = {
    "int": ("int", "bigint", "smallint", "numeric(8,2)", "text", "double precision"),
    "numeric": ("numeric(12,2)", "numeric(4,1)", "numeric", "int", "text"),
    "text": ("text", "varchar(3)", "varchar(20)"),
    "timestamp": ("timestamptz", "date"),
    "timestamptz": ("timestamp", "date", "text"),
    "date": ("timestamp", "timestamptz"),
}
"""Types to which a class converts without USING."""
_OF_RANGES = ("WITH &&", "WITH &&", "WITH -|-", "WITH =")
_EXCLUDING = {"int4range": _OF_RANGES, "tstzrange": _OF_RANGES, "inet": ("inet_ops WITH &&", "inet_ops WITH <>")}

Action = Callable[[Draw, Relation], str]
ACTIONS: list[Action] = []


def action(weight: int) -> Callable[[Action], Action]:
    """Define an action, which is a kind of step by itself, and a part of `several_actions`."""

    def register(function: Action) -> Action:
        def alone(draw: Draw) -> str:
            table = draw.relation()
            return f"ALTER TABLE {draw.name(table)} {function(draw, table)}"

        alone.__name__ = function.__name__
        kind(weight)(alone)
        ACTIONS.extend([function] * weight)
        return function

    return register


def _named(draw: Draw) -> str:
    taken = (name for relation in draw.schema.relations for name in (relation.name, *relation.constraints))
    return f"CONSTRAINT {quoted(draw.fresh(CONSTRAINT_NAMES, taken))} " if draw.chance(0.3) else ""


@action(5)
def add_column(draw: Draw, table: Relation) -> str:
    return f"ADD COLUMN {draw.maybe('IF NOT EXISTS ', 0.1)}{column_definition(draw, draw.new_column(table.columns), table.columns)}"


@action(3)
def drop_column(draw: Draw, table: Relation) -> str:
    if len(table.columns) < 4:
        raise UnfitError
    return f"DROP COLUMN {draw.pick(table.columns)}{draw.maybe(' CASCADE')}"


@action(6)
def change_type(draw: Draw, table: Relation) -> str:
    column = draw.pick(each for each in table.columns if not each.is_counter and (not each.is_generated or each.sort in ("int", "text")))
    if column.sort in ("int", "numeric") and draw.chance(0.2):
        return f"ALTER {column} TYPE {draw.one('int', 'bigint', 'numeric(12,2)')} USING {column} * 100"
    if column.sort == "text" and draw.chance(0.3):
        target = draw.pick(("int", *(draw.name(enum) for enum in draw.schema.enums)))
        return f"ALTER {column} TYPE {target} USING {column}::{target}"
    # dsdb refuses a type that is too short for the default, which a too long row could not be told from.
    types = TYPES if draw.chance(0.05) else _CONVERSIONS.get(column.sort, ("text",))
    return f"ALTER {column} TYPE {draw.pick(each for each in types if each != 'varchar(3)' or not column.default)}"


@action(3)
def change_default(draw: Draw, table: Relation) -> str:
    column = draw.pick(table.columns)
    return f"ALTER {column} " + (f"SET DEFAULT {default_for(draw, column)}" if draw.chance(0.7) else "DROP DEFAULT")


@action(3)
def change_not_null(draw: Draw, table: Relation) -> str:
    if draw.chance(0.5):
        return f"ALTER {draw.pick(table.columns)} SET NOT NULL"
    return f"ALTER {draw.pick(each for each in table.columns if each.is_required and (not each.is_key or draw.chance(0.1)))} DROP NOT NULL"


@action(3)
def add_check(draw: Draw, table: Relation) -> str:
    return f"ADD {_named(draw)}CHECK ({check(draw, table.columns)}){draw.maybe(' NOT VALID', 0.2)}"


@action(2)
def add_unique(draw: Draw, table: Relation) -> str:
    return f"ADD {_named(draw)}UNIQUE ({listed(draw.some(keyable(table.columns)))})"


@action(2)
def add_exclusion(draw: Draw, table: Relation) -> str:
    # PostgreSQL needs btree_gist for plain columns beside these, and a life may not have it.
    spans = [column for column in table.columns if column.sort in _EXCLUDING]
    if spans and draw.chance(0.8):
        method, elements = "gist", [f"{column} {draw.pick(_EXCLUDING[column.sort])}" for column in draw.some(spans)]
    elif (numbers := [column for column in table.columns if column.sort == "int"]) and draw.chance(0.6):
        method, elements = draw.one("gist", "spgist"), [f"int8range({(column := draw.pick(numbers))}, {column}::bigint + 2) WITH &&"]
    else:
        method, elements = "btree", [f"{column} WITH =" for column in draw.some(keyable(table.columns))]
    where = f" WHERE ({draw.pick(table.columns)} IS NOT NULL)" if draw.chance(0.2) else ""
    return f"ADD {_named(draw)}EXCLUDE USING {method} ({listed(elements)}){where}{draw.maybe(' INITIALLY DEFERRED', 0.2)}"


@action(2)
def add_primary_key(draw: Draw, table: Relation) -> str:
    if table.key and draw.chance(0.9):
        raise UnfitError
    return f"ADD {_named(draw)}PRIMARY KEY ({listed(draw.some(keyable(table.columns)))})"


@action(4)
def add_foreign_key(draw: Draw, table: Relation) -> str:
    return f"ADD {_named(draw)}{foreign_key(draw, table.columns)}{draw.maybe(' NOT VALID')}"


@action(2)
def drop_constraint(draw: Draw, table: Relation) -> str:
    return f"DROP CONSTRAINT {quoted(draw.pick(table.constraints))}{draw.maybe(' CASCADE')}"


@action(1)
def validate_constraint(draw: Draw, table: Relation) -> str:
    return f"VALIDATE CONSTRAINT {quoted(draw.pick(name for name in table.constraints if not name.endswith(('_pkey', '_key'))))}"


@kind(6)
def several_actions(draw: Draw) -> str:
    """Take actions on different columns and constraints."""
    table = draw.relation()
    columns = draw.random.sample(table.columns, len(table.columns))
    actions: list[str] = []
    for part in (columns[::2], columns[1::2]):
        others = [Column(column.name, "other") for column in columns if column not in part]
        function = draw.pick(ACTIONS)
        actions.append(function(draw, table.with_columns([*part, *others] if function is add_column else part)))
    return f"ALTER TABLE {draw.name(table)} {listed(actions)}"


@kind(2)
def dependent_actions(draw: Draw) -> str:
    """Take actions of which the second needs the first."""
    table = draw.relation()
    column, new = draw.pick(keyable(table.columns)), draw.new_column(table.columns)
    actions = draw.one(
        f"ADD UNIQUE ({column}), ADD FOREIGN KEY ({draw.matching(column, table.columns)}) REFERENCES {draw.name(table)} ({column})",
        f"ADD {new} {new.type} DEFAULT {draw.constant(new)}, ADD CHECK ({check(draw, [new])})",
        f"ADD {new} {new.type} DEFAULT {draw.constant(new)}, ALTER {new} SET NOT NULL",
        f"ALTER {column} DROP DEFAULT, {change_type(draw, table.with_columns([column]))}",
        f"DROP {column}, ADD {column} {new.type}",
    )
    return f"ALTER TABLE {draw.name(table)} {actions}"


@kind(3)
def rename_column(draw: Draw) -> str:
    table = draw.relation()
    name = draw.fresh(COLUMN_NAMES, (column.name for column in table.columns))
    return f"ALTER TABLE {draw.name(table)} RENAME COLUMN {draw.pick(table.columns)} TO {quoted(name)}"


@kind()
def rename_constraint(draw: Draw) -> str:
    table = draw.relation()
    name = draw.fresh(CONSTRAINT_NAMES, table.constraints)
    return f"ALTER TABLE {draw.name(table)} RENAME CONSTRAINT {quoted(draw.pick(table.constraints))} TO {quoted(name)}"
