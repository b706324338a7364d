"""Removes objects of any kinds together with what depends on them, or refuses if CASCADE is missing.

Invariants:
- After `remove_objects`, nothing in the catalogue names a removed object.
- An object that depends automatically on a removed one needs no CASCADE, and is not reported.
- The user needs no rights on the objects that CASCADE reaches.
- Reports have PostgreSQL's order: each dependent object, oldest first, is followed by its own.
"""

from collections.abc import Iterator, Sequence

from dsdb.sql.catalog.catalog import pause_after
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.ddl.core.objects import NORMAL, CatalogObject, DependencyGraph
from dsdb.sql.errors import DependentObjectsError
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.plurals import counted

SHOWN_MAX = 100
"""Dependent objects that an error or notice names, as in PostgreSQL."""


async def remove_objects(
    targets: Sequence[CatalogObject], graph: DependencyGraph, editor: CatalogEditor, *, cascade: bool
) -> tuple[Notice, ...]:
    """Remove objects and, with CASCADE, what depends on them.  Return notices.  Raises DependentObjectsError."""
    reached, silent = await _reached(targets, graph)
    reported = [(each, needed) for each, needed in reached if each.key not in silent]
    if reported and not cascade:
        detail = _shown([f"{each.description} depends on {needed.description}" for each, needed in reported])
        raise dependents_error(targets[0].description if len(targets) == 1 else None, detail)
    # Whole objects go first, so that nothing edits the parts of a table that is dropped anyway.  Columns go last, after their indexes.
    for count, each in enumerate(sorted([each for each, _ in reached], key=lambda each: (not each.object_id, each.is_column)), 1):
        await pause_after(count)
        each.remove(editor)
        editor.excused.add(each.stored_in)
    lines = [f"drop cascades to {each.description}" for each, _ in reported]
    if len(lines) > 1:
        lines = [f"drop cascades to {len(lines)} other objects\nDETAIL:  {_shown(lines)}"]
    return tuple(map(Notice, lines))


def dependents_error(dropped: str | None, detail: str) -> DependentObjectsError:
    """Return the error for a missing CASCADE.  dropped: the description of the object; None for several."""
    message = f"cannot drop {dropped or 'desired object(s)'} because other objects depend on {'it' if dropped else 'them'}"
    return DependentObjectsError(message, detail=detail, hint="Use DROP ... CASCADE to drop the dependent objects too.")


async def _reached(
    targets: Sequence[CatalogObject], graph: DependencyGraph
) -> tuple[list[tuple[CatalogObject, CatalogObject]], set[tuple[object, ...]]]:
    """Return the targets and all their dependents, each with the object that leads to it; and the keys of those not to report.

    As PostgreSQL's findDependentObjects does, it visits the newest dependents first, lists each after its own, and reverses the list.
    """
    found: list[tuple[CatalogObject, CatalogObject]] = []
    silent, seen = {each.key for each in targets}, set[tuple[object, ...]]()
    path: list[tuple[CatalogObject, Iterator[tuple[CatalogObject, str]]]] = []

    def visit(each: CatalogObject) -> None:
        if each.key not in seen:
            seen.add(each.key)
            path.append((each, reversed(graph.dependents(each))))

    await graph.prepare()
    for target in targets:
        visit(target)
        while path:
            dependent, deptype = next(path[-1][1], (None, NORMAL))
            if dependent is None:
                done = path.pop()[0]
                found.append((done, path[-1][0] if path else done))
                await pause_after(len(found))
                continue
            if deptype != NORMAL:
                silent.add(dependent.key)
            visit(dependent)
    return found[::-1], silent


def _shown(lines: Sequence[str]) -> str:
    more = [f"and {counted(len(lines) - SHOWN_MAX, 'other object')}"] if len(lines) > SHOWN_MAX else []
    return "\n".join([*lines[:SHOWN_MAX], *more])
