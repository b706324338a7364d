"""Shows the work on a new index in pg_stat_progress_create_index."""

from collections.abc import Iterator
from contextlib import contextmanager

from dsdb.sql.catalog.transition import Work, WorkKind
from dsdb.sql.ddl.schema.table_changes.work_parts import WorkParts
from dsdb.sql.ports.counters import Command, Counters, Progress

_BUILDING, _VALIDATING = "building index", "index validation: scanning table"
_PHASES = {WorkKind.LOAD_INDEX: _BUILDING, WorkKind.FILL_INDEX: _BUILDING, WorkKind.VALIDATE_INDEX: _VALIDATING}


@contextmanager
def index_progress(work: Work, database: str, table_id: int, parts: WorkParts, counters: Counters) -> Iterator[None]:
    """Show a piece of work, if it concerns an index, with the rows that its parts read."""
    if work.kind not in _PHASES:
        yield
        return
    note, progress = parts.note, Progress(Command.CREATE_INDEX, database, table_id, int(work.object), _PHASES[work.kind])

    def note_both(rows: int) -> None:
        progress.rows += rows
        note(rows)

    parts.note = note_both
    try:
        with counters.showing(progress):
            yield
    finally:
        parts.note = note
