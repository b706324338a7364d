"""Moves the writes from the leader to the follower.  The switch back is the same with the servers exchanged.

    beside writers    compare the schemas ▸ prepare the fence and the way back ▸ move most of what is not carried ▸ wait for a small lag
    the pause         close the leader ▸ wait for its last change ▸ move the rest ▸ store the new leader ▸ open it
    afterwards        `settle`: remove the old stream, and start the way back

Invariants:
- At most one of the databases takes writes, and changes flow in at most one direction.  So none returns to where it came from.
- The switch has happened if the state names the new leader *and* the old one is closed.  Until the new one is opened, a failure can
  therefore open the old one again without reaching dsdb, even if it is unknown whether the state was stored.
- `settle` finishes or undoes an interrupted switch.  Every command that changes anything runs it first.
"""

import time

import click

from dsdb.cli.migrate.check import foreign_subscriptions
from dsdb.cli.migrate.fence import Fence
from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.schema import compare_schemas, outline
from dsdb.cli.migrate.servers import MigrationError, ServerError
from dsdb.cli.migrate.stream import Stream, position_of
from dsdb.cli.migrate.uncarried import Uncarried

_LAG_SHARE = 0.3
"""Of the pause's limit: the pause begins only when the lag is below it."""
_WORK_SHARE = 0.85
"""Of the pause's limit: the rest is for opening one of the servers."""
_CATCH_UPS_MAX = 20


def stream_of(migration: Migration) -> Stream:
    """Return the stream from the leader to the follower."""
    return Stream(migration.state.name, publisher=migration.leader, subscriber=migration.follower)


def _reverse_stream_of(migration: Migration) -> Stream:
    """Return the stream from the follower to the leader, which exists only during a switch."""
    return Stream(migration.state.name, publisher=migration.follower, subscriber=migration.leader)


class Switch:
    """One attempt to make the follower the leader."""

    def __init__(self, migration: Migration, *, has_way_back: bool, pause_limit_s: float, accepts_schema: bool) -> None:
        self._migration, self._has_way_back = migration, has_way_back
        self._pause_limit_s, self._accepts_schema = pause_limit_s, accepts_schema
        self._old, self._new = migration.leader, migration.follower
        self._stream, self._way_back = stream_of(migration), _reverse_stream_of(migration)
        self._fence = Fence(self._old)
        self._step = ""
        """What the pause does now, for its error."""

    def run(self) -> float:
        """Switch, and return the seconds for which writes have paused.  Raises MigrationError; the old leader takes writes then."""
        migration = self._migration
        before = outline(self._old)
        schema = compare_schemas(migration, accept=self._accepts_schema)
        relations = migration.shared_relations()
        tables = [one for one in relations if one.is_replicated]
        if not self._stream.carries(tables):
            raise MigrationError(f"{self._new.name} does not yet follow all tables", hint="Run dsdb migrate without options first.")
        self._refuse_other_writers()
        self._wait_small_lag()
        migration.save(is_switching=True, is_decided=False)
        try:
            if self._has_way_back:
                self._way_back.prepare(tables)
            uncarried = Uncarried(relations, leader=self._old, follower=self._new)
            uncarried.move_most(schema)
            self._fence.prepare()
            self._wait_small_lag()
            began = time.monotonic()
            self._pause(uncarried, before, began + _WORK_SHARE * self._pause_limit_s)
        except BaseException:
            self._undo()
            raise
        try:
            Fence(self._new).open(stays_read_only=migration.state.is_read_only)
        except ServerError as error:
            hint = f"{self._new.name} has all rows, and perhaps takes writes already. Run the same command again to finish."
            raise MigrationError(f"the switch is not finished: {error}", hint=hint) from None
        paused_s = time.monotonic() - began
        settle(migration)
        return paused_s

    def _refuse_other_writers(self) -> None:
        """Refuse the writers that a fence does not stop."""
        if names := foreign_subscriptions(self._old):
            raise MigrationError(f"the subscription {names[0]} writes to {self._old}", hint="Disable it, and run this again.")
        if name := self._old.value("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"):
            raise MigrationError(f"the prepared transaction {name} is open in {self._old}", hint="End it, and run this again.")

    def _wait_small_lag(self) -> None:
        with progress("Catching up") as report:
            for _ in range(_CATCH_UPS_MAX):
                if (lag_s := self._stream.catch_up(report)) < _LAG_SHARE * self._pause_limit_s:
                    return
        hint = "Switch when less is written, or raise --pause-limit."
        raise MigrationError(f"{self._new.name} lags by {lag_s:.1f} s, too much for a pause of {self._pause_limit_s:g} s", hint=hint)

    def _pause(self, uncarried: Uncarried, outline_before: str, deadline: float) -> None:
        old, new, migration = self._old, self._new, self._migration
        try:
            # The old leader's statements must end at the server: one that ran on could close the fence after `_undo` has opened it.
            old.rows(f"SET statement_timeout = {max(int(1000 * (deadline - time.monotonic())), 1)}")
            with new.cut_off_after(deadline - time.monotonic()):
                self._begin("ending the sessions of applications", deadline)
                self._fence.close(deadline)
                self._refuse_other_writers()
                self._begin("waiting for the last change", deadline)
                self._stream.catch_up(deadline=deadline)
                self._begin("checking the schema", deadline)
                if outline(old) != outline_before:
                    raise MigrationError(f"the schema of {old.name} has changed during the switch", hint="Run this again.")
                self._begin("moving sequences, large objects and unlogged tables", deadline)
                uncarried.move_rest()
                self._begin("starting the way back", deadline)
                if self._has_way_back:
                    self._way_back.skip_to_present()
                else:
                    position_of(new)  # flushes the last changes, which PostgreSQL's subscription commits asynchronously
                migration.save(dsdb_leads=new.is_dsdb, is_followed=self._has_way_back, is_decided=True)
            old.rows("SET statement_timeout = 0")
        except (TimeoutError, ServerError):
            if time.monotonic() < deadline:
                raise
            hint = "Run this again, perhaps with a higher --pause-limit."
            raise MigrationError(f"the pause has reached its limit of {self._pause_limit_s:g} s while {self._step}", hint=hint) from None

    def _begin(self, step: str, deadline: float) -> None:
        if time.monotonic() > deadline:
            raise TimeoutError
        self._step = step

    def _undo(self) -> None:
        """Let the old leader write again, and then clean up as far as the servers answer."""
        migration = self._migration
        migration.close()  # an interruption may have left the sessions in any state
        try:
            self._fence.open(stays_read_only=migration.state.is_read_only)
        except ServerError as error:
            click.echo(f"{self._old.name} may still refuse writes ({error}). Run dsdb migrate without options to open it.", err=True)
            return
        click.echo(f"Nothing was switched: {self._old.name} takes writes.", err=True)
        try:
            migration.read_state()
            settle(migration)
        except ServerError as error:
            click.echo(f"The next run cleans up, because this one could not: {error}", err=True)


def settle(migration: Migration) -> None:
    """Finish or undo a switch that has begun, if any.  Raises MigrationError."""
    if not migration.state.is_switching:
        return
    if migration.state.is_decided and not Fence(migration.follower).is_closed():
        migration.save(dsdb_leads=not migration.state.dsdb_leads, is_followed=True, is_decided=False)
    fence = Fence(migration.leader)
    fence.open(stays_read_only=migration.state.is_read_only)
    _reverse_stream_of(migration).remove()
    if migration.state.is_followed:
        stream_of(migration).enable()
    if fence.remove():
        migration.save(is_switching=False, is_decided=False)
    else:
        click.echo(f"Some tables of {migration.leader.name} were in use, and keep an idle trigger. The next run drops it.", err=True)
