"""The operations that the explorer knows.  Each module lists its own in `SUBJECTS`."""

from tests.sim.explorer.subject import Subject
from tests.sim.explorer.subjects import transactions

_MODULES = (transactions,)
SUBJECTS: dict[str, type[Subject]] = {subject.name: subject for module in _MODULES for subject in module.SUBJECTS}
