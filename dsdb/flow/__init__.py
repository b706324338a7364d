"""Runs stages of a query across nodes.

gather.py      splits a leaf stage by the nodes that lead its ranges, and merges their rows; start here
fragment.py    one node's part of a leaf stage
graph.py       runs the stages of a large query, which read each other's rows, on all nodes
shares.py      divides such a stage among the nodes
task.py        one node's part of it
exchange.py    keeps the rows of a task until others have fetched them
scanning.py    reads ranges of this node as Arrow
local_scan.py  reads this node's replicas, also of ranges that others lead
leaders.py     finds the leaders of very many ranges with few messages
survey.py      samples tables for their statistics
failures.py    how errors of a fragment or task travel to the gateway
"""

from dsdb.flow.exchange import FETCH, RELEASE, RUNNING_QUERIES, KeptRows
from dsdb.flow.fragment import FRAGMENT, FragmentRequest, FragmentRunner
from dsdb.flow.gather import Gatherer
from dsdb.flow.graph import GraphRunner
from dsdb.flow.leaders import LEADERS, LeaderLookup
from dsdb.flow.local_scan import LocalReader
from dsdb.flow.scanning import ScanSource
from dsdb.flow.survey import SURVEY, Surveyor, SurveyRunner
from dsdb.flow.task import RUN_TASK, TaskRunner

__all__ = [
    "FETCH",
    "FRAGMENT",
    "LEADERS",
    "RELEASE",
    "RUNNING_QUERIES",
    "RUN_TASK",
    "SURVEY",
    "FragmentRequest",
    "FragmentRunner",
    "Gatherer",
    "GraphRunner",
    "KeptRows",
    "LeaderLookup",
    "LocalReader",
    "ScanSource",
    "SurveyRunner",
    "Surveyor",
    "TaskRunner",
]
