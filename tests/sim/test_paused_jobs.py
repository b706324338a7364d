"""A node that pauses just before a job's effect outside the cluster, until another node has the job, does not begin that effect."""

from pathlib import Path
from typing import Any

import pytest
import trio

from dsdb.backup import service
from dsdb.env import Address
from dsdb.jobs.backup_schedules import BackupSchedules
from dsdb.jobs.cron_jobs import _Run
from dsdb.sql.catalog.jobs.claims import Claim
from tests.jobs.test_row_ttl import run
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.sim.simulated_time import freezer
from tests.sim.test_cron_sim import FAULT_S, ignore_lost_claims

SCHEDULE = "CREATE SCHEDULE s FOR BACKUP INTO '{}' RECURRING '@yearly'; ALTER BACKUP SCHEDULE s EXECUTE IMMEDIATELY"
CRON_JOB = "CREATE EXTENSION pg_cron; SELECT cron.schedule('5 seconds', $$BACKUP INTO '{}'$$)"


@pytest.mark.long
@pytest.mark.parametrize(
    ("text", "owner", "step"),
    [(SCHEDULE, BackupSchedules, "_made_before"), (CRON_JOB, _Run, "_record_start"), (SCHEDULE, Claim, "guard")],
    ids=["a schedule", "scheduled SQL", "after the claim was read"],
)
def test_the_former_node_begins_no_backup(text: str, owner: type, step: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first, is_paused, backups_at = Host("a", Address("10.0.0.1", 7432)), trio.Event(), []
    last_step, backup = getattr(owner, step), service.Backup

    async def pause_after(*arguments: Any, **options: Any) -> Any:
        result = await last_step(*arguments, **options)
        if not is_paused.is_set():
            is_paused.set()
            freezer().freeze(first.task)
            await trio.lowlevel.checkpoint()
        return result

    def note_backup(*arguments: Any) -> Any:
        task = trio.lowlevel.current_task()
        while task is not first.task and task.parent_nursery is not None:
            task = task.parent_nursery.parent_task
        backups_at.append("first" if task is first.task else "next")
        return backup(*arguments)

    async def body(hosts: Hosts) -> None:
        await hosts.start(first)
        others = [await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), first) for at, name in ((2, "b"), (3, "c"))]
        await until(lambda: has_replicas(first, {1, 2, 3}))
        await run(others[0], text.format(tmp_path))
        await is_paused.wait()
        await trio.sleep(FAULT_S)
        freezer().thaw(first.task)
        await trio.sleep(3)

    ignore_lost_claims(monkeypatch)
    monkeypatch.setattr(owner, step, pause_after)
    monkeypatch.setattr(service, "Backup", note_backup)
    simulate(body)
    assert set(backups_at) == {"next"}
