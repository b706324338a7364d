"""Converts between the three ways in which a tree names users' types, their labels, and relations in constants.

    stored        '8589934592'::pg_enum."57"       '16390'::regclass
    resolved      'calm' as the type itself        '16390'::regclass         for the binder; it looks up no name
    named         'calm'::app.mood                 'app.t'::regclass         for clients

Texts that released versions stored have names.  A name without a schema stands for the type of a column of the table, or else for one in
the table's schema, in `public`, or in any other schema, in this order.

Invariants:
- The meaning of a stored text does not depend on the search_path of its reader.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TypeAlias

from dsdb.sql.catalog.code.collations import of_stored_name, stored_name
from dsdb.sql.catalog.code.named_types import id_of_type, types_within
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.texts import LABEL_SCHEMA, TYPE_SCHEMA
from dsdb.sql.errors import SqlError, UndefinedObjectError
from dsdb.sql.parse.dialect.nodes import collation_node, collation_parts, name_parts_of, without_parentheses
from dsdb.sql.parse.trees import find_all
from dsdb.sql.parse.type_names import is_resolved, type_from, type_node
from dsdb.sql.text.characters import is_digits
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.array_format import items_of_text
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import BIGINT, TEXT, SqlType, TypeName, array_of
from dsdb.sql.types.text_format import format_text
from dsdb.sqlglot_copy import exp
from dsdb.storage.arrays import map_items

FindType: TypeAlias = Callable[[Sequence[str]], SqlType | None]
"""Returns a user's type by its dotted name."""


def resolve_types(tree: exp.Expr, find_type: FindType) -> None:
    """Put users' types in place of their names or ids, and labels in place of their numbers.

    Raises UndefinedObjectError for an id or a number that the catalogue lacks.
    """
    for node in [node for node in _named_types(tree) if not is_resolved(node)]:
        parts = [part.name for part in name_parts_of(node.args["kind"])]
        found = find_type(parts)
        if found is None:
            continue  # a type of PostgreSQL that sqlglot does not know
        if found.labels is not None and parts[0] == LABEL_SCHEMA and len(parts) == 2 and (literal := _literal_of(node)) is not None:
            try:
                _convert(literal, node, {str(number): label for number, label in found.labels.values}.__getitem__, TEXT)
            except KeyError:
                raise UndefinedObjectError(f"a stored expression uses a label that type {found} does not have yet") from None
        node.replace(type_node(found))


def stored_types(table: TableDescriptor | None, names: Names | None) -> FindType:
    """Return the function that finds the types in a table's stored texts.  Without `names` it knows only those of the columns."""

    def candidates() -> Iterator[EnumLabels]:
        columns, schema_id = ((), 0) if table is None else (table.columns, table.schema_id)
        yield from (labels for column in columns if (labels := (column.type.element or column.type).labels) is not None)
        yield from sorted(_all_types(names), key=lambda labels: (labels.schema_id != schema_id, labels.schema_id))

    def find(parts: Sequence[str]) -> SqlType | None:
        *schemas, name = parts
        if schemas in ([TYPE_SCHEMA], [LABEL_SCHEMA]):
            return _type_by_id(int(name), table, names)
        if schemas and names is not None:
            return names.type(parts[-2:])
        found = next((labels for labels in candidates() if labels.name == name), None)
        return None if found is None else SqlType(TypeName.ENUM, labels=found)

    return find


def _type_by_id(number: int, table: TableDescriptor | None, names: Names | None) -> SqlType:
    own = (each for column in (() if table is None else table.columns) for each in types_within(column.type))
    found = next((each for each in own if id_of_type(each) == number and (each.domain is not None or each.element is None)), None)
    found = found or (None if names is None else names.type_by_id(number))
    if found is None:
        raise UndefinedObjectError(f"type {number}, which a stored expression uses, does not exist")
    return found


def used_types(tree: exp.Expr) -> list[EnumLabels]:
    """Return the enum types in a resolved tree."""
    return [type_.labels for _, type_ in _resolved_types(tree) if type_.labels is not None and type_.domain is None]


def put_ids(tree: exp.Expr) -> None:
    """Put ids in place of the users' types of a resolved tree, and numbers in place of their labels."""
    for node, type_ in _resolved_types(tree):
        schema = TYPE_SCHEMA
        if type_.labels is not None and (literal := _literal_of(node)) is not None:
            _convert(literal, node, type_.labels.number, BIGINT)
            schema = LABEL_SCHEMA
        node.replace(_type_name(schema, str(id_of_type(type_))))


def put_type_names(tree: exp.Expr, names: Names) -> None:
    """Put names in place of the users' types of a resolved tree: with a schema, unless `names` finds the type without."""
    for node, type_ in _resolved_types(tree):
        node.replace(_type_name(*names.type_parts(type_)))


def put_collation_ids(tree: exp.Expr, names: Names) -> None:
    """Put stored names in place of the names of collations.  Raises UndefinedObjectError."""
    for node in find_all(tree, exp.Collate):
        found = names.collation(parts := collation_parts(node.expression))
        node.set("expression", collation_node(parts[-1:] if found is None else stored_name(found)))


def put_collation_names(tree: exp.Expr, names: Names) -> None:
    """Undo `put_collation_ids`: with a schema, unless `names` finds the collation without."""
    for node in find_all(tree, exp.Collate):
        if (found := of_stored_name(collation_parts(node.expression))) is not None:
            node.set("expression", collation_node(names.collation_parts(found)))


def put_constant_names(tree: exp.Expr, names: Names) -> None:
    """Put names in place of the oids in constants of type regclass, regtype, regnamespace and regconfig."""
    for cast in find_all(tree, exp.Cast):
        if cast.this.is_string and is_digits(cast.this.name):
            parts = _parts_of_oid(descriptor_id(int(cast.this.name)), type_of_name(cast.to), names)
            if parts:
                cast.this.set("this", ".".join(map(quoted_name, parts)))


def type_of_name(node: exp.Expr) -> SqlType | None:
    """Return the type of a resolved name; None for one that is not resolved."""
    try:
        return type_from(node)
    except SqlError:
        return None


def _parts_of_oid(number: int, type_: SqlType | None, names: Names) -> tuple[str, ...]:
    match None if type_ is None else type_.name:
        case TypeName.REGCLASS if (found := names.catalog.table_by_id(number) or names.catalog.sequence_by_id(number)) is not None:
            return (found.name,) if names.relation((found.name,)) == found else (names.schema_of(found), found.name)
        case TypeName.REGTYPE if (named := names.type_by_id(number)) is not None:
            return names.type_parts(named)
        case TypeName.REGCONFIG if (member := names.catalog.member(number)) is not None:
            parts = (names.schema_of(member), member.name)
            return parts[1:] if names.configuration(parts[1:]) == member else parts
        case TypeName.REGDICTIONARY if (member := names.catalog.member(number)) is not None:
            return names.dictionary_parts(member)
        case TypeName.REGNAMESPACE if (schema := names.catalog.schema_by_id(number)) is not None:
            return (schema.name,)
    return ()


def _all_types(names: Names | None) -> Sequence[EnumLabels]:
    database = None if names is None else names.catalog.database(names.database)
    return () if database is None else database.types


def _type_name(*parts: str) -> exp.DataType:
    names = [exp.Identifier(this=part, quoted=False) for part in parts]
    return exp.DataType(this=exp.DType.USERDEFINED, kind=exp.Dot.build(names) if len(names) > 1 else names[0])


def _named_types(tree: exp.Expr) -> list[exp.DataType]:
    return [node for node in find_all(tree, exp.DataType) if isinstance(node.args.get("kind"), exp.Identifier | exp.Dot)]


def _resolved_types(tree: exp.Expr) -> list[tuple[exp.DataType, SqlType]]:
    types = [(node, type_of_name(node)) for node in _named_types(tree)]
    return [(node, found) for node, found in types if found is not None and id_of_type(found)]


def _literal_of(node: exp.Expr) -> exp.Expr | None:
    """Return the quoted literal that is cast to a type or to its array; None if there is none."""
    while isinstance(node.parent, exp.DataType):
        node = node.parent
    value = without_parentheses(node.parent.this) if isinstance(node.parent, exp.Cast) else None
    return value if value is not None and value.is_string else None


def _convert(literal: exp.Expr, type_name: exp.Expr, convert: Callable[[str], str | int], result: SqlType) -> None:
    """Convert the value of a literal, or each item of its array."""
    if isinstance(type_name.parent, exp.DataType):
        items = map_items(convert, items_of_text(literal.name))
        literal.set("this", format_text(items, array_of(result)))
    else:
        literal.set("this", str(convert(literal.name)))
