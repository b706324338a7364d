"""The operations that the explorer knows.  Each module lists its own in `SUBJECTS`."""

from tests.sim.explorer.subject import Subject
from tests.sim.explorer.subjects import bulk_writes, queries, ranges, schema_changes, transactions

_MODULES = (transactions, bulk_writes, schema_changes, ranges, queries)
SUBJECTS: dict[str, type[Subject]] = {subject.name: subject for module in _MODULES for subject in module.SUBJECTS}
