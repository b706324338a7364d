"""Binds the constraints of domains, as a test of one value.

    x::positive     ─▶    DOMAIN_VALUE(x)    with the test    DOMAIN_RULE(tested > 0, …) AND …

The test is a field of the call, where planners do not see it, so `x` is computed once.  Only a test that must be awaited, because it calls
a routine, is written into the tree, with a copy of `x` for each use of the value.

Invariants:
- A test is true or raises an error.  NOT NULL comes first, then the constraints of the base domain, then the domain's own by name.
- Expressions that are bound outside `checking_domains` have no tests.  They are only shown, or give the text of a literal.

Not here: the values that a write stores, which `writes.target_table.RowConstraints` tests for each row.
"""

from collections.abc import Iterator
from contextvars import ContextVar
from typing import Protocol

import msgspec

from dsdb.sql.bind.scalars.row_values import field_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.domain_defaults import domains_of
from dsdb.sql.errors import FeatureNotSupportedError, StatementTooComplexError
from dsdb.sql.functions.domains import RULE, TESTED_ITEMS, TESTED_VALUE
from dsdb.sql.ir.properties import is_effect, is_volatile
from dsdb.sql.ir.rewriting import nodes_in, rewritten
from dsdb.sql.ir.scalars import (
    TESTED,
    Parameter,
    Scalar,
    call_by_key,
    call_of,
    case_of,
    coalesce_of,
    column,
    column_of,
    conjunction,
    conjuncts_of,
    constant,
    negated,
    null_test,
)
from dsdb.sql.resources.context_values import ContextValues
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import BOOL, TEXT, SqlType


class DomainBinder(Protocol):
    """Binds the constraints of domains for a statement (implemented by `StatementBinder`)."""

    catalog: Catalog
    names: Names

    def bind_domain_check(self, text: str, value: SqlType) -> Scalar:
        """Bind the stored text of a constraint, in which the value is the column TESTED of a type."""

    def computed(self, bound: Scalar) -> Scalar:
        """Compile the calls of users' functions in an expression to synchronous ones.  Raises FeatureNotSupportedError."""


_binder: ContextVar[DomainBinder | None] = ContextVar("binder of domains", default=None)
_checking: ContextVar[tuple[int, ...]] = ContextVar("domains whose constraints are being bound", default=())


def checking_domains(binder: DomainBinder | None) -> ContextValues:
    """Make conversions to domains check their constraints; with None, make them check nothing."""
    return ContextValues((_binder, binder))


def checked(node: Scalar, type_: SqlType) -> Scalar:
    """Convert a node from a base type to a type with domains, and check their constraints.  Raises FeatureNotSupportedError."""
    binder = _binder.get()
    test = None if binder is None else bind_test(type_, binder, is_for_duckdb=True)
    if test is None:
        return msgspec.structs.replace(node.with_type(type_, nullable=node.is_nullable), is_checked=True)
    if not _is_awaited(test):
        return msgspec.structs.replace(with_test(TESTED_VALUE, node, test, type_), is_checked=True)
    if any(map(is_volatile, nodes_in(node))):
        message = f"a volatile expression cannot be converted to {type_}, whose constraint calls a function of a user"
        raise FeatureNotSupportedError(message, hint="Compute it in a sub-query in FROM, or in a variable.")
    return case_of([(with_value(test, node), node)], constant(None, type_), type_)


def bind_test(type_: SqlType, binder: DomainBinder, *, is_for_duckdb: bool = False) -> Scalar | None:
    """Return the test of all domains in a type, for the column TESTED; None if they have no constraints.

    is_for_duckdb: it becomes part of a query, which DuckDB may run.  Raises FeatureNotSupportedError.
    """
    value = column(TESTED, type_.base, nullable=True)
    if type_.domain is not None:
        return conjunction(list(_rules(type_, value, binder, is_for_duckdb)))
    if type_.element is not None:
        test = bind_test(type_.element, binder, is_for_duckdb=is_for_duckdb)
        if test is not None and is_for_duckdb and _is_awaited(test):
            message = f"a cast to an array of {type_.element}, whose constraint calls a function of a user, is not supported"
            raise FeatureNotSupportedError(message, hint="Cast to the array of its base type.  Columns check their items.")
        return None if test is None else with_test(TESTED_ITEMS, value, binder.computed(test), type_)
    fields = () if type_.fields is None else type_.fields.types
    tests = [(at, bind_test(field, binder, is_for_duckdb=is_for_duckdb)) for at, field in enumerate(fields) if field.has_domain]
    of_fields = conjunction([with_value(test, field_of(value, at)) for at, test in tests if test is not None])
    if of_fields is None:
        return None
    return case_of([(null_test(value), constant(True, BOOL))], of_fields, BOOL, nullable=False)


def rules_for(type_: SqlType, value: Scalar) -> list[tuple[Scalar, Scalar]]:
    """Return the constraints of a domain for a bound value, each as a condition that is not NULL, with the call that raises its error.

    Raises FeatureNotSupportedError for domains within arrays and rows, whose tests can only raise errors.
    """
    binder = _binder.get()
    test = None if binder is None or not type_.has_domain else bind_test(type_, binder, is_for_duckdb=True)
    rules = conjuncts_of(None if test is None else with_value(test, value))
    if any(call_of(each) != RULE for each in rules):
        raise FeatureNotSupportedError(f"errors of the domains within {type_} cannot be caught")
    return [(coalesce_of([each.operands[0], constant(True, BOOL)], BOOL), each) for each in rules]


def with_value(test: Scalar, value: Scalar) -> Scalar:
    """Return a test for a bound expression."""

    def replaced(node: Scalar) -> Scalar | None:
        if column_of(node) != TESTED:
            return None
        return value.with_type(value.type.with_collation(node.type.item_collation), nullable=value.is_nullable)

    return rewritten(test, replaced)


def _rules(type_: SqlType, value: Scalar, binder: DomainBinder, is_for_duckdb: bool) -> Iterator[Scalar]:
    """Yield the tests of a domain.  Errors name it, also for the constraints of its base domains."""
    domains = domains_of(type_, binder.catalog)
    schema = binder.catalog.schema_by_id(domains[0].schema_id)
    name = ".".join(map(quoted_name, binder.names.type_parts(type_)))

    def rule(holds: Scalar, constraint: str, message: str) -> Scalar:
        texts = (PUBLIC_SCHEMA if schema is None else schema.name, domains[0].name, constraint, message)
        arguments = [holds, *[constant(text, TEXT) for text in texts]]
        return call_by_key(RULE, arguments, BOOL, nullable=False)

    if domains[-1].base.has_domain and (of_parts := bind_test(domains[-1].base, binder, is_for_duckdb=is_for_duckdb)) is not None:
        yield of_parts
    if any(domain.is_required for domain in domains):
        yield rule(negated(null_test(value)), "", f"domain {name} does not allow null values")
    for domain in reversed(domains):
        for check in domain.checks:
            holds = _bound_check(domain, check.expression, binder)
            yield rule(holds, check.name, f'value for domain {name} violates check constraint "{check.name}"')


def _bound_check(domain: DomainDescriptor, text: str, binder: DomainBinder) -> Scalar:
    """Bind a constraint.  Raises StatementTooComplexError if it converts a value to its own domain, which would never end."""
    if domain.type_id in _checking.get():
        raise StatementTooComplexError("stack depth limit exceeded", detail=f"A constraint of domain {domain.name} uses that domain.")
    token = _checking.set((*_checking.get(), domain.type_id))
    try:
        return binder.bind_domain_check(text, domain.base)
    finally:
        _checking.reset(token)


def _is_awaited(test: Scalar) -> bool:
    return any(map(is_effect, nodes_in(test)))


def with_test(key: str, node: Scalar, test: Scalar, type_: SqlType) -> Scalar:
    """Make a node with a test.  The parameters in the test, such as the time of now(), become arguments, where planners find them."""
    arguments = [node, constant(str(type_), TEXT)]

    def passed(part: Scalar) -> Scalar | None:
        if not isinstance(part, Parameter):
            return None
        arguments.append(part)
        return column(f"{TESTED}{len(arguments) - 2}", part.type, nullable=True)

    test = rewritten(test, passed)
    made = call_by_key(key, arguments, type_ if key == TESTED_VALUE else BOOL, nullable=key == TESTED_VALUE and node.is_nullable)
    return msgspec.structs.replace(made, domain_test=test)
