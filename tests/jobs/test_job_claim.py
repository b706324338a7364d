"""Nothing that a job begins through its claim has an effect once another run has the job, and heartbeats do not disturb it."""

import msgspec
import pytest

from dsdb.jobs.job_claim import Effects, JobClaim
from dsdb.sql.catalog.jobs.claims import Claim, ClaimLostError
from dsdb.sql.errors import CannotConnectNowError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.keys import system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.state import TxnState
from tests.jobs.one_node import on_one_node, run
from tests.node.hosts import Host
from tests.sim.mutants.planting import nothing

TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 20), 0; ALTER TABLE t SPLIT AT VALUES (10)"
STATE = "SELECT (SELECT sum(n) FROM t), (SELECT count(*) FROM pg_class WHERE relname = 'u')"
WRITES = {
    "one range": "UPDATE t SET n = 1 WHERE id = 1",
    "two ranges": "UPDATE t SET n = 1 WHERE id IN (1, 20)",
    "without a read": "INSERT INTO t VALUES (21, 1)",
    "flushed": "UPDATE t SET n = 1",
    "serializable": "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE t SET n = 1 WHERE id = 1; COMMIT",
    "read committed": "BEGIN ISOLATION LEVEL READ COMMITTED; UPDATE t SET n = 1 WHERE id = 1; COMMIT",
    "routine": "DO $$ BEGIN UPDATE t SET n = 1 WHERE id = 1; COMMIT; END $$",
    "catalogue": "CREATE TABLE u ()",
    "catalogue, in a block": "BEGIN; CREATE TABLE u (); COMMIT",
}


class Row(msgspec.Struct, frozen=True):
    name: str = "test"
    key: bytes = system_key("test job")
    node_id: int = 0
    beat: Timestamp = MIN_TIMESTAMP


async def new_job(host: Host) -> JobClaim[Row]:
    txn = host.parts.services.begin()
    txn.put(Row().key, msgspec.msgpack.encode(Row()))
    await txn.commit()
    return await adopt(host, Row())


async def adopt(host: Host, row: Row) -> JobClaim[Row]:
    claim = JobClaim(row, host.parts.services, host.parts.planner)
    assert await claim.take(lambda _: {})
    return claim


async def run_in(claim: JobClaim[Row], text: str) -> None:
    session = SessionState()
    try:
        for statement in claim.executor.prepare(text):
            await claim.executor.run(session, statement, [])
    finally:
        await claim.executor.end(session)


@pytest.mark.parametrize("write", WRITES)
def test_only_the_latest_run_commits(write: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # The former run has passed this point before it was paused.
    monkeypatch.setattr(Claim, "confirm", nothing)
    monkeypatch.setattr(TxnState, "is_full", property(lambda txn: write == "flushed" and len(txn.buffer) >= 12))

    async def test(host: Host) -> None:
        await run(host, TABLE)
        before, former = await run(host, STATE), await new_job(host)
        latest = await adopt(host, former.row)
        with pytest.raises(CannotConnectNowError, match="another run has adopted it"):
            await run_in(former, WRITES[write])
        assert former.scope.cancel_called
        assert await run(host, STATE) == before
        await run_in(latest, WRITES[write])
        assert await run(host, STATE) != before

    on_one_node(test)()


@on_one_node
async def test_heartbeats_do_not_conflict_with_a_long_transaction(host: Host) -> None:
    claim = await new_job(host)
    txn, key = claim.services.begin(), system_key("test data")
    await txn.get([key])
    txn.put(key, b"written")
    await claim.store()
    assert await host.parts.services.begin().get([key]) == [None]
    assert await txn.commit() > claim.row.beat


@on_one_node
async def test_a_former_run_begins_no_statement_and_no_effect(host: Host) -> None:
    await run(host, "CREATE SEQUENCE s")
    former, done = await new_job(host), []

    def effects() -> Effects:
        yield
        done.append("sent")

    latest = await adopt(host, former.row)
    with pytest.raises(CannotConnectNowError, match="could not confirm"):
        await run_in(former, "SELECT nextval('s')")
    with pytest.raises(ClaimLostError):
        await former.perform(effects())
    await former.release()
    assert (await run(host, "SELECT nextval('s')"), done) == ([(1,)], [])
    await latest.perform(effects())
    assert done == ["sent"]
