"""The names that only RETURNING has: the rows `old` and `new`, and the action, for merge_action() and xmax.

    a row of `Modify`     the written row, other columns │ old row │ new row │ action          the last three only if they are used

Invariants:
- A table, an alias or a routine's variable that is called `old` or `new` hides that row, as it did before these existed.
- Reading a column of either row needs the right to read that column of the table.
"""

from collections.abc import Iterator, Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.bind.facts import VARIABLE
from dsdb.sql.bind.queries.scope import QueryScope, Relation, RelationColumn, check_aliases
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.derived_calls import MERGE_ACTION
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.bind.writes.written_relation import WrittenRelation
from dsdb.sql.ir.rewriting import column_names, with_columns
from dsdb.sql.ir.scalars import Comparator, Scalar, case_of, column, constant
from dsdb.sql.parse.dialect.nodes import ROW_VERSIONS
from dsdb.sql.parse.trees import find_all
from dsdb.sql.types.sql_type import TEXT

_WITHOUT = {"old": "INSERT", "new": "DELETE"}
"""The action that lacks each row."""


class RowVersions:
    """These names for one statement.  returning: the parsed clause."""

    def __init__(self, state: QueryState, relation: WrittenRelation, returning: exp.Expr) -> None:
        self._relation, self._returning = relation, returning
        self._names = {
            word: {name: state.engine_name() for name in (*relation.source.positions, *relation.computed)} for word in ROW_VERSIONS
        }
        """For each row, its engine names by those of the written one."""
        self._action = RelationColumn(name=MERGE_ACTION, engine_name=state.engine_name(), type=TEXT, nullable=False)

    def scope(self, scope: QueryScope) -> QueryScope:
        """Add the names to a scope.  Raises DuplicateAliasError."""
        relations = [*scope.relations, *self._rows(scope)]
        if isinstance(self._returning.parent, exp.Insert):
            relations[0] = msgspec.structs.replace(relations[0], action=self._action)
        if isinstance(self._returning.parent, exp.Merge):
            relations.append(Relation(alias=MERGE_ACTION, columns=(self._action,)))
        check_aliases(relations)
        return QueryScope(relations, scope.visible, scope.parent, scope.ctes)

    def _rows(self, scope: QueryScope) -> Iterator[Relation]:
        written = self._relation.relation
        given = {word: self._returning.args[word].name for word in ROW_VERSIONS if self._returning.args.get(word)}
        taken = {*given.values(), *(each.alias for each in scope.relations)}
        taken |= {node.parts[0].name for node in find_all(self._returning, exp.Column) if VARIABLE.is_on(node)}
        for word, names in self._names.items():
            if word in given or word not in taken:
                own = [each for each in written.columns if each.engine_name in names]
                columns = tuple([msgspec.structs.replace(each, engine_name=names[each.engine_name], nullable=True) for each in own])
                yield msgspec.structs.replace(
                    written, alias=given.get(word, word), qualifier=(), columns=columns, is_extended=True, is_version=True
                )

    def columns(self, outputs: Sequence[Scalar]) -> tuple[str, ...]:
        """Return the further columns of `Modify`; none if some outputs use none."""
        names = (*[own[name] for own in self._names.values() for name in self._relation.source.positions], self._action.engine_name)
        return () if column_names(outputs).isdisjoint(names) else names

    def read(self, outputs: Sequence[Scalar]) -> set[str]:
        """Return the engine names of the written row whose old or new values some outputs use."""
        used = column_names(outputs)
        found = {name for own in self._names.values() for name, other in own.items() if other in used}
        if (notes := current_notes()) is not None:
            notes.used |= found
        return found

    def expanded(self, output: Scalar) -> Scalar:
        """Return an output with expressions in place of the computed columns of views."""
        values, action = dict[str, Scalar](), column(self._action.engine_name, TEXT, nullable=False)
        for word, names in self._names.items() if self._relation.computed else ():
            row = {each.engine_name: column(names[each.engine_name], each.type, nullable=True) for each in self._relation.source.columns}
            for name, value in self._relation.computed.items():
                exists = compare(Comparator.NE, action, constant(_WITHOUT[word], TEXT))
                values[names[name]] = case_of([(exists, with_columns(value, row))], constant(None, value.type), value.type)
        return with_columns(output, values) if values else output


def may_use_versions(returning: exp.Expr) -> bool:
    """Tell whether a parsed RETURNING may name `old`, `new` or the action.  Most do not, and are bound without them."""
    if isinstance(returning.parent, exp.Merge) or any(map(returning.args.get, ROW_VERSIONS)):
        return True
    return any(node.parts[0].name in ROW_VERSIONS or node.name == "xmax" for node in find_all(returning, exp.Column))
