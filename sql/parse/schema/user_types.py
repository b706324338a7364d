"""Parses CREATE TYPE and ALTER TYPE: enums, composite types and ranges.

CREATE TYPE name AS ENUM ('label', …) | AS (attribute type, …) | AS RANGE (subtype = type [, option = value …])
ALTER TYPE name ADD VALUE … | RENAME VALUE … | RENAME ATTRIBUTE a TO b
ALTER TYPE name ADD ATTRIBUTE a type, DROP ATTRIBUTE [IF EXISTS] a, ALTER ATTRIBUTE a [SET DATA] TYPE type, …
"""

from typing import Literal

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, TableName, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.phrases import take_cascade, take_collation
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sqlglot_copy import exp

_RANGE_NAMES = ("subtype_opclass", "collation", "subtype_diff", "multirange_type_name")
"""The options of a range whose values are names."""


class CreateTypeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE TYPE name AS ENUM ('label', …)."""

    name: TableName
    labels: tuple[str, ...]


class AddLabel(msgspec.Struct, frozen=True, kw_only=True):
    """ADD VALUE [IF NOT EXISTS] 'label' [BEFORE | AFTER 'neighbour']."""

    label: str
    if_not_exists: bool = False
    side: Literal["BEFORE", "AFTER"] | None = None
    neighbour: str | None = None


class RenameLabel(msgspec.Struct, frozen=True, kw_only=True):
    """RENAME VALUE 'label' TO 'new_label'."""

    label: str
    new_label: str


class AlterTypeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER TYPE name action."""

    name: TableName
    action: AddLabel | RenameLabel


class AttributeChange(msgspec.Struct, frozen=True):
    """A change of one attribute.  type: for ADD and ALTER.  new_name: for RENAME."""

    verb: Literal["ADD", "DROP", "ALTER", "RENAME"]
    name: str
    type: exp.DataType | None = None
    collation: TableName | None = None
    new_name: str = ""
    if_exists: bool = False


class CompositeStatement(Definition, frozen=True, kw_only=True):
    """CREATE TYPE, which adds attributes to an empty type, or ALTER TYPE."""

    name: TableName
    changes: tuple[AttributeChange, ...]
    is_new: bool

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE TYPE" if self.is_new else "ALTER TYPE"


class CreateRangeType(Definition, frozen=True, kw_only=True):
    """CREATE TYPE … AS RANGE.  multirange: its name, empty for the default one; operator_class, collation: empty if not given."""

    name: TableName
    subtype: exp.DataType
    multirange: TableName = ()
    operator_class: str = ""
    collation: TableName = ()

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE TYPE"


def parse_create_type(parser: Parser) -> CreateTypeStatement | CompositeStatement | CreateRangeType:
    """Parse CREATE TYPE."""
    name = parser.name(NO_FUNCTION)
    if parser.peek() in ("", "("):
        hint = "Write AS ENUM ('label', ...), AS (name type, ...) or AS RANGE (subtype = type)."
        raise FeatureNotSupportedError("CREATE TYPE only supports enums, composite types and ranges", hint=hint)
    parser.expect("AS")
    if parser.take("ENUM"):
        return CreateTypeStatement(name=name, labels=() if parser.take("(", ")") else tuple(parser.wrapped_list(parser.string)))
    if parser.take("RANGE"):
        return _range_type(parser, name)
    attributes = [] if parser.take("(", ")") else parser.wrapped_list(lambda: _new_attribute(parser))
    return CompositeStatement(name=name, changes=tuple(attributes), is_new=True)


def _new_attribute(parser: Parser) -> AttributeChange:
    return AttributeChange("ADD", parser.word(), parser.type_name(), take_collation(parser))


def _range_type(parser: Parser, name: TableName) -> CreateRangeType:
    subtype, names = None, dict[str, TableName]()
    parser.expect("(")
    while (subtype is None and not names) or parser.take(","):
        option = parser.word()
        parser.expect("=")
        if option in names or (option == "subtype" and subtype is not None):
            raise repeated_option()
        if option == "subtype":
            subtype = parser.type_name()
        elif option in _RANGE_NAMES:
            names[option] = parser.name(())
        elif option == "canonical":
            raise FeatureNotSupportedError("a range type cannot have a canonical function")
        else:
            raise SqlSyntaxError(f'type attribute "{option}" not recognized')
    parser.expect(")")
    if subtype is None:
        raise SqlSyntaxError('type attribute "subtype" is required')
    # subtype_diff only tunes PostgreSQL's GiST indexes.
    operator_class, collation = names.get("subtype_opclass", ("",))[-1], names.get("collation", ())
    multirange = names.get("multirange_type_name", ())
    return CreateRangeType(name=name, subtype=subtype, multirange=multirange, operator_class=operator_class, collation=collation)


def parse_alter_type(parser: Parser, name: ObjectName) -> AlterTypeStatement | CompositeStatement:
    """Parse the actions of ALTER TYPE."""
    if parser.after(1) == "VALUE" and parser.peek() != "DROP":
        return AlterTypeStatement(name=name.parts, action=_label_change(parser))
    if parser.is_at("SET", "(") or parser.is_at("DROP", "VALUE"):
        raise FeatureNotSupportedError("this form of ALTER TYPE is not supported")
    if parser.take("RENAME", "ATTRIBUTE"):
        old = parser.word()
        parser.expect("TO")
        changes = [AttributeChange("RENAME", old, new_name=parser.word())]
        take_cascade(parser)
    else:
        changes = parser.listed(lambda: _attribute_change(parser))
    return CompositeStatement(name=name.parts, changes=tuple(changes), is_new=False)


def _label_change(parser: Parser) -> AddLabel | RenameLabel:
    if parser.take("ADD", "VALUE"):
        if_not_exists, label = parser.take("IF", "NOT", "EXISTS"), parser.string()
        side: Literal["BEFORE", "AFTER"] | None = "BEFORE" if parser.take("BEFORE") else "AFTER" if parser.take("AFTER") else None
        return AddLabel(label=label, if_not_exists=if_not_exists, side=side, neighbour=None if side is None else parser.string())
    parser.expect("RENAME", "VALUE")
    label = parser.string()
    parser.expect("TO")
    return RenameLabel(label=label, new_label=parser.string())


def _attribute_change(parser: Parser) -> AttributeChange:
    verb = parser.expect_one("ADD", "DROP", "ALTER")
    parser.expect("ATTRIBUTE")
    if verb == "ADD":
        change = _new_attribute(parser)
    elif verb == "DROP":
        change = AttributeChange("DROP", if_exists=parser.take("IF", "EXISTS"), name=parser.word())
    else:
        name = parser.word()
        parser.take("SET", "DATA")
        parser.expect("TYPE")
        change = AttributeChange("ALTER", name, parser.type_name(), take_collation(parser))
    take_cascade(parser)  # it only matters for typed tables, which dsdb lacks
    return change
