"""Makes the follower's roles, passwords, memberships, settings and rights like the leader's.

Roles belong to a whole server, which may have other databases.  So some differences stay:
- those that were there when the servers were last made alike, until the leader changes that fact.  Roles that dsdb had first are such;
- a password that only the follower has changed;
- roles that only the follower has ever had, and the role by which this command reaches the follower;
- statements that match --skip.

The state remembers this as hashes (`State.known_roles`).  A SCRAM verifier has a random salt, so its hash does not help to guess the
password.  Nothing is derived from an MD5 password.
"""

from collections.abc import Collection, Iterator
from functools import cached_property

import msgspec

from dsdb.cli.migrate.migration import Migration, digest
from dsdb.cli.migrate.role_facts import Fact, Facts, Kind, facts_of
from dsdb.cli.migrate.schema import shown
from dsdb.cli.migrate.servers import MigrationError, Server, ServerError
from dsdb.sql.catalog.jobs.migrations import listed

_ROUNDS_MAX = 3
"""A REVOKE can take more than its own fact, such as the rights on the table's columns.  The next round gives those back."""
_SKIP = "or leave its statement out with --skip REGEX"


class Change(msgspec.Struct, frozen=True):
    """A statement for the follower."""

    fact: Fact
    statement: str


class RoleDifferences(msgspec.Struct, frozen=True):
    """How the follower differs."""

    changes: list[Change]
    kept: list[str]
    """The subjects that stay different, and matter for a log-in."""
    withdrawn: list[str]
    """Passwords that the follower still has, and whose successors cannot move."""
    has_passwords: bool
    """Whether passwords were compared."""


class RolesRefusedError(MigrationError):
    """A difference cannot be carried.  subject: of its fact.  reason: may quote a server."""

    def __init__(self, subject: str, reason: str, *, hint: str) -> None:
        super().__init__(f"the {subject} cannot be carried: {reason}", hint=hint)
        self.subject, self.reason = subject, reason


class Roles:
    """The roles and rights of both servers."""

    def __init__(self, migration: Migration) -> None:
        self._migration, self._leader, self._follower = migration, migration.leader, migration.follower
        self._database = migration.source.parameters["dbname"] if migration.state.dsdb_leads else migration.database
        self._carried: Facts | None = None
        """The leader's facts at the last `carry`."""

    def read(self, server: Server) -> Facts:
        """Return a server's facts, with statements for the follower."""
        return facts_of(server, self._database, self._version)

    @cached_property
    def _version(self) -> int:
        migration = self._migration
        return min(migration.source.version, int(migration.postgres_version or migration.version_of_target()))

    def differences(self) -> RoleDifferences:
        """Compare the servers."""
        return self._compared(self.read(self._leader), self.read(self._follower))

    def try_out(self, found: RoleDifferences) -> None:
        """Make the changes, and roll them back.  Raises RolesRefusedError."""
        self._apply(found, is_trial=True)

    def carry(self) -> list[str]:
        """Change the follower, unless the leader is as at the last call.  Return the changed subjects.  Raises RolesRefusedError."""
        here = self.read(self._leader)
        if here == self._carried:
            return []
        subjects: dict[str, None] = {}
        for _ in range(_ROUNDS_MAX + 1):
            found = self._compared(here, there := self.read(self._follower))
            # The servers spell some values of settings differently.
            found.changes[:] = [one for one in found.changes if one.fact.kind is not Kind.SETTING or one.fact.subject not in subjects]
            self._apply(found, is_trial=False)
            if not found.changes:
                self.remember(here, there)
                self._carried = here
                return list(subjects)
            subjects |= dict.fromkeys(one.fact.subject for one in found.changes)
        hint = f"Change it in {self._follower.name} yourself, {_SKIP}."
        raise RolesRefusedError(found.changes[0].fact.subject, f"its statement has no effect in {self._follower.name}", hint=hint)

    def remember(self, here: Facts, there: Facts) -> None:
        """Take the differences between the leader's facts and the follower's as intended."""
        marks = {_shared(name) for name in here.roles & there.roles if not name.startswith("pg_")}
        for fact, ours, theirs in _pairs(here, there):
            if fact.kind is Kind.PASSWORD or (_value(ours) != _value(theirs) and not fact.since):
                marks |= {_mark(self._leader, fact, ours), _mark(self._follower, fact, theirs)}
        if (known := tuple(sorted(marks))) != self._migration.state.known_roles:
            self._migration.save(known_roles=known)

    def _compared(self, here: Facts, there: Facts) -> RoleDifferences:
        comparison = _Comparison(self._migration, self._leader, self._follower, here.roles & there.roles)
        for fact, ours, theirs in _pairs(here, there):
            if _value(ours) != _value(theirs):
                comparison.add(fact, ours, theirs)
        return comparison.differences(has_passwords=here.has_passwords and there.has_passwords)

    def _apply(self, found: RoleDifferences, *, is_trial: bool) -> None:
        follower = self._follower
        if found.withdrawn:
            hint = "Set it again in PostgreSQL after SET password_encryption = 'scram-sha-256', or set it in dsdb."
            raise RolesRefusedError(listed(found.withdrawn), "it is now stored as MD5, and dsdb has the one before", hint=hint)
        if not found.changes:
            return
        self._refuse_drops(found.changes)
        with follower.transaction(is_trial=is_trial):
            self._run([change for change in found.changes if not change.fact.runs_alone])
        if not is_trial:
            self._run([change for change in found.changes if change.fact.runs_alone])

    def _run(self, changes: Collection[Change]) -> None:
        for change in changes:
            try:
                self._follower.rows(change.statement)
            except ServerError as error:
                if error.is_lost:
                    raise
                reason = f"{self._follower.name} refuses {shown(change.statement)}: {error.reason}"
                raise RolesRefusedError(change.fact.subject, reason, hint=f"Remove the cause, {_SKIP}.") from None

    def _refuse_drops(self, changes: Collection[Change]) -> None:
        """Refuse to drop a role of a PostgreSQL whose other databases may need it to log in."""
        others = "SELECT 1 FROM pg_database WHERE NOT datistemplate AND datname NOT IN ('postgres', current_database())"
        for change in changes:
            if change.statement.startswith("DROP ROLE") and not self._follower.is_dsdb and self._follower.rows(others):
                hint = f"Run {change.statement} in PostgreSQL, {_SKIP}."
                raise RolesRefusedError(change.fact.subject, "dsdb has dropped it, but PostgreSQL has other databases", hint=hint)


class _Comparison:
    """Decides for each fact that differs whether the follower gets it, loses it, or stays as it is."""

    def __init__(self, migration: Migration, leader: Server, follower: Server, shared_roles: Collection[str]) -> None:
        self._migration, self._leader, self._follower = migration, leader, follower
        self._remembers = migration.state.known_roles is not None
        self._marks = frozenset(migration.state.known_roles or ())
        """What `Roles.remember` has saved."""
        self._user = follower.parameters["user"]
        self._present = set(shared_roles)
        """The roles that both servers will have."""
        self._dropped: set[str] = set()
        """The roles that the follower will lose."""
        self._gives, self._takes, self._drops = list[Change](), list[Change](), list[Change]()
        self._kept, self._withdrawn = list[str](), list[str]()

    def add(self, fact: Fact, ours: Fact | None, theirs: Fact | None) -> None:
        """Decide about a fact, as the leader and the follower have it.  Roles must come before the facts that need them."""
        is_known = _mark(self._leader, fact, ours) in self._marks if self._remembers else self._is_own(fact, ours, theirs)
        is_protected = fact.kind is not Kind.RIGHT and fact.roles[:1] == (self._user,)
        change = Change(fact, fact.give if ours else fact.take)
        if fact.kind is Kind.ROLE:
            if not (is_known or is_protected or self._migration.is_skipped(change.statement)):
                self._carry_role(change, is_on_leader=ours is not None)
        elif self._has_roles_for(fact):
            if is_known or is_protected or not change.statement or self._migration.is_skipped(change.statement):
                self._leave(change, theirs, is_known=is_known)
            else:
                self._carry(change, ours, theirs)

    def differences(self, *, has_passwords: bool) -> RoleDifferences:
        """Return the result, with the changes in an order in which they can run."""
        return RoleDifferences([*reversed(self._takes), *self._gives, *self._drops], self._kept, self._withdrawn, has_passwords)

    def _is_own(self, fact: Fact, ours: Fact | None, theirs: Fact | None) -> bool:
        """Tell whether a difference stays in a migration that remembers none, because an earlier version has begun it."""
        of_dsdb, of_postgres = (ours, theirs) if self._leader.is_dsdb else (theirs, ours)
        if fact.kind is Kind.PASSWORD:
            return of_postgres is not None and not of_postgres.give
        return of_postgres is None and of_dsdb is not None and (fact.kind is Kind.SETTING or fact.roles[:1] == ("root",))

    def _carry_role(self, change: Change, *, is_on_leader: bool) -> None:
        """Create a role of the leader, or drop one that both servers once had."""
        name = change.fact.roles[0]
        if is_on_leader:
            self._gives.append(change)
            self._present.add(name)
        elif _shared(name) in self._marks:
            self._drops.append(change)
            self._dropped.add(name)
        elif not self._remembers:
            self._kept.append(change.fact.subject)  # the leader may have dropped it

    def _has_roles_for(self, fact: Fact) -> bool:
        """Tell whether both servers will have the roles of a fact.  A role must lose its privileges before it is dropped."""
        return all(name in self._present or (fact.kind is Kind.RIGHT and name in self._dropped) for name in fact.roles)

    def _leave(self, change: Change, theirs: Fact | None, *, is_known: bool) -> None:
        """Leave a difference as it is, and report it if it matters for a log-in."""
        fact = change.fact
        if not change.statement and not is_known and theirs and _mark(self._follower, fact, theirs) in self._marks:
            self._withdrawn.append(fact.subject)
        elif fact.kind in (Kind.ATTRIBUTE, Kind.PASSWORD, Kind.MEMBERSHIP):
            self._kept.append(fact.subject)

    def _carry(self, change: Change, ours: Fact | None, theirs: Fact | None) -> None:
        if ours is None:
            self._takes.append(change)
            return
        if theirs is not None and change.fact.kind is Kind.MEMBERSHIP:
            self._takes.append(Change(change.fact, change.fact.take))  # GRANT only adds options
        self._gives.append(change)


def _pairs(here: Facts, there: Facts) -> Iterator[tuple[Fact, Fact | None, Fact | None]]:
    """Yield each comparable fact, as the leader and the follower have it.  Roles come first."""
    for fact in sorted((there.by_subject | here.by_subject).values(), key=lambda fact: fact.kind):
        is_readable = fact.kind is not Kind.PASSWORD or (here.has_passwords and there.has_passwords)
        # An object that one server lacks, or that has another owner there, is a difference of the schemas.
        if is_readable and fact.on in here.objects and fact.on in there.objects:
            yield fact, here.by_subject.get(fact.subject), there.by_subject.get(fact.subject)


def _value(fact: Fact | None) -> str | None:
    return None if fact is None else fact.give


def _mark(server: Server, fact: Fact, value: Fact | None) -> str:
    # The statement of a setting or right may name the follower's database, so only its value counts.
    return digest(f"{server.name} {fact.subject} {value and (fact.kind is Kind.RIGHT or value.give.rpartition(' SET ')[2])}")


def _shared(role: str) -> str:
    return digest(f"both have {role}")
