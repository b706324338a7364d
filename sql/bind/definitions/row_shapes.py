"""Rewrites the rows that stored texts spell out, when their type gains or loses a field.

    ADD ATTRIBUTE c        '(1,x)'::pair  ─▶  '(1,x,)'::pair        ROW(a, b)::pair  ─▶  ROW(a, b, NULL)::pair
    DROP ATTRIBUTE a       '(1,x)'::pair  ─▶  '(x)'::pair           ROW(a, b)::pair  ─▶  ROW(b)::pair

A stored literal always has a cast, which tells its type.  Only the binder knows the type of a constructor.

Not here: finding and replacing the texts (`field_renames`).
"""

from collections.abc import Iterable, Sequence

from dsdb.sql.bind.stored.notes import RowConstructor
from dsdb.sql.bind.stored.object_names import resolve_types, stored_types, type_of_name
from dsdb.sql.bind.stored.reading import row_constructors
from dsdb.sql.catalog.code.named_types import contains_type
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.texts import type_ids_in
from dsdb.sql.errors import DependentObjectsError
from dsdb.sql.ir.properties import has_set_calls
from dsdb.sql.ir.rewriting import has_query, nodes_in
from dsdb.sql.ir.scalars import AggregateCall, Scalar
from dsdb.sql.parse.dialect.nodes import without_parentheses
from dsdb.sql.parse.trees import copy_of, find_all
from dsdb.sql.types.array_format import items_of_text, text_of_items
from dsdb.sql.types.record_format import fields_of_text, text_of_fields
from dsdb.sql.types.sql_type import SqlType
from dsdb.sqlglot_copy import exp
from dsdb.storage.arrays import map_items


def may_spell_rows(text: str) -> bool:
    """Tell whether a text may have a row constructor, or a literal of a user's type."""
    return "," in text or "ROW(" in text or bool(type_ids_in(text))


class Reshaping:
    """A change of the fields of a row type.  sources: the old place of each present field; None for a new one.

    names: find the types as they were before the change.
    """

    def __init__(self, old: SqlType, sources: Sequence[int | None], names: Names) -> None:
        assert old.fields is not None, old
        self._old, self._old_count, self._sources, self._names = old, len(old.fields.names), sources, names
        self.dropped = [at for at in range(self._old_count) if at not in sources]
        """The old places of the dropped fields."""

    def has_literals(self, text: str) -> bool:
        """Tell whether a text names the type, or one that contains it."""
        types = map(self._names.type_by_id, type_ids_in(text))
        return any(each is not None and contains_type(each, self._old.row_type_id) for each in types)

    def change_literals(self, trees: Sequence[exp.Expr]) -> bool:
        """Rewrite the literals in the trees of a text.  Return whether there were any."""
        is_changed = False
        for cast in [node for tree in trees for node in find_all(tree, exp.Cast)]:
            literal = without_parentheses(cast.this)
            if literal.is_string and (type_ := self._type_of(cast)) is not None and contains_type(type_, self._old.row_type_id):
                literal.set("this", self._literal(literal.name, type_))
                is_changed = True
        return is_changed

    def _type_of(self, cast: exp.Cast) -> SqlType | None:
        resolved = exp.Cast(this=exp.Null(), to=copy_of(cast.to))
        resolve_types(resolved, stored_types(None, self._names))
        return type_of_name(resolved.to)

    def _literal(self, text: str, type_: SqlType) -> str:
        if not contains_type(type_, self._old.row_type_id):
            return text
        if (element := type_.element) is not None:
            return text_of_items(map_items(lambda item: self._literal(item, element), items_of_text(text)))
        if type_.row_type_id == self._old.row_type_id:
            fields = fields_of_text(text, self._old_count)
            return text_of_fields([None if at is None else fields[at] for at in self._sources])
        assert type_.fields is not None, type_
        pairs = zip(fields_of_text(text, len(type_.fields.types)), type_.fields.types)
        return text_of_fields([None if field is None else self._literal(field, own) for field, own in pairs])

    def change_constructors(self, trees: Sequence[exp.Expr], noted: Iterable[RowConstructor]) -> bool:
        """Rewrite some constructors in the trees of a text.  Return whether there were any.  Raises DependentObjectsError."""
        nodes, by_place = row_constructors(trees), {each.place[1]: each for each in noted}
        for place, constructor in by_place.items():
            node = nodes[place]
            if len(node.expressions) != self._old_count or not all(_is_droppable(constructor.items[at]) for at in self.dropped):
                raise DependentObjectsError(
                    f"cannot alter type {self._old} because a definition computes its fields by a star, a sub-query or an aggregate",
                    hint="Drop the definition first, and create it again afterwards.",
                )
            items = [exp.Null() if at is None else node.expressions[at] for at in self._sources]
            node.replace(exp.Anonymous(this="row", expressions=items))
        return bool(by_place)


def _is_droppable(item: Scalar) -> bool:
    """Tell whether a query keeps its tables and its number of rows without an item."""
    return not (has_query(item) or has_set_calls([item]) or any(isinstance(node, AggregateCall) for node in nodes_in(item)))
