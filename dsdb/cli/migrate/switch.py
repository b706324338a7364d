"""Moves the writes from the leader to the follower.  The switch back is the same with the servers exchanged.

    beside writers    a yes from `answer` ▸ prepare the freeze and the way back ▸ move most of what is not carried ▸ wait for a small lag
    the pause         close the leader ▸ wait for its last change ▸ move the rest ▸ store the new leader ▸ seal the old one ▸ open the new
    afterwards        `settle`: remove the old stream, and start the way back

Invariants:
- At most one of the databases takes writes, and changes flow in at most one direction.  So none returns to where it came from.
- The switch has happened if the state names the new leader *and* the old one is closed for good.  Until it is sealed, the old leader
  opens itself at the pause's deadline, whatever becomes of this command and of the other server.
- One COMMIT lies between the seal and the new leader's first write.  If its outcome is unknown, the old leader must stay closed.
  Only then can the pause exceed its limit; docs/decisions/cluster.md says why.
- `settle` finishes or undoes an interrupted switch.  Every command that changes anything runs it first.
"""

import time
from collections.abc import Callable

import click

from dsdb.cli.migrate.answer import Inquiry, is_yes, require, show
from dsdb.cli.migrate.check import foreign_subscriptions
from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.outline import outline
from dsdb.cli.migrate.servers import MigrationError, Server, ServerError
from dsdb.cli.migrate.stream import PATIENCE_S, position_of, reverse_stream_of, stream_of
from dsdb.cli.migrate.uncarried import Uncarried
from dsdb.cli.migrate.write_freeze import WriteFreeze
from dsdb.sql.catalog.jobs.migrations import listed

LAG_TRIES = 20
_WORK_SHARE = 0.75
"""Of the pause's limit: the rest is for opening one of the servers."""
_RETRY_S = 0.1


def freeze_of(migration: Migration, server: Server) -> WriteFreeze:
    """Return the write freeze of one of a migration's databases."""
    return WriteFreeze(server, stays_read_only=migration.state.is_read_only)


def carry_roles(inquiry: Inquiry) -> None:
    """Make the follower's roles and rights like the leader's, and say what has changed.  Raises MigrationError."""
    if subjects := inquiry.roles.carry():
        click.echo(f"Carried: {listed(subjects)}.")


class Switch:
    """One attempt to make the follower the leader."""

    def __init__(self, migration: Migration, inquiry: Inquiry) -> None:
        """inquiry: it has just answered yes."""
        self._migration, self._inquiry = migration, inquiry
        self._has_way_back, self._pause_limit_s = inquiry.wishes.has_way_back, inquiry.wishes.pause_limit_s
        self._old, self._new = migration.leader, migration.follower
        self._old_freeze, self._new_freeze = freeze_of(migration, self._old), freeze_of(migration, self._new)
        self._way_back = reverse_stream_of(migration)
        self._step = "beginning"
        """What the pause does now, for its error."""

    def run(self) -> float:
        """Switch, and return the seconds for which writes have paused.  Raises MigrationError; the old leader takes writes then."""
        migration, inquiry = self._migration, self._inquiry
        relations = migration.shared_relations()
        self._refuse_other_writers()
        self._refuse_changed(self._new, inquiry.outlines[1])
        carry_roles(inquiry)
        carried = outline(self._new)  # rights on columns count as a change
        migration.save(is_switching=True, is_decided=False)
        try:
            if self._has_way_back:
                self._way_back.prepare([one for one in relations if one.is_replicated])
            uncarried = Uncarried(relations, leader=self._old, follower=self._new)
            uncarried.move_most(inquiry.schema)
            self._old_freeze.prepare()
            self._refuse_changed(self._old, inquiry.outlines[0])
            self._refuse_changed(self._new, carried)
            if not is_yes([lag := inquiry.of_lag(LAG_TRIES)]):
                show(migration, [lag])
                require([lag])
            click.echo("Pausing the writes. If this command is killed now, run it again at once: both servers may refuse writes.")
            began = time.monotonic()
            self._pause(uncarried, began + _WORK_SHARE * self._pause_limit_s)
        except BaseException:
            self._undo()
            raise
        self._open_new()
        paused_s = time.monotonic() - began
        self._old.close()  # its session has a time limit, and may be cut off
        settle(migration)
        return paused_s

    def _refuse_other_writers(self) -> None:
        """Refuse the writers that a freeze does not stop."""
        if names := foreign_subscriptions(self._old):
            raise MigrationError(f"the subscription {names[0]} writes to {self._old}", hint="Disable it, and run this again.")
        if name := self._old.value("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"):
            raise MigrationError(f"the prepared transaction {name} is open in {self._old}", hint="End it, and run this again.")

    def _refuse_changed(self, server: Server, before: str) -> None:
        if outline(server) != before:
            raise MigrationError(f"the schema of {server.name} has changed during the switch", hint="Run this again.")

    def _pause(self, uncarried: Uncarried, deadline: float) -> None:
        old, new, migration = self._old, self._new, self._migration
        try:
            with old.cut_off_after(deadline - time.monotonic()), new.cut_off_after(deadline - time.monotonic()):
                held = listed(self._old_freeze.unguarded)
                self._begin(f"ending the sessions of applications{held and f', and guarding the tables that they held: {held}'}", deadline)
                self._old_freeze.pause(deadline)
                self._refuse_other_writers()
                self._begin("waiting for the last change", deadline)
                self._inquiry.stream.catch_up(deadline=deadline)
                self._begin("checking the schema and the roles", deadline)
                self._refuse_changed(old, self._inquiry.outlines[0])
                carry_roles(self._inquiry)
                self._begin("moving sequences, large objects and unlogged tables", deadline)
                uncarried.move_rest()
                self._begin("starting the way back", deadline)
                if self._has_way_back:
                    self._way_back.skip_to_present()
                else:
                    position_of(new)  # flushes the last changes, which PostgreSQL's subscription commits asynchronously
                migration.save(dsdb_leads=new.is_dsdb, is_followed=self._has_way_back, is_decided=True)
                self._begin(f"opening {new.name}", deadline)
                self._new_freeze.begin_opening()
                self._old_freeze.seal()
        except (TimeoutError, ServerError) as error:
            if isinstance(error, ServerError) and time.monotonic() < deadline:
                raise
            hint = "Run this again, perhaps with a higher --pause-limit."
            raise MigrationError(f"the pause has reached its limit of {self._pause_limit_s:g} s while {self._step}", hint=hint) from None

    def _begin(self, step: str, deadline: float) -> None:
        if time.monotonic() > deadline:
            raise TimeoutError
        self._step = step

    def _open_new(self) -> None:
        """Commit the opening.  The old leader is sealed, so a failure, a hanging session or Ctrl-C only leads to further tries."""
        old, new = self._old, self._new
        try:
            with new.cut_off_after(self._pause_limit_s):
                self._new_freeze.finish_opening()
        except ServerError, KeyboardInterrupt:
            by_hand = f"run this in {old.name}: {self._old_freeze.opening_by_hand()}"
            hint = (
                f"Bring {new} back, and run the same command again: it has all rows, and perhaps takes writes already. "
                f"Only if it is lost for good, {'run dsdb migrate --give-up --force.' if new.is_dsdb else by_hand}"
            )
            click.echo(f"{old.name} refuses writes, and {new.name} has not confirmed that it takes them. Trying again.", err=True)
            click.echo(f"If that does not end: {hint}", err=True)
            if error := _persist(new, self._new_freeze.open):
                raise MigrationError(f"the switch is not finished, and perhaps neither server takes writes: {error}", hint=hint) from None

    def _undo(self) -> None:
        """Let the old leader write again, and then clean up as far as the servers answer."""
        migration = self._migration
        migration.close()  # an interruption may have left the sessions in any state
        if error := _persist(self._old, self._old_freeze.open):
            click.echo(f"{self._old.name} may still refuse writes ({error}). Run dsdb migrate without options to open it.", err=True)
            return
        click.echo(f"Nothing was switched: {self._old.name} takes writes.", err=True)
        try:
            migration.read_state()
            settle(migration)
        except ServerError as failure:
            click.echo(f"The next run cleans up, because this one could not: {failure}", err=True)


def _persist(server: Server, step: Callable[[], None]) -> ServerError | None:
    """Try a step in new sessions, because its server may be restarting.  Return the last error if it never succeeds."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        server.close()
        try:
            step()
        except ServerError as error:
            if time.monotonic() > deadline:
                return error
            time.sleep(_RETRY_S)
        else:
            return None


def settle(migration: Migration) -> None:
    """Finish or undo a switch that has begun, if any.  Raises MigrationError."""
    if migration.state.is_switching:
        _settle_leader(migration)
    freeze = WriteFreeze(migration.leader)
    if freeze.is_idle() and not freeze.remove():
        click.echo(f"Some tables of {migration.leader.name} were in use, and keep an idle trigger. The next run drops it.", err=True)


def _settle_leader(migration: Migration) -> None:
    if migration.state.is_decided:
        old = freeze_of(migration, migration.follower)
        old.disarm()
        if not old.is_closed():
            migration.save(dsdb_leads=not migration.state.dsdb_leads, is_followed=True, is_decided=False)
    freeze_of(migration, migration.leader).open()
    reverse_stream_of(migration).remove()
    if migration.state.is_followed:
        stream_of(migration).enable()
    migration.save(is_switching=False, is_decided=False)
