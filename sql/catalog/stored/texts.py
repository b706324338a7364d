"""Finds the stored expressions and queries of a table, and the ids in them.

A stored text is SQL in which ids stand for the objects that a user can rename:

    pg_type."57"                     the enum type with id 57
    '8589934592'::pg_enum."57"       its label with that number; for an array, '{8589934592}'::pg_enum."57"[]
    pg_proc."57".gross(price)        a call of the function with id 57, which was then called gross
    a OPERATOR(pg_operator."57".===) b   the operator with id 57
    COLLATE pg_collation."57".…      the collation with id 57 (`code.collations`)
    '16390'::regclass                the relation with that oid; regtype, regnamespace, regconfig and regdictionary likewise

Columns of the table itself have their names, and change with the same descriptor.  The tables of a query have `ViewReference`s.

Not here: writing, reading and showing these texts (`dsdb.sql.bind.stored`).
"""

import enum
import re
from collections.abc import Callable
from typing import NamedTuple, TypeAlias, cast

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.catalog.code.collations import COLLATION_SCHEMA
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import FIRST_OID, descriptor_id, object_oid
from dsdb.sql.catalog.partitioning import KeyExpression
from dsdb.sql.catalog.policies import PolicyDescriptor

TYPE_SCHEMA, LABEL_SCHEMA, ROUTINE_SCHEMA, OPERATOR_SCHEMA = "pg_type", "pg_enum", "pg_proc", "pg_operator"
"""Schemas of the names that are ids.  Users cannot create schemas that begin with `pg_`."""
OID_END = 1 << 30
"""Oids from here on belong to array types, indexes and constraints, which have no ids of their own."""

_ID = deferrable_pattern(
    r"""'(?P<oid>\d+)'::reg(?:class|type|namespace|config|dictionary)\b|"""
    rf"""\b(?:{TYPE_SCHEMA}|{LABEL_SCHEMA}|{COLLATION_SCHEMA}|(?P<routine>{ROUTINE_SCHEMA}|{OPERATOR_SCHEMA}))\."(?P<type>\d+)"|"""
    r"""'(?:[^']|'')*'|"(?:[^"]|"")*\""""
)
"""An id, or a literal or quoted name, inside which nothing is an id."""
_LABELS = deferrable_pattern(rf"""'(?P<numbers>[^']*)'(?P<cast>::{LABEL_SCHEMA}\."(?P<type>\d+)")|'(?:[^']|'')*'|"(?:[^"]|"")*\"""")
"""The number of a label or an array of them, or else a literal or quoted name."""
_replace = msgspec.structs.replace

Holder: TypeAlias = (
    ColumnDescriptor | CheckDescriptor | IndexDescriptor | PolicyDescriptor | TriggerDescriptor | RuleDescriptor | TableDescriptor
)


class Use(enum.Enum):
    """What a stored text is for.  The value names the clause in messages."""

    DEFAULT = "DEFAULT"
    GENERATED = "GENERATED"
    CONVERSION = "USING"
    CHECK = "CHECK"
    INDEX_KEY = "INDEX"
    INDEX_PREDICATE = "WHERE"
    POLICY = "POLICY"
    TRIGGER = "WHEN"
    RULE = "rules"
    TTL = "ttl_expiration_expression"
    QUERY = "view"


class StoredText(NamedTuple):
    """A stored text, and the part of a table that has it: the table itself for the query of a view, its partition key and its row TTL."""

    use: Use
    text: str
    holder: Holder


def with_texts(table: TableDescriptor, changed: Callable[[StoredText], str]) -> TableDescriptor:
    """Return a table in which each stored text is replaced by the result of a function."""

    def optional(use: Use, text: str | None, holder: Holder) -> str | None:
        return None if text is None else changed(StoredText(use, text, holder))

    def column(each: ColumnDescriptor) -> ColumnDescriptor:
        return _replace(
            each,
            default=optional(Use.DEFAULT, each.default, each),
            generated=optional(Use.GENERATED, each.generated, each),
            conversion=optional(Use.CONVERSION, each.conversion, each),
        )

    def index(each: IndexDescriptor) -> IndexDescriptor:
        keys = tuple([_replace(key, text=changed(StoredText(Use.INDEX_KEY, key.text, each))) for key in each.expressions])
        return _replace(each, expressions=keys, predicate=optional(Use.INDEX_PREDICATE, each.predicate, each))

    def policy(each: PolicyDescriptor) -> PolicyDescriptor:
        return _replace(each, using=optional(Use.POLICY, each.using, each), check=optional(Use.POLICY, each.check, each))

    def rule(each: RuleDescriptor) -> RuleDescriptor:
        condition, *values = [optional(Use.RULE, text, each) for text in (each.condition, *each.values)]
        return _replace(each, condition=condition, values=tuple(values))

    def computed(each: KeyExpression) -> KeyExpression:
        return _replace(each, text=changed(StoredText(Use.INDEX_KEY, each.text, table)))

    key = table.partition_key
    return _replace(
        table,
        partition_key=key and _replace(key, expressions=tuple(map(computed, key.expressions))),
        columns=tuple(map(column, table.columns)),
        checks=tuple([_replace(each, expression=changed(StoredText(Use.CHECK, each.expression, each))) for each in table.checks]),
        indexes=tuple(map(index, table.indexes)),
        policies=tuple(map(policy, table.policies)),
        triggers=tuple([_replace(each, condition=optional(Use.TRIGGER, each.condition, each)) for each in table.triggers]),
        rules=tuple(map(rule, table.rules)),
        query=optional(Use.QUERY, table.query, table),
        ttl=table.ttl and _replace(table.ttl, expression=changed(StoredText(Use.TTL, table.ttl.expression, table))),
    )


def texts_of(table: TableDescriptor) -> list[StoredText]:
    """Return all stored texts of a table or view."""
    found: list[tuple[Use, str | None, Holder]] = [(Use.QUERY, table.query, table)]
    for column in table.columns:
        found += [(Use.DEFAULT, column.default, column), (Use.GENERATED, column.generated, column)]
        found.append((Use.CONVERSION, column.conversion, column))
    found += [(Use.CHECK, check.expression, check) for check in table.checks]
    for index in table.indexes:
        found += [*[(Use.INDEX_KEY, key.text, index) for key in index.expressions], (Use.INDEX_PREDICATE, index.predicate, index)]
    found += [(Use.POLICY, text, policy) for policy in table.policies for text in (policy.using, policy.check)]
    found += [(Use.TRIGGER, trigger.condition, trigger) for trigger in table.triggers]
    found += [] if table.partition_key is None else [(Use.INDEX_KEY, key.text, table) for key in table.partition_key.expressions]
    for rule in table.rules:
        found += [(Use.RULE, text, rule) for text in (rule.condition, *rule.values)]
    found += [] if table.ttl is None else [(Use.TTL, table.ttl.expression, table)]
    return [StoredText(use, text, holder) for use, text, holder in found if text is not None]


def ids_in(text: str) -> set[int]:
    """Return the ids of the types, relations, schemas and functions in a stored text."""
    return {found for match in _ID.finditer(text) if (found := _id_of(match)) is not None}


def routine_ids_in(text: str) -> set[int]:
    """Return the ids of the users' functions and operators that a stored text calls."""
    return {int(match["type"]) for match in _ID.finditer(text) if match["routine"]} if "pg_" in text else set()


def type_ids_in(text: str) -> set[int]:
    """Return the ids that stand for the names of types and collations in a stored text."""
    return {int(match["type"]) for match in _ID.finditer(text) if match["type"] and not match["routine"]} if "pg_" in text else set()


def with_new_ids[HolderT: TableDescriptor | Member](table: HolderT, new_id: Callable[[int], int]) -> HolderT:
    """Return a table or member whose texts have other ids of types, relations and schemas.  Ids in other fields stay."""

    def replaced(match: re.Match[str]) -> str:
        old = _id_of(match)
        if old is None:
            return match[0]
        number = match["type"] or match["oid"]
        return match[0].replace(number, str(new_id(old) if match["type"] else object_oid(new_id(old))), 1)

    return _with_each_text(table, lambda text: _ID.sub(replaced, text))


def with_new_labels[HolderT: TableDescriptor | Member](table: HolderT, new_number: Callable[[int, int], int]) -> HolderT:
    """Return a table or member whose texts have other numbers of labels.  new_number: takes the id of a type, and a label's number."""

    def replaced(match: re.Match[str]) -> str:
        if not match["cast"]:
            return match[0]
        numbers = re.sub(r"-?\d+", lambda number: str(new_number(int(match["type"]), int(number[0]))), match["numbers"])
        return f"'{numbers}'{match['cast']}"

    return _with_each_text(table, lambda text: _LABELS.sub(replaced, text))


def _with_each_text[HolderT: TableDescriptor | Member](held: HolderT, changed: Callable[[str], str]) -> HolderT:
    new = held.with_texts(changed) if isinstance(held, Member) else with_texts(held, lambda stored: changed(stored.text))
    return cast(HolderT, new)


def _id_of(match: re.Match[str]) -> int | None:
    if match["type"]:
        return int(match["type"])
    return descriptor_id(int(match["oid"])) if match["oid"] and FIRST_OID <= int(match["oid"]) < OID_END else None
