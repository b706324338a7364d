"""Finds the oldest version of the cluster whose nodes can bind the new expressions and queries of a schema change.

An older node could not write to a table with such a CHECK, nor read one with such an index.  Functions, operators and types declare their
first version as `since`.  This runs only until an upgrade is finished.

Not here: new fields of descriptors (`dsdb.sql.catalog.released.catalog_format`), and the bodies of routines, which fail only when called.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

from dsdb.sql.bind.context.binder import StatementBinder, value_scope
from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.definitions.queries import bind_definition, row_scope
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.stored.notes import noting
from dsdb.sql.bind.stored.object_names import type_of_name
from dsdb.sql.bind.stored.reading import policy_condition, rule_tree, stored_tree, trigger_condition, view_query
from dsdb.sql.bind.writes.triggers import condition_scope
from dsdb.sql.catalog.catalog import Catalog, Changes
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.released.catalog_format import new_descriptors
from dsdb.sql.catalog.stored.texts import Use, texts_of
from dsdb.sql.errors import SqlError
from dsdb.sql.functions import TYPE_CODES
from dsdb.sql.parse.trees import walk
from dsdb.sqlglot_copy import exp


def format_of_texts(session_in: Callable[[str], Session], catalog: Catalog, changes: Changes) -> int:
    """Return the version that the new texts of some changes need.  session_in: returns a session of `root` in a database."""
    after = catalog.changed(changes)
    known = {stored.text for old, _ in changes.values() if isinstance(old, TableDescriptor) for stored in texts_of(old)}
    with noting() as notes:
        for held in new_descriptors(changes):
            if not isinstance(held, TableDescriptor | DomainDescriptor):
                continue
            database = after.database_by_id(held.database_id) or after.implicit_database
            assert database is not None, held.name
            binder = StatementBinder(after, session_in(database.name), never_run)
            for tree, scope in _of_table(held, known, binder) if isinstance(held, TableDescriptor) else _of_domain(held, binder):
                notes.since = max(notes.since, *map(_since, walk(tree)))
                # With a scope, a value is bound as a condition.  That fails only after all its calls are resolved.
                with binder.formats(), suppress(SqlError):
                    bind_definition(tree, scope, binder)
    return notes.since


def _of_table(table: TableDescriptor, known: set[str], binder: StatementBinder) -> Iterator[tuple[exp.Expr, QueryScope | None]]:
    for use, text, holder in texts_of(table):
        if text in known:
            continue
        if use is Use.QUERY:
            yield view_query(table, binder.names), None
        elif isinstance(holder, TriggerDescriptor):
            yield trigger_condition(table, holder, binder.names), condition_scope(table)
        elif isinstance(holder, RuleDescriptor):
            yield rule_tree(text, table, holder, binder.names), condition_scope(table)
        elif isinstance(holder, PolicyDescriptor):
            yield policy_condition(table, holder, binder.names, of_new_rows=text == holder.check), row_scope(table, binder)
        else:
            yield stored_tree(text, use, table, binder.names), row_scope(table, binder)


def _of_domain(domain: DomainDescriptor, binder: StatementBinder) -> Iterator[tuple[exp.Expr, QueryScope | None]]:
    for text in filter(None, [domain.default, *[check.expression for check in domain.checks]]):
        yield stored_tree(text, Use.CHECK, None, binder.names), value_scope(domain.base)


def _since(node: exp.Expr) -> int:
    """Return the first version with the type that a parsed node names."""
    if isinstance(node, exp.DataType) and (type_ := type_of_name(node)) is not None:
        return type_.name.since
    if isinstance(node, exp.Anonymous) and node.name in TYPE_CODES:
        return TYPE_CODES[node.name].since
    return 1
