"""The operations that the explorer knows.  Each module lists its own in `SUBJECTS`."""

from tests.sim.explorer.subject import Subject
from tests.sim.explorer.subjects import backups, bulk_writes, change_feeds, jobs, queries, ranges, replication, schema_changes, transactions

_MODULES = (transactions, bulk_writes, schema_changes, ranges, queries, jobs, backups, change_feeds, replication)
SUBJECTS: dict[str, type[Subject]] = {subject.name: subject for module in _MODULES for subject in module.SUBJECTS}
