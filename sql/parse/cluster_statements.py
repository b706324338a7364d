"""Parses statements that administer the cluster: node states, scattering of ranges, cluster settings, jobs, sessions.

ALTER NODE 3 SET STATE draining | decommissioning | active
ALTER TABLE t SCATTER                ALTER RANGE 17 SCATTER
SET CLUSTER SETTING name = value     RESET CLUSTER SETTING name
SHOW CLUSTER SETTING name            SHOW [ALL] CLUSTER SETTINGS       SHOW JOBS
CANCEL JOB 17                        CANCEL STATEMENT 3000000017          CANCEL SESSION 3000000017
"""

import msgspec
from sqlglot.tokenizer_core import Token

from dsdb.sql.parse.word_reader import TableName, Words, keyword

NODE_STATES = ("active", "decommissioning", "draining")
"""States that ALTER NODE can set."""


class AlterNodeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER NODE n SET STATE state."""

    node_id: int
    state: str


class ScatterStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER TABLE t SCATTER, or ALTER RANGE n SCATTER."""

    table: TableName | None = None
    range_id: int | None = None


class SetClusterStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SET CLUSTER SETTING name = value.  value: None for RESET."""

    name: str
    value: str | None


class ShowClusterStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SHOW CLUSTER SETTING name.  name: None for all."""

    name: str | None = None


class CancelJobStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CANCEL JOB n."""

    job_id: int


class CancelSessionStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CANCEL SESSION pid ends a session (is_ended).  CANCEL STATEMENT pid cancels only its running statement."""

    pid: int
    is_ended: bool


ClusterStatement = (
    CancelJobStatement | CancelSessionStatement | AlterNodeStatement | ScatterStatement | SetClusterStatement | ShowClusterStatement
)


def parse_cluster(words: Words, verb: str) -> ClusterStatement | None:
    """Parse one of these statements.  Return None if the words are another statement.  Raises SqlSyntaxError."""
    if verb == "ALTER":
        if words.take("NODE"):
            return _alter_node(words)
        if words.take("RANGE"):
            scatter = ScatterStatement(range_id=words.integer())
            words.expect("SCATTER")
            words.end()
            return scatter
        if len(words.tokens) > 3 and keyword(words.tokens[-1]) == "SCATTER" and words.take("TABLE"):
            scatter = ScatterStatement(table=words.name())
            words.expect("SCATTER")
            words.end()
            return scatter
    elif verb == "CANCEL":
        is_ended = words.take("SESSION")
        if is_ended or words.take("STATEMENT") or words.take("QUERY"):
            cancelled = CancelSessionStatement(pid=words.integer(), is_ended=bool(is_ended))
            words.end()
            return cancelled
        words.expect("JOB")
        cancel = CancelJobStatement(job_id=words.integer())
        words.end()
        return cancel
    elif verb in ("SET", "RESET") and words.take("CLUSTER", "SETTING"):
        return _set(words, verb)
    elif verb == "SHOW":
        if words.take("ALL", "CLUSTER", "SETTINGS") or words.take("CLUSTER", "SETTINGS"):
            words.end()
            return ShowClusterStatement()
        if words.take("CLUSTER", "SETTING"):
            show = ShowClusterStatement(name=words.word())
            words.end()
            return show
    return None


def _alter_node(words: Words) -> AlterNodeStatement:
    node_id = words.integer()
    words.expect("SET", "STATE")
    words.take("=") or words.take("TO")
    if words.peek_value().lower() not in NODE_STATES:
        raise words.error()
    state = words.peek_value().lower()
    words.index += 1
    words.end()
    return AlterNodeStatement(node_id=node_id, state=state)


def _set(words: Words, verb: str) -> SetClusterStatement:
    name = words.word()
    if verb == "RESET":
        words.end()
        return SetClusterStatement(name=name, value=None)
    if not (words.take("=") or words.take("TO")):
        raise words.error()
    rest: list[Token] = words.tokens[words.index :]
    if not rest:
        raise words.error()
    if len(rest) == 1 and keyword(rest[0]) == "DEFAULT":
        return SetClusterStatement(name=name, value=None)
    return SetClusterStatement(name=name, value="".join(token.text for token in rest))
