"""Parses statements that administer the cluster: node states, scattering of ranges, cluster settings, jobs, sessions.

ALTER NODE 3 SET STATE draining | decommissioning | active
ALTER TABLE t SCATTER                ALTER RANGE 17 SCATTER
SET CLUSTER SETTING name = value     RESET CLUSTER SETTING name
SHOW CLUSTER SETTING name            SHOW [ALL] CLUSTER SETTINGS       SHOW JOBS
CANCEL JOB 17                        CANCEL STATEMENT 3000000017          CANCEL SESSION 3000000017
"""

import msgspec

from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.session.settings import take_setting_value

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


def parse_alter_node(parser: Parser) -> AlterNodeStatement:
    """Parse ALTER NODE."""
    node_id = parser.integer()
    parser.expect("SET", "STATE")
    parser.take_one("=", "TO")
    if parser.peek_value().lower() not in NODE_STATES:
        raise parser.error()
    state = parser.peek_value().lower()
    parser.index += 1
    return AlterNodeStatement(node_id=node_id, state=state)


def parse_alter_range(parser: Parser) -> ScatterStatement:
    """Parse ALTER RANGE."""
    range_id = parser.integer()
    parser.expect("SCATTER")
    return ScatterStatement(range_id=range_id)


def parse_cancel(parser: Parser) -> CancelJobStatement | CancelSessionStatement:
    """Parse CANCEL."""
    kind, number = parser.expect_one("JOB", "SESSION", "STATEMENT", "QUERY"), parser.integer()
    return CancelJobStatement(job_id=number) if kind == "JOB" else CancelSessionStatement(pid=number, is_ended=kind == "SESSION")


def take_setting_name(parser: Parser) -> str:
    """Take the name of a cluster setting.  None has a dot, but such a name is no syntax error."""
    name = parser.word()
    while parser.take("."):
        name += f".{parser.word()}"
    return name


def parse_set_cluster(parser: Parser) -> SetClusterStatement:
    """Parse SET CLUSTER SETTING."""
    name = take_setting_name(parser)
    parser.expect_one("=", "TO")
    return SetClusterStatement(name=name, value=None if parser.take("DEFAULT") else take_setting_value(parser))


class CheckpointStatement(msgspec.Struct, frozen=True):
    """CHECKPOINT."""
