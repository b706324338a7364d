"""Rules: their kind of object, CREATE RULE, their actions of ALTER TABLE, and their SQL text.  They come and go as `triggers` do."""

from collections.abc import Iterator

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.deparse.display import Display, display_for_dumps
from dsdb.sql.bind.definitions.rules import read_rule
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.rules import RULES_MAX, RuleDescriptor
from dsdb.sql.catalog.code.triggers import FIRING_WORDS, Firing
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import table_rule_oid
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.search_path import refuse_system
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.core.objects import NORMAL, Address, Dependency
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.objects import NamedPart
from dsdb.sql.ddl.tables.triggers import shown_table_name
from dsdb.sql.errors import DuplicateObjectError, ObjectInUseError, ProgramLimitError, UndefinedObjectError
from dsdb.sql.parse.schema.alter_actions import SetRuleFiring
from dsdb.sql.parse.schema.rules import CreateRuleStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name, quoted_text

_replace = msgspec.structs.replace


class TableRule(NamedPart[RuleDescriptor]):
    """A rule of a table."""

    WORDS = ("RULE",)
    FIELD = "rules"
    DUMPED_AS = "rule"
    TABLE_NOUN = "relation"
    COLUMN_USE = "by a view or rule"
    noun = "rule"

    @property
    def address(self) -> Address:
        """Its row of pg_rewrite."""
        return Address("pg_rewrite", table_rule_oid(self.table, self.desc))

    @property
    def references(self) -> tuple[ViewReference, ...]:
        """The table that it inserts into."""
        return () if self.desc.target is None else (self.desc.target,)

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its condition and its values."""
        return [(Use.RULE, text) for text in (self.desc.condition, *self.desc.values)]

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield those of OLD and NEW too."""
        return iter((*super().needed_columns(), *self._own_columns(NORMAL, dict(self.desc.columns))))


def plan_create_rule(statement: CreateRuleStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE RULE."""
    refuse_system(statement.table)
    binder.names.table(statement.table)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        present = binder.for_catalog(editor.catalog)
        table = present.names.table(statement.table)
        new, rules = read_rule(statement, table, present), {each.name: each for each in table.rules}
        if (old := rules.get(new.name)) is not None and not statement.or_replace:
            raise DuplicateObjectError(f'rule "{new.name}" for relation "{table.name}" already exists')
        rules[new.name] = new if old is None else _replace(new, comment=old.comment, firing=old.firing)
        if len(rules) > RULES_MAX:
            raise ProgramLimitError(f'"{table.name}" has {RULES_MAX} rules, and can have no more')
        for each in (table, None if new.target is None else editor.catalog.table_by_id(new.target.table_id)):
            if each is not None and each.pending:
                # The change may be about to drop or replace the rule's columns.
                raise ObjectInUseError(f'table "{each.name}" is being changed', hint="Wait for the end of its job; see SHOW JOBS.")
        editor.put(_replace(table, rules=tuple([rules[name] for name in sorted(rules)])))
        return ()

    return DdlPlan(statement.tag, edit)


def set_rule_firing(action: SetRuleFiring, alteration: Alteration) -> None:
    """ENABLE or DISABLE RULE."""
    table = alteration.table
    if all(each.name != action.name for each in table.rules):
        raise UndefinedObjectError(f'rule "{action.name}" for relation "{table.name}" does not exist')
    alteration.set_access(rules=tuple([_replace(each, firing=action.firing) if each.name == action.name else each for each in table.rules]))


def rule_text(table: TableDescriptor, rule: RuleDescriptor, display: Display) -> str:
    """Return CREATE RULE as pg_get_ruledef spells it, without the semicolon."""
    text = f"CREATE RULE {quoted_name(rule.name)} AS\n    ON {rule.command.upper()} TO {shown_table_name(table, display)}"
    if rule.condition is not None:
        text += f"\n   WHERE {display.of_rule(rule.condition, table, rule)}"
    text += " DO INSTEAD " if rule.is_instead else " DO "
    if rule.target is None:
        return f"{text}NOTHING"
    target = display.names.catalog.table_by_id(rule.target.table_id)
    assert target is not None, "the rule depends on it"
    columns = [target.column_by_id(number) for number, _ in rule.target.columns]
    values = ["DEFAULT" if value is None else display.of_rule(value, table, rule, each.type) for value, each in zip(rule.values, columns)]
    name = quoted_name(target.name) if display.names.relation((target.name,)) == target else shown_table_name(target, display)
    return f"{text} INSERT INTO {name} ({', '.join([quoted_name(each.name) for each in columns])})\n  VALUES ({', '.join(values)})"


def rule_texts(table: TableDescriptor, rule: RuleDescriptor, catalog: Catalog) -> Iterator[str]:
    """Yield the statements that make a rule, as it fires and with its comment."""
    display = display_for_dumps(catalog, table)
    yield rule_text(table, rule, display)
    if rule.firing is not Firing.ORIGIN:
        yield f"ALTER TABLE {shown_table_name(table, display)} {FIRING_WORDS[rule.firing]} RULE {quoted_name(rule.name)}"
    if rule.comment is not None:
        yield f"COMMENT ON RULE {quoted_name(rule.name)} ON {shown_table_name(table, display)} IS {quoted_text(rule.comment)}"
