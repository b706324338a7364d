"""Runs stages of a query across nodes.

gather.py      splits a leaf stage by the nodes that lead its ranges, and merges their rows; start here
fragment.py    one node's part of a stage
scanning.py    reads ranges of this node as Arrow
local_scan.py  reads all rows of a query at the gateway, from its own replicas
exchange.py    repartitions rows between nodes, for joins, groups, windows and sorts of large tables
leaders.py     finds the leaders of very many ranges with few messages
survey.py      samples tables for their statistics
failures.py    how errors of a fragment travel to the gateway
"""

from dsdb.flow.exchange import JOIN_PARTS, PART, ExchangeBuffers, PartJoiner
from dsdb.flow.fragment import FRAGMENT, FragmentRequest, FragmentRunner
from dsdb.flow.gather import Gatherer
from dsdb.flow.leaders import LEADERS, LeaderLookup
from dsdb.flow.local_scan import LocalReader
from dsdb.flow.scanning import ScanSource
from dsdb.flow.survey import SURVEY, Surveyor, SurveyRunner

__all__ = [
    "FRAGMENT",
    "JOIN_PARTS",
    "LEADERS",
    "PART",
    "SURVEY",
    "ExchangeBuffers",
    "FragmentRequest",
    "FragmentRunner",
    "Gatherer",
    "LeaderLookup",
    "LocalReader",
    "PartJoiner",
    "ScanSource",
    "SurveyRunner",
    "Surveyor",
]
