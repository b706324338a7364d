"""Backups into a local directory, by a statement, a schedule and scheduled SQL, and restores."""

from pathlib import Path

import pytest
import trio

from dsdb.backup import directory_lock, restoring, writing
from dsdb.backup.manifest import MANIFEST
from dsdb.files import writing as files
from dsdb.jobs import BackupSchedules
from dsdb.sql.catalog.jobs.backup_schedules import backup_schedules
from tests.checkers.history import Violation
from tests.sim.explorer.cluster import TRANSIENT, Answer, Cluster
from tests.sim.explorer.subject import Subject, Toucher, expect_fault
from tests.sim.explorer.subjects.jobs import ADOPTED_S, CLAIMS, OF_ALL_JOBS, JobRow, ScheduledSql

ROWS = 12
ITEMS = (
    "CREATE TABLE items (id int PRIMARY KEY, round int NOT NULL, touched int NOT NULL DEFAULT 0)",
    "CREATE INDEX ON items (round)",
    f"INSERT INTO items SELECT id, 1 FROM generate_series(1, {ROWS}) id",
    f"ALTER TABLE items SPLIT AT VALUES ({ROWS // 2})",
)
TOUCHED = (2, ROWS - 1)
FILE_ERROR, IN_USE, EXISTS, DATABASE_EXISTS = "58030", "55006", "42710", "42P04"
DROPPED = ("3D000", "42P01")
"""The errors of a restore whose place another has taken."""


class WithFiles(Subject):
    """Makes the files of backups steps."""

    modules = ("dsdb.backup",)

    def install(self, patch: pytest.MonkeyPatch) -> None:
        lock = directory_lock._locked_file
        patch.setattr(directory_lock, "_locked_file", lambda path: self.steps.outside_in_thread("lock the directory") or lock(path))
        patch.setattr(files, "_sync", self._sync)
        patch.setattr(writing, "PIECE_BYTES", 1)
        patch.setattr(writing, "FILES_AT_A_TIME", 2)

    def _sync(self, path: str) -> None:
        """A file is synced before it gets its name, and its directory afterwards."""
        if Path(path).is_dir():
            self.note_file()
            if Path(path, MANIFEST).exists():
                self.steps.outside_in_thread("after the manifest")
        else:
            self.steps.outside_in_thread(f"finish {'the manifest' if MANIFEST in path else 'a file'}")

    def note_file(self) -> None:
        """Clients take turns at a directory in any order, so the order of their files says nothing."""

    async def check_copy(self, cluster: Cluster, database: str, round: int = 1) -> None:
        """Raise Violation unless a database has the table as it was at one moment."""
        async with cluster.client(database=database) as client:
            rows = await client.run("SELECT id, round, touched FROM items ORDER BY id")
            indexed = await client.run(f"SET enable_seqscan = off; SELECT id FROM items WHERE round = {round} ORDER BY id")
        keys, touched = range(1, ROWS + 1), rows and rows[TOUCHED[0] - 1][2]
        if rows != [(str(key), str(round), touched if key in TOUCHED else "0") for key in keys] or indexed != [row[:1] for row in rows]:
            raise Violation(f"the restored table has {rows}, and its index {indexed}")

    async def check_backup(self, cluster: Cluster, place: Path, round: int = 1) -> None:
        """Raise Violation unless a directory has a whole backup, and nothing else."""
        if left := unfinished_files(place):
            raise Violation(f"unfinished files are left behind: {left}")
        await cluster.run(f"RESTORE DATABASE defaultdb FROM '{place}' INTO restored")
        await self.check_copy(cluster, "restored", round)


def unfinished_files(place: Path) -> list[str]:
    return [file.name for file in place.rglob(f"*{files.PARTIAL}")]


def expect_one_told(answers: list[Answer], count: int, what: str) -> None:
    """Raise Violation unless the number of effects fits what several clients were told."""
    outcomes = [answer.has_succeeded for answer in answers]
    if not outcomes.count(True) <= count <= len(outcomes) - outcomes.count(False):
        raise Violation(f"the clients were told {', '.join(map(str, answers))}, and there are {count} {what}")


class FullBackup(WithFiles):
    """The rival writes, and runs the same statement at another node."""

    name = "backup"
    skipped = ("sync at", "Scan in")
    option, round = "", 1

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS)
        self.place, self.toucher = cluster.directory / "backup", Toucher(TOUCHED)
        self.statement = f"BACKUP DATABASE defaultdb INTO '{self.place}' {self.option}"
        self.answers: list[Answer] = []

    async def operate(self, cluster: Cluster) -> None:
        self.answers.append(await cluster.operator.ask(self.statement))

    async def rival(self, cluster: Cluster) -> None:
        await self.toucher.run(cluster)
        async with cluster.client() as client:
            self.answers.append(await client.ask(self.statement))

    def completed(self) -> int:
        return len(list(self.place.rglob(MANIFEST))) - bool(self.option)

    async def check(self, cluster: Cluster) -> None:
        for answer in self.answers:
            expect_fault(answer, FILE_ERROR, IN_USE, EXISTS)
        expect_one_told(self.answers, self.completed(), "new backups")
        if not self.completed():
            await cluster.run(self.statement)
        await self.check_backup(cluster, self.place, self.round)
        await self.toucher.check(cluster)


class IncrementalBackup(FullBackup):
    """The same after a full backup, with changed rows and a new table."""

    name = "incremental backup"
    skipped = ("sync at", " in Backup.", "read_rules", "Gatherer")
    option, round = "INCREMENTAL", 2

    async def set_up(self, cluster: Cluster) -> None:
        await super().set_up(cluster)
        await cluster.run(self.statement.removesuffix(self.option), "UPDATE items SET round = 2", "CREATE TABLE more AS SELECT 1 AS id")


class ScheduledBackup(WithFiles):
    """A schedule makes one backup for its time, whichever nodes work on it."""

    name = "backup schedule"
    modules = ("dsdb.jobs.backup_schedules", CLAIMS)
    jobs = (BackupSchedules,)
    replaced_s = ADOPTED_S
    skipped = ("sync at", "BackupSchedules")

    def note_file(self) -> None:
        self.steps.note_effect("the directory")

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS, f"CREATE SCHEDULE s FOR BACKUP INTO '{cluster.directory}' RECURRING '@yearly'")
        self.row, self.toucher = JobRow(cluster, backup_schedules), Toucher(TOUCHED)

    async def operate(self, cluster: Cluster) -> None:
        await cluster.run("ALTER BACKUP SCHEDULE s EXECUTE IMMEDIATELY")
        self.ended = await self.row.wait(lambda row: row.last_ms)

    async def rival(self, cluster: Cluster) -> None:
        await self.toucher.run(cluster)

    async def cancel(self, cluster: Cluster) -> None:
        for (job_id,) in await cluster.run("SELECT job_id FROM system.jobs WHERE kind = 'backup'"):
            async with cluster.client() as client:
                await client.ask(f"CANCEL JOB {job_id}")

    async def check(self, cluster: Cluster) -> None:
        await trio.sleep(2)
        made = [file.parent for file in cluster.directory.rglob(MANIFEST)]
        if len(made) != (not self.ended.why) or (self.ended.why and "CANCEL JOB" not in self.ended.why):
            raise Violation(f"the schedule has ended with {self.ended.why!r}, and there are {len(made)} backups")
        for place in made:
            await self.check_backup(cluster, place)
        await self.toucher.check(cluster)


class BackupByScheduledSql(WithFiles, ScheduledSql):
    """The command of a run adds to a backup.  A former run writes no file after the next one."""

    name = "scheduled SQL with a backup"
    modules = (CLAIMS,)
    faults = ("pause",)
    skipped = OF_ALL_JOBS
    marks = 0

    def note_file(self) -> None:
        self.steps.note_effect("the directory")

    async def set_up(self, cluster: Cluster) -> None:
        self.command = f"BACKUP INTO '{cluster.directory}' INCREMENTAL"
        await super().set_up(cluster)
        await cluster.run(self.command.removesuffix(" INCREMENTAL"))


class Restore(WithFiles):
    """A database is restored in several transactions.  The rival restores it too, and so takes the place of an unfinished one."""

    name = "restore"
    replaced_s = 16.0
    skipped = ("sync at", "Read in", "Scan in", "call ", "Unlock", "TxnCleaner", "Prewrite")
    probe = "CREATE TABLE IF NOT EXISTS probed ()"

    def install(self, patch: pytest.MonkeyPatch) -> None:
        super().install(patch)
        patch.setattr(restoring, "COPY_BYTES", 1)

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(*ITEMS, f"BACKUP INTO '{cluster.directory}'")
        self.statement = f"RESTORE DATABASE defaultdb FROM '{cluster.directory}' INTO restored"
        self.answers: list[Answer] = []

    async def operate(self, cluster: Cluster) -> None:
        self.answers.append(await cluster.operator.ask(self.statement))

    async def rival(self, cluster: Cluster) -> None:
        async with cluster.client() as client:
            while True:
                self.answers.append(answer := await client.ask(self.statement))
                if answer.sqlstate not in (*TRANSIENT, IN_USE):
                    return
                await trio.sleep(1)

    async def check(self, cluster: Cluster) -> None:
        for answer in self.answers:
            expect_fault(answer, DATABASE_EXISTS, IN_USE, *DROPPED)
        if len([answer for answer in self.answers if answer.sqlstate in (*DROPPED, DATABASE_EXISTS)]) > 1:
            raise Violation(f"two restores have ended each other: {', '.join(map(str, self.answers))}")
        names = [name for (name,) in await cluster.run("SELECT datname FROM pg_database WHERE datname LIKE 'restored%'")]
        if names != ["restored"]:
            raise Violation(f"after {', '.join(map(str, self.answers))} there are the databases {names}")
        expect_one_told(self.answers, 1, "restored databases")
        await self.check_copy(cluster, "restored")


SUBJECTS = (FullBackup, IncrementalBackup, ScheduledBackup, BackupByScheduledSql, Restore)
