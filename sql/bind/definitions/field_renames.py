"""Rewrites the stored texts that use the fields of a row type, when a field gets another name or place.

    SELECT (t.v).a FROM public.t        ─▶        SELECT (t.v).b AS a FROM public.t
    FROM f() WITH ORDINALITY x (a, n)   ─▶        FROM f() WITH ORDINALITY x (a, added, n)

Only the binder knows the type of the row before a dot, so each text that has the name is bound in the catalogue before the change.

Not here: columns of the tables that a query names, which it follows by their ids (`dsdb.sql.catalog.references`); the new form of literals
and constructors (`row_shapes`).
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import count, islice

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.enum_migration import bind_stored, replace_dependent
from dsdb.sql.bind.definitions.row_shapes import Reshaping, may_spell_rows
from dsdb.sql.bind.definitions.standard_bodies import bind_stored_body, with_changed_body
from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.queries.output_names import output_name
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.coerce import coerce_unchecked
from dsdb.sql.bind.stored.notes import FunctionColumns, Notes, RowConstructor, noting
from dsdb.sql.bind.stored.printer import exact_text, parse_query
from dsdb.sql.bind.stored.reading import default_tree, field_selections, function_items
from dsdb.sql.catalog.catalog import key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_index import objects_naming
from dsdb.sql.catalog.stored.texts import StoredText, Use, texts_of, with_texts
from dsdb.sql.errors import DependentObjectsError, SqlError
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.parse.trees import find_all
from dsdb.sql.types.sql_type import SqlType
from dsdb.sqlglot_copy import exp

Binding = tuple[str, Callable[[], object]]
"""A stored text, and the function that binds it."""
_CALL_IN_FROM = deferrable_pattern(r'(?:pg_proc\."\d+"|\bunnest\(|populate_record)', re.IGNORECASE)
"""The functions that may give rows of a named type."""
ROW_FUNCTIONS = ("pg_proc", "unnest", "populate_record", *[f"json{b}_populate_record{s}" for b in ("", "b") for s in ("", "set")])
"""The same, as whole words."""


def bindings(held: TableDescriptor | Member, binder: StatementBinder) -> Iterator[Binding]:
    """Yield all stored texts of an object."""
    defaults: list[tuple[str | None, SqlType]] = []
    if isinstance(held, TableDescriptor):
        yield from ((stored.text, partial(bind_stored, stored, held, binder)) for stored in texts_of(held))
    elif isinstance(held, DomainDescriptor):
        yield from ((check.expression, partial(binder.bind_domain_check, check.expression, held.base)) for check in held.checks)
        defaults = [(held.default, held.base)]
    elif isinstance(held, RoutineDescriptor):
        yield from [(held.body, partial(bind_stored_body, held, binder))] if held.is_standard_body else ()
        defaults = [(argument.default, argument.type) for argument in held.arguments]
    yield from ((text, partial(_bind_default, text, type_, binder)) for text, type_ in defaults if text)


def _bind_default(text: str, type_: SqlType, binder: StatementBinder) -> None:
    value = binder.bind_scalar(default_tree(text, binder.names), QueryScope((), ()), Use.DEFAULT.value)
    if value.type.is_row and type_.is_row:
        coerce_unchecked(value, type_)


def may_name(text: str, name: str) -> bool:
    """Tell whether a text may have a name after a dot."""
    spelt = re.escape(name.replace('"', '""'))
    return re.search(rf'\.\s*"?{spelt}(?![\w$])', text, re.IGNORECASE) is not None


def may_expand_rows(text: str) -> bool:
    """Tell whether a text may have a function in FROM whose columns are the fields of a row type."""
    return _CALL_IN_FROM.search(text.partition("FROM ")[2]) is not None


def follow_fields(
    type_: SqlType,
    fields: Mapping[str, str | None],
    users: Iterable[TableDescriptor | Member],
    editor: CatalogEditor,
    before: StatementBinder,
) -> None:
    """Let all texts of a database follow the changed fields of a type.  Raises ObjectInUseError, DependentObjectsError.

    fields: the old name of each present one, in their order; None for a new one.  users: the objects that may spell out its rows.
    before: binds with the old fields.
    """
    type_id, database_id = type_.row_type_id, before.database.database_id
    renames = {old: new for new, old in fields.items() if old is not None and old != new}
    reshaping = _reshaping(type_, fields, before)
    candidates = [*objects_naming(editor.catalog, database_id, [*renames, *ROW_FUNCTIONS]), *(users if reshaping else ())]
    for old in {key_of(each): each for each in candidates}.values():
        notes = _uses_of_fields(old, renames, before, is_reshaped=bool(reshaping))
        taken = {place for place, number in notes.selections.items() if number == type_id and renames}
        aliases = {place: alias for place, each in notes.function_columns.items() if (alias := _alias(each, type_id, fields))}
        constructors = [each for each in notes.constructors.values() if each.type_id == type_id]
        if (taken or aliases or reshaping) and (held := editor.current(old)) is not None:
            _Renaming(taken, renames, aliases, reshaping, constructors).change(held, editor)


def _reshaping(type_: SqlType, fields: Mapping[str, str | None], before: StatementBinder) -> Reshaping | None:
    """Return how the rows of a type change; None if all fields keep their places."""
    assert type_.fields is not None, type_
    old_names = type_.fields.names
    sources = [None if old is None else old_names.index(old) for old in fields.values()]
    return None if sources == list(range(len(old_names))) else Reshaping(type_, sources, before.names)


def _uses_of_fields(held: TableDescriptor | Member, renames: Mapping[str, str], before: StatementBinder, *, is_reshaped: bool) -> Notes:
    """Bind the texts of an object that the change may affect, and return the binder's notes."""
    with noting() as notes:
        for text, bind in bindings(held, before):
            if may_expand_rows(text) or any(may_name(text, name) for name in renames) or (is_reshaped and may_spell_rows(text)):
                with suppress(SqlError):  # it fails already, and the caller checks it again
                    bind()
    return notes


def _alias(item: FunctionColumns, type_id: int, fields: Mapping[str, str | None]) -> list[str]:
    """Return the name of a function in FROM, and the names that keep the meaning of its columns; [] if it does not have the type."""
    old_names, names = iter(item.names), list[str]()

    def unused(name: str) -> str:
        return next(each for number in count() if (each := f"{name}_{number}" if number else name) not in (*item.names, *names))

    for number, own in item.parts:
        seen = list(islice(old_names, len(own)))
        if number != type_id:
            names += seen
            continue
        for new, old in fields.items():
            names.append(seen[own.index(old)] if old is not None and old in own else unused(new))
    return [item.relation, *names, *old_names] if type_id in dict(item.parts) else []


class _Renaming:
    """Rewrites the texts of one object.  taken: the selections from rows of the type, as in `Notes.selections`.

    aliases: the `_alias` of functions in FROM, as in `Notes.function_columns`.  reshaping: None if the fields keep their places.
    constructors: those of rows of the type.
    """

    def __init__(
        self,
        taken: set[tuple[str, int]],
        renames: Mapping[str, str],
        aliases: Mapping[tuple[str, int], Sequence[str]],
        reshaping: Reshaping | None,
        constructors: Sequence[RowConstructor],
    ) -> None:
        self._taken, self._renames, self._aliases = taken, renames, aliases
        self._reshaping, self._constructors = reshaping, constructors if reshaping else ()
        self._texts = {text for text, _ in (*taken, *aliases, *[each.place for each in self._constructors])}

    def change(self, held: TableDescriptor | Member, editor: CatalogEditor) -> None:
        if isinstance(held, TableDescriptor):
            replace_dependent(editor, held, with_texts(held, partial(self._of_table, held)))
            return
        new, body = held, held.body if isinstance(held, RoutineDescriptor) else None
        if isinstance(held, RoutineDescriptor) and held.is_standard_body and self._may_change(held.body):
            new = with_changed_body(held, partial(self._rename, held.body))
            body = new.body
        new = new.with_texts(lambda text: text if text == body else self._text(text, is_query=False))
        if new != held:
            editor.put(new)
            editor.excused.add((new.KIND, new.object_id))

    def _may_change(self, text: str) -> bool:
        return text in self._texts or (self._reshaping is not None and self._reshaping.has_literals(text))

    def _of_table(self, table: TableDescriptor, stored: StoredText) -> str:
        new = self._text(stored.text, is_query=stored.use is Use.QUERY)
        if self._reshaping is None or new == stored.text or stored.use not in (Use.INDEX_KEY, Use.INDEX_PREDICATE):
            return new
        # A literal gains a field as the stored rows do.  After any other change, the keys of these rows may be wrong.
        if self._reshaping.dropped or stored.text in self._texts:
            raise DependentObjectsError(
                f'cannot change the fields of a type because an index or the partition key of "{table.name}" depends on them',
                hint="Drop the index first, and create it again afterwards.",
            )
        return new

    def _text(self, text: str, *, is_query: bool) -> str:
        if not self._may_change(text):
            return text
        root = exp.Paren(this=parse_query(text) if is_query else parse_expression(text))
        return exact_text(root.this.pop(), is_query=is_query) if self._rename(text, [root]) else text

    def _rename(self, text: str, trees: list[exp.Expr]) -> bool:
        """Change the fields in the trees of a text.  Outputs of queries keep their names.  Return whether there were any."""
        aliased = [(node, alias) for number, node in enumerate(function_items(trees)) if (alias := self._aliases.get((text, number)))]
        selections = enumerate(field_selections(trees))
        found = [node for number, node in selections if (text, number) in self._taken and node.name in self._renames]
        is_reshaped = False
        if self._reshaping is not None:
            is_reshaped = self._reshaping.change_constructors(trees, [each for each in self._constructors if each.place[0] == text])
            is_reshaped |= self._reshaping.change_literals(trees)
        items = [item for tree in trees for query in find_all(tree, exp.Select, exp.Returning) for item in query.expressions]
        names = [output_name(item, None) for item in items]
        for node in found:
            node.set("expression", identifier(self._renames[node.name], is_free=True))
        for item, name in reversed(list(zip(items, names))):
            if output_name(item, None) != name:
                item.replace(exp.Alias(alias=identifier(name))).set("this", item)
        for function, (relation, *columns) in aliased:
            function.set("alias", exp.TableAlias(this=identifier(relation), columns=list(map(identifier, columns))))
        return bool(found or aliased or is_reshaped)
