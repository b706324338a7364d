"""Counts from the run of a query, for EXPLAIN ANALYZE."""

from dsdb.sql.plan.strategy import Strategy
from dsdb.sql.ports.stages import PythonCalls, StageReport


class QueryReport:
    """Counts of its stages, by input name, and of the gateway's query."""

    def __init__(self) -> None:
        self.stages: dict[str, StageReport] = {}
        self.strategy: Strategy | None = None
        """The strategy by which the query ran in the end, unless it streamed."""
        self.broken: list[str] = []
        """Why graphs of stages broke off before."""
        self.gathered_rows: dict[str, int] = {}
        self.gathered_bytes = 0
        self.bytes_in_files = 0
        self.engine_s = 0.0
        self.python_calls: tuple[PythonCalls, ...] = ()

    def stage(self, name: str) -> StageReport:
        """Return the report of a stage, for it to fill."""
        return self.stages.setdefault(name, StageReport())
