"""A migration commits although a lease moves under its commit.  Other transactions are replayed then, but it cannot be."""

import pytest

import dsdb
from dsdb.kv.intent_requests import TxnStatus
from dsdb.sql.catalog.catalog_rows import VERSION_KEY
from dsdb.txn import transaction
from dsdb.txn.port_errors import lost_error


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_a_migration_commits_again(mode: str, monkeypatch: pytest.MonkeyPatch) -> None:
    commit_writes, left = transaction.commit_writes, [1, 2]

    async def disturbed(txn, deadline):
        if left and VERSION_KEY in txn.buffer.by_key and any(write.value and b"noted" in write.value for write in txn.buffer.writes()):
            left.pop()
            raise lost_error(TxnStatus.GONE)
        return await commit_writes(txn, deadline)

    with dsdb.connect(autocommit=True) as db:
        db.execute(f"SET isolation_mode = {mode}; CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)")
        db.execute("BEGIN; ALTER TABLE t ADD note text; UPDATE t SET n = n + 1, note = 'noted'; CREATE INDEX ON t (n)")
        monkeypatch.setattr(transaction, "commit_writes", disturbed)
        db.execute("COMMIT")
        assert not left
        assert db.execute("SELECT * FROM t WHERE n = 2").fetchall() == [(1, 2, "noted")]
