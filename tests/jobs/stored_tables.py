"""Runs statements at a node, and looks at the rows and holds that its tables leave."""

from dsdb.jobs import VersionHolds
from dsdb.node.node import Node
from dsdb.node.parts import NodeParts
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.engine import Family
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import TABLE_PREFIX, prefix_end


async def execute(node: Node, text: str) -> list[tuple[object, ...]]:
    assert node.parts is not None
    (statement,) = node.parts.executor.prepare(text)
    result = await node.parts.executor.run(SessionState(), statement, [])
    return result.rows or []


def stored_rows(engine: MemoryEngine) -> int:
    return sum(len(keys) for keys, _ in engine.scan(Family.DELTA, TABLE_PREFIX, prefix_end(TABLE_PREFIX)))


def holds_of(parts: NodeParts, age_s: float) -> VersionHolds:
    return VersionHolds(parts.transactions.begin, parts.activity.oldest_reads, age_s=age_s)
