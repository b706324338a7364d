"""Finds the standard bodies that name a constraint in ON CONFLICT ON CONSTRAINT, and lets them follow its new name."""

from collections.abc import Iterator, Sequence

from sqlglot import exp

from dsdb.sql.bind.definitions.standard_bodies import with_changed_body
from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.stored.reading import body_statements
from dsdb.sql.bind.stored.references import reference_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.parse.trees import find_all
from dsdb.sql.parse.writes import target_of

Target = tuple[int, str]
"""The id of a table, and the name of its constraint."""


def conflict_targets(routine: RoutineDescriptor) -> list[Target]:
    """Return the constraints that a body names, in its order."""
    if not routine.is_standard_body or "ON CONSTRAINT" not in routine.body:
        return []
    trees = [each.tree for each in body_statements(routine.body, routine.references) if isinstance(each.tree, exp.Expr)]
    found = []
    for clause in _clauses(trees):
        reference = reference_of(target_of(clause.parent or clause))
        assert reference is not None, "a stored body has one for each table"
        found.append((reference.table_id, clause.args["constraint"].name))
    return found


def _clauses(trees: Sequence[exp.Expr]) -> Iterator[exp.OnConflict]:
    return (clause for tree in trees for clause in find_all(tree, exp.OnConflict) if clause.args.get("constraint"))


def follow_constraint(table: TableDescriptor, old: str, new: str, editor: CatalogEditor) -> None:
    """Give a constraint its new name in all bodies."""
    for routine in editor.catalog.members(table.database_id):
        if isinstance(routine, RoutineDescriptor) and (table.table_id, old) in conflict_targets(routine):
            editor.put(_renamed(routine, (table.table_id, old), new))
            editor.excused.add((routine.KIND, routine.routine_id))


def _renamed(routine: RoutineDescriptor, target: Target, new: str) -> RoutineDescriptor:
    def rename(trees: list[exp.Expr]) -> None:
        for clause, named in zip(list(_clauses(trees)), conflict_targets(routine)):
            if named == target:
                clause.set("constraint", identifier(new))

    return with_changed_body(routine, rename)
