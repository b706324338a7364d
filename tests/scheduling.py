"""Distributes the tests among pytest's workers, which each take one file after another.

All tests of real processes go to one worker, because they mostly wait and leave the CPU to others.  Simulations are distributed one by one.

Even three workers often wait at the same time, but a fourth like them would delay the tests that run in real time.  So the fourth is a
spare: it has a low priority and takes only simulations, which no delay can change.  The others then take those last.
"""

from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

PROCESSES = "tests/cluster/"
SIMULATORS = "tests/sim/"
SIMULATIONS = (SIMULATORS, "tests/storage/columnar/test_columnar_model.py")
SPARE = "gw3"
SPARE_NICENESS = 10
"""Leaves it a tenth of a busy core, so that its tests end within their time limit."""


class Scheduling(LoadFileScheduling):
    @property
    def nodes(self) -> list[WorkerController]:
        """The spare is last, because the last workers are stopped if there are fewer files than workers."""
        return sorted(super().nodes, key=_is_spare)

    def _split_scope(self, nodeid: str) -> str:
        if nodeid.startswith(SIMULATIONS):
            return nodeid
        return PROCESSES if nodeid.startswith(PROCESSES) else super()._split_scope(nodeid)

    def _assign_work_unit(self, node: WorkerController) -> None:
        if any(map(_is_spare, self.nodes)):
            if preferred := next((scope for scope in self.workqueue if scope.startswith(SIMULATIONS) == _is_spare(node)), None):
                self.workqueue.move_to_end(preferred, last=False)
            elif _is_spare(node):
                node.shutdown()
                return
        super()._assign_work_unit(node)


def _is_spare(node: WorkerController) -> bool:
    return node.gateway.id == SPARE
