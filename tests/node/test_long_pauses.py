"""A node stands still for longer than its lease on locks: in a garbage collection of its program, or while a laptop sleeps."""

import math
import sys
from contextlib import closing

import psycopg
import pytest

from bench.calls.lockstep import Lockstep
from bench.calls.tracing import Tracer
from dsdb.sql.locks import keeper

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the nodes need a poller")


def test_locks_outlast_pauses_until_another_node_joins(tmp_path, monkeypatch):
    # A renewal would mostly come before the node looks for abandoned leases.
    monkeypatch.setattr(keeper, "RENEW_S", math.inf)

    def pause():
        with lockstep.standing_still():
            lockstep.clock.time_s += 3 * keeper.HOLD_S
            lockstep.wait_idle(1.5)

    with closing(Lockstep(tmp_path, Tracer())) as lockstep:
        url = f"postgresql://root@{lockstep.start_node('first').node.address}/defaultdb"
        with psycopg.connect(url, autocommit=True) as holder, psycopg.connect(url, autocommit=True) as other:
            holder.execute("CREATE TABLE t (id int PRIMARY KEY)")
            holder.execute("SELECT pg_advisory_lock(1)")
            lockstep.wait_idle(1.5)
            for number in range(4):
                pause()
                holder.execute("INSERT INTO t VALUES (%s)", [number])
                assert other.execute("SELECT pg_try_advisory_lock(1)").fetchone() == (False,)
            lockstep.start_node("second")
            pause()
            with pytest.raises(psycopg.OperationalError):
                holder.execute("SELECT 1")
