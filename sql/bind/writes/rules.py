"""Binds the rules of a written table, with the INSERTs of their actions and the rules of these in turn.

Invariants:
- The owner of a rule's table needs the right to insert.  Functions and sequences are used with the rights of the user.
"""

from typing import TypeAlias

import msgspec

from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.stored.reading import rule_tree
from dsdb.sql.bind.writes.assignments import generated_always
from dsdb.sql.bind.writes.bound_write import MERGE, BoundRule, Write
from dsdb.sql.bind.writes.implied_writes import bind_load
from dsdb.sql.bind.writes.target_table import TableBinder, WriteTarget, check_default
from dsdb.sql.bind.writes.triggers import condition_scope
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import DELETE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import FeatureNotSupportedError, InvalidObjectDefinitionError
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sqlglot_copy import exp

_KnownRules: TypeAlias = dict[tuple[int, str], tuple[BoundRule, ...] | None]
"""By table id and command; None while they are being bound.  The number of paths that lead to one table can be exponential."""


def with_rules(write: Write, binder: TableBinder, known: _KnownRules | None = None) -> Write:
    """Give a write the rules for its command.  Raises SqlErrors."""
    table, enabled = write.table, [each for each in write.table.rules if each.firing.holds(is_replica=binder.is_replica)]
    if write.command == MERGE and enabled:
        raise FeatureNotSupportedError(f'cannot execute MERGE on relation "{table.name}"', detail="It has rules.")
    if write.conflict is not None and any(each.command != DELETE for each in enabled):
        raise FeatureNotSupportedError("INSERT with ON CONFLICT clause cannot be used with table that has INSERT or UPDATE rules")
    if not (rules := [each for each in enabled if each.command == write.command]):
        return write
    known, key = known or {}, (table.table_id, write.command)
    if (bound := known.get(key, ())) is None:
        raise InvalidObjectDefinitionError(f'infinite recursion detected in rules for relation "{table.name}"')
    if not write.is_statement:
        raise FeatureNotSupportedError("rules are not supported for data-modifying statements in WITH")
    if write.is_returning and any(each.is_instead for each in rules):
        message = f'cannot perform {write.command.upper()} RETURNING on relation "{table.name}"'
        raise FeatureNotSupportedError(message, detail="It has a DO INSTEAD rule.")
    if not bound:
        known[key], scope = None, condition_scope(table)
        bound = known[key] = tuple([_bound(each, table, scope, binder, known) for each in rules])
    triggers = None if any(each.replaces_statement for each in rules) else write.triggers
    return msgspec.structs.replace(write, table_rules=bound, triggers=triggers)


def bind_rule_expression(tree: exp.Expr, scope: QueryScope, target: ColumnDescriptor | None, binder: TableBinder) -> Scalar:
    """Bind the value for a column, or with None the condition.  Raises SqlErrors."""
    if target is None:
        return binder.bind_condition(tree, scope, "WHERE")
    if target.generated is not None or (target.identity is not None and target.identity.always):
        raise generated_always(target, "insert a non-DEFAULT value into")
    return binder.bind_assignment(tree, scope, target, "VALUES")


def _bound(rule: RuleDescriptor, table: TableDescriptor, scope: QueryScope, binder: TableBinder, known: _KnownRules) -> BoundRule:
    def bind(text: str, column: ColumnDescriptor | None = None) -> Scalar:
        return bind_rule_expression(rule_tree(text, table, rule, binder.names), scope, column, binder)

    columns = [ResultColumn(each.duckdb_name, each.type) for each in scope.visible]
    condition = None if rule.condition is None else bind(rule.condition)
    if rule.target is None:
        return BoundRule(rule, columns, condition)
    target, owner = binder.catalog.table_by_id(rule.target.table_id), binder.access.of_role(table.owner_id)
    assert target is not None, "the rule depends on it"
    owner.check_reached(target, Right.INSERT, [number for number, _ in rule.target.columns])
    if owner.is_filtered(target):
        raise FeatureNotSupportedError(f'rule "{rule.name}" cannot insert into "{target.name}" under row-level security')
    given = {target.column_by_id(number): text for (number, _), text in zip(rule.target.columns, rule.values) if text is not None}
    for column in [each for each in target.columns if each not in given]:
        check_default(binder, column)
    load = bind_load(WriteTarget(target, binder.database.name), binder, list(map(target.columns.index, given)))
    values = [bind(text, column) for column, text in given.items()]
    return BoundRule(rule, columns, condition, values, load._replace(write=with_rules(load.write, binder, known)))
