"""Applies the clauses of CREATE DOMAIN and ALTER DOMAIN to a descriptor, and prints a descriptor as these statements."""

from typing import assert_never

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder, value_scope
from dsdb.sql.bind.definitions.default_names import default_name
from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.bind.definitions.expressions import SESSION_CALLS, text_to_store
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.stored.expression_printer import Level
from dsdb.sql.catalog.code.domains import DomainCheck, DomainDescriptor
from dsdb.sql.catalog.code.named_types import named_type
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.domain_defaults import domains_of, next_value_text
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import DatatypeMismatchError, DuplicateObjectError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.ir.properties import has_effects
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.parse.schema.domains import AddCheck, ChangeCheck, DomainAction, DomainStatement, SetDefault, SetRequired
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import SqlType, unambiguous_name
from dsdb.sqlglot_copy import exp

_replace = msgspec.structs.replace


def new_domain(name: str, schema_id: int, statement: DomainStatement, binder: StatementBinder) -> DomainDescriptor:
    """Return a domain without an id and constraints.  It has the current default of its base.  Raises SqlErrors."""
    assert statement.base is not None, "CREATE DOMAIN"
    base = binder.names.collated(binder.type_named(statement.base), statement.collation)
    if base.is_pseudo:
        raise DatatypeMismatchError(f'"{base}" is not a valid base type for a domain')
    default = next((below.default for below in domains_of(base, binder.catalog)), None)
    return DomainDescriptor(type_id=0, database_id=binder.database.database_id, name=name, schema_id=schema_id, base=base, default=default)


def changed_domain(domain: DomainDescriptor, action: DomainAction, binder: StatementBinder) -> DomainDescriptor:
    """Return a domain after an action.  Raises SqlErrors."""
    match action:
        case SetDefault():
            return _replace(domain, default=None if action.expression is None else _default(action.expression, domain, binder))
        case SetRequired(is_required=False):
            return _replace(domain, is_required=False, not_null_name="", not_null_comment=None)
        case SetRequired():
            return domain if domain.is_required else _replace(domain, is_required=True, not_null_name=action.name or "")
        case ChangeCheck() if means_not_null(action, domain, binder):
            return changed_domain(domain, SetRequired(False), binder) if action.fields is None else _changed_not_null(domain, action.fields)
        case AddCheck():
            name = action.name or default_name(domain.name, (), "check", lambda each: domain.check(each) is not None)
            if domain.check(name) is not None:
                raise DuplicateObjectError(f'constraint "{name}" for domain "{domain.name}" already exists')
            text = _checked_text(action.expression, domain.base, binder)
            checks = [*domain.checks, DomainCheck(name=name, expression=text, is_valid=action.is_valid)]
        case ChangeCheck():
            checks = _changed_checks(domain, action)
        case _:
            assert_never(action)
    return _replace(domain, checks=tuple(sorted(checks, key=lambda check: check.name)))


def means_not_null(action: ChangeCheck, domain: DomainDescriptor, binder: StatementBinder) -> bool:
    """Tell whether an action names the NOT NULL of a domain.  As 15, DROP CONSTRAINT IF EXISTS skips that."""
    is_known = binder.session.settings.postgres.names_not_null or not action.if_exists
    return is_known and (found := domain.not_null) is not None and found.name == action.name


def _changed_not_null(domain: DomainDescriptor, fields: dict[str, str | bool | None]) -> DomainDescriptor:
    if "is_valid" in fields:
        raise WrongObjectTypeError(f'the NOT NULL of domain "{domain.name}" is not a check constraint')
    if "name" in fields and domain.check(str(fields["name"])) is not None:
        raise DuplicateObjectError(f'constraint "{fields["name"]}" for domain {quoted_name(domain.name)} already exists')
    return _replace(domain, **{f"not_null_{field}": value for field, value in fields.items()})


def _changed_checks(domain: DomainDescriptor, action: ChangeCheck) -> list[DomainCheck]:
    old, fields = domain.check(action.name), action.fields
    if old is None:
        is_lookup = fields is not None and "is_valid" not in fields
        place = f"for domain {quoted_name(domain.name)}" if is_lookup else f'of domain "{domain.name}"'
        raise UndefinedObjectError(f'constraint "{action.name}" {place} does not exist')
    if fields is not None and "name" in fields and domain.check(str(fields["name"])) is not None:
        raise DuplicateObjectError(f'constraint "{fields["name"]}" for domain {quoted_name(domain.name)} already exists')
    return [check for check in domain.checks if check is not old] + ([] if fields is None else [_replace(old, **fields)])


def _checked_text(tree: exp.Expr, base: SqlType, binder: StatementBinder) -> str:
    def bind(copy: exp.Expr) -> None:
        binder.bind_for(copy, Use.CHECK, value_scope(base))

    return text_to_store(tree, bind, binder)


def _default(tree: exp.Expr, domain: DomainDescriptor, binder: StatementBinder) -> str | None:
    column = ColumnDescriptor(column_id=0, name=domain.name, type=domain.base)

    def bind(copy: exp.Expr) -> None:
        if not has_effects(bound := binder.bind_for(copy, Use.DEFAULT, QueryScope((), ()), column)):
            binder.compile(bound, {})

    if isinstance(tree, exp.Null):
        return None
    if (sequence := binder.sequence_call(tree)) is None:
        return text_to_store(tree, bind, binder, allowed=SESSION_CALLS)
    bind(exp.Cast(this=exp.Null(), to=parse_type("bigint")))
    return next_value_text(sequence.sequence_id)


def qualified_type(type_: SqlType, names: Names) -> str:
    """Return the name of a type, with a schema unless `names` finds it without."""
    if named_type(type_) is None:
        return unambiguous_name(type_)
    return ".".join(map(quoted_name, names.type_parts(type_))) + "[]" * (type_.is_array and type_.domain is None)


def check_text(domain: DomainDescriptor, check: DomainCheck, display: Display) -> str:
    """Return the definition of a constraint."""
    return f"CHECK ({display.of_domain(check.expression, domain.base)}){'' if check.is_valid else ' NOT VALID'}"


def create_domain_text(domain: DomainDescriptor, names: Names) -> str:
    """Return CREATE DOMAIN, without the constraints that are NOT VALID."""
    display = Display(names)
    base = qualified_type(domain.base, names) + names.collate_clause(domain.base)
    clauses = [f"CREATE DOMAIN {qualified_type(domain.defined_type, names)} AS {base}"]
    if domain.default is not None or any(below.default is not None for below in domains_of(domain.base, names.catalog)[:1]):
        clauses.append(f"DEFAULT {'NULL' if domain.default is None else display.of_domain(domain.default, domain.base, Level.SUM)}")
    clauses += [f"CONSTRAINT {quoted_name(domain.not_null_name)}"] if domain.not_null_name else []
    clauses += ["NOT NULL"] * domain.is_required
    clauses += [f"CONSTRAINT {quoted_name(check.name)} {check_text(domain, check, display)}" for check in domain.checks if check.is_valid]
    return " ".join(clauses)


def later_domain_texts(domain: DomainDescriptor, first: DomainDescriptor, names: Names) -> list[str]:
    """Return the statements that add the default and the valid constraints which the first form of a domain lacks."""
    start, display = f"ALTER DOMAIN {qualified_type(domain.defined_type, names)}", Display(names)
    checks = [check for check in domain.checks if check.is_valid and check not in first.checks]
    texts = [f"{start} ADD CONSTRAINT {quoted_name(check.name)} {check_text(domain, check, display)}" for check in checks]
    if domain.default is not None and first.default is None:
        texts.append(f"{start} SET DEFAULT {display.of_domain(domain.default, domain.base, Level.SUM)}")
    return texts


def unchecked_constraint_texts(domain: DomainDescriptor, names: Names) -> list[str]:
    """Return the statements that add the constraints which are NOT VALID.  They must follow the rows, which may violate them."""
    start, display = f"ALTER DOMAIN {qualified_type(domain.defined_type, names)} ADD CONSTRAINT", Display(names)
    return [f"{start} {quoted_name(check.name)} {check_text(domain, check, display)}" for check in domain.checks if not check.is_valid]
