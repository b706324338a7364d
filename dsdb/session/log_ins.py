"""Authenticates users and authorises their sessions, for all protocols and the console.

    connection ─▶ Client ─ a certificate, or a node without ──────────▶ role ▸ may log in? ▸ use the database? ▸ sessions left? ▸ session
                       └─ neither ─▶ delay ▸ `prove` exchanges proofs ─┘

Invariants:
- A user who does not exist, has no password, or gives a wrong one gets the same answer, after the same work.
- No role or database exceeds its limit of sessions in the cluster, as far as nodes answer.  Of two that open at once, both may be refused.
- After failures, further attempts on the same role from the same host wait, one after another.  Other hosts do not notice.

Not here: the messages of a log-in (`native`, `postgres`, `passwords.scram`), rights on objects.
"""

import hmac
import logging
import secrets
from collections.abc import Awaitable, Callable
from typing import Protocol

import msgspec
import trio

from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE, DatabaseDescriptor
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.rights import Access, acting_role
from dsdb.sql.catalog.roles import ROOT, RoleDescriptor
from dsdb.sql.errors import (
    CannotConnectNowError,
    InvalidAuthorizationError,
    InvalidCatalogNameError,
    InvalidPasswordError,
    ObjectNotInStateError,
    ProtocolViolationError,
    TooManyConnectionsError,
)
from dsdb.sql.passwords.scram import (
    ITERATIONS,
    NONCE_BYTES,
    SALT_BYTES,
    ClientExchange,
    ScramError,
    ServerExchange,
    Verifier,
    WrongProofError,
    earlier_spelling,
    read_verifier,
)
from dsdb.sql.ports.cluster import Encryption
from dsdb.sql.resources.worker_thread import run_in_thread

DELAY_S, DELAY_S_MAX = 0.1, 5.0
"""Time between attempts after the first failure.  It doubles with each further one."""
KEPT_S = 600.0
"""How long a failure delays attempts."""
PAIRS_MAX = 1_000
_DOUBLINGS_MAX = 16
_LOG = logging.getLogger(__name__)


class _Failures(msgspec.Struct):
    """Failed attempts on a role from a host.  next_s: when the next attempt may begin, last_s: the last failure, in trio's time."""

    count: int = 0
    next_s: float = 0.0
    last_s: float = 0.0


class Client(msgspec.Struct, frozen=True, kw_only=True):
    """The identity and the requests of a connection's client.

    user: of its certificate, the only one that it may log in as; None for any; needs_password: it has shown no certificate to a node that
    has one; binding: hash of the node's certificate; host: the client's address, without its port; ends: as in `SessionState`;
    requires_quorum: it wants no session at a node that is cut off from the cluster; is_replication: it wants a replication connection.
    """

    user: str | None = None
    needs_password: bool = False
    binding: bytes | None = None
    host: str = ""
    ends: tuple[tuple[str, int], ...] = ()
    requires_quorum: bool = False
    encryption: Encryption | None = None
    is_replication: bool = False
    token_role: RoleDescriptor | None = None
    """The role against which the console has checked its token."""
    connected_at: float = float("-inf")
    """When the node accepted the connection, in trio's time."""


ANYBODY = Client()
"""A client of a node without certificates."""


class RoleSource(Protocol):
    """The roles of the cluster."""

    def roles(self) -> CatalogSnapshot | None:
        """Return the newest catalogue that this node has read, which may be old; None before the first."""

    @property
    def is_old(self) -> bool:
        """Whether that catalogue may have missed a change."""

    async def confirm(self, *, is_required: bool) -> bool:
        """Make sure that it has missed none, and return whether that has succeeded.  Raises CannotConnectNowError if it is required.

        Otherwise it gives up after a second, so that an outage keeps no operator out.
        """

    async def secret(self) -> bytes:
        """Return a random secret that all nodes share.  Raises CannotConnectNowError."""

    async def count_sessions(self, user: str) -> int:
        """Count the sessions of a user at all nodes that answer within a second."""

    async def count_sessions_in(self, database: str) -> int:
        """Do the same for a database."""

    def now_us(self) -> int:
        """Return the wall clock in microseconds."""


Prove = Callable[[ServerExchange], Awaitable[None]]
"""Exchanges the proofs with a client.  Raises WrongProofError, ScramError, and BrokenResourceError if the client leaves."""


class LogIns:
    """Checks the log-ins at a node."""

    def __init__(self, source: RoleSource) -> None:
        self.source = source
        self.owner_token = ""
        """As in `NodeConfig`."""
        # Throttles log-ins after wrong passwords.  Memory is bounded: the pair of role and host with the fewest failures is evicted.
        self._failures: dict[tuple[str, str], _Failures] = {}

    def is_owner(self, token: str) -> bool:
        """Tell whether a client's token is that of the process that embeds the node."""
        return bool(token) and hmac.compare_digest(token.encode(), self.owner_token.encode())

    async def check(self, user: str, client: Client, prove: Prove | None) -> RoleDescriptor:
        """Return the role of a user who may log in.  The caller has confirmed the catalogue, or checks the role again later.

        Raises InvalidAuthorizationError, InvalidPasswordError, CannotConnectNowError.
        """
        if client.user is not None and client.user != user:
            raise InvalidAuthorizationError(
                f"the certificate is of user {client.user}, and the session asks for user {user}",
                hint="Name the user of the certificate, as in dsdb://USER@host:7432/database.",
            )
        catalog = self.source.roles()
        if client.needs_password:
            role = await self._check_password(catalog, user, client, prove)
        elif catalog is None:
            return ROOT
        else:
            role = acting_role(catalog, user)
        if (proved := client.token_role) is not None and _credentials(proved) != _credentials(role):
            raise InvalidAuthorizationError("the log-in has expired", hint="Log in again.")
        if not role.can_login:
            raise InvalidAuthorizationError(f'role "{user}" is not permitted to log in', hint=f"ALTER ROLE {user} LOGIN permits it.")
        return role

    async def check_database(self, name: str, role: RoleDescriptor) -> CatalogSnapshot | None:
        """Refuse a database that does not exist, or that a role may not use.  Raises SqlErrors.

        Return the catalogue, for the settings of both; None if the node has never read it.
        """
        catalog = self.source.roles()
        if catalog is None:
            return None
        database = catalog.database(name)
        if database is None:
            hint = f"Name a database, for instance {DEFAULT_DATABASE}."
            raise InvalidCatalogNameError(f'database "{name}" does not exist', hint=hint)
        if not database.allows_connections:
            raise ObjectNotInStateError(f'database "{name}" is not currently accepting connections')
        Access(catalog, role.name, role).check_database(database)
        return catalog

    async def check_limit(self, role: RoleDescriptor, database: DatabaseDescriptor | None) -> None:
        """Refuse a session that is open already, if its role or its database has too many.  Raises TooManyConnectionsError."""
        if role.is_superuser:
            return
        if 0 <= role.connections_max < await self.source.count_sessions(role.name):
            raise TooManyConnectionsError(f'too many connections for role "{role.name}"')
        if database is not None and 0 <= database.connections_max < await self.source.count_sessions_in(database.name):
            raise TooManyConnectionsError(f'too many connections for database "{database.name}"')

    async def _check_password(self, catalog: CatalogSnapshot | None, user: str, client: Client, prove: Prove | None) -> RoleDescriptor:
        if catalog is None or prove is None:
            raise CannotConnectNowError("passwords cannot be checked now", hint="Log in with a certificate, or try again.")
        secret = await self.source.secret()
        await self._wait_for_turn(user, client.host)
        role = catalog.role(user)
        known = read_verifier((role and role.password) or "")
        exchange = ServerExchange(known or _mock_verifier(secret, user), nonce=secrets.token_urlsafe(NONCE_BYTES), binding=client.binding)
        try:
            await prove(exchange)
        except ScramError as error:
            raise ProtocolViolationError(f"the log-in failed: {error}") from None
        except WrongProofError:
            self._note_failure(user, client.host)
            _LOG.warning("a log-in as user %.64r from %s failed", user, client.host or "this machine")
            raise InvalidPasswordError(f'password authentication failed for user "{user}"') from None
        assert role is not None, "nobody can prove a false verifier"
        self._failures.pop((user, client.host), None)
        if role.valid_until is not None and self.source.now_us() >= role.valid_until:
            raise InvalidPasswordError(f'the password of role "{user}" has expired', hint="An administrator can set a new one.")
        return role

    async def _wait_for_turn(self, user: str, host: str) -> None:
        """Wait for the turn of an attempt.  Raises InvalidAuthorizationError if that takes too long."""
        found = self._failures.get((user, host))
        now = trio.current_time()
        if found is None or now - found.last_s > KEPT_S:
            return
        begin = max(now, found.next_s)
        if begin - now > DELAY_S_MAX:
            raise InvalidAuthorizationError(f'too many failed log-ins as user "{user}"', hint="Try again in some seconds.")
        found.next_s = begin + min(DELAY_S * 2 ** (found.count - 1), DELAY_S_MAX)
        await trio.sleep_until(begin)

    def _note_failure(self, user: str, host: str) -> None:
        """Record a failed attempt."""
        key, now = (user, host), trio.current_time()
        if key not in self._failures and len(self._failures) >= PAIRS_MAX:
            del self._failures[min(self._failures, key=lambda each: (self._failures[each].count, self._failures[each].last_s))]
        found = self._failures.setdefault(key, _Failures())
        found.count = min(found.count, _DOUBLINGS_MAX) + 1 if now - found.last_s <= KEPT_S else 1
        found.last_s = now
        found.next_s = max(found.next_s, now + min(DELAY_S * 2 ** (found.count - 1), DELAY_S_MAX))


def _credentials(role: RoleDescriptor) -> object:
    return role.role_id, role.password, role.valid_until


def _mock_verifier(secret: bytes, user: str) -> Verifier:
    """Return a mock verifier for a user without a password: the same salt each time, at every node."""
    salt = hmac.digest(secret, f"salt\0{user}".encode(errors="replace"), "sha256")[:SALT_BYTES]
    return Verifier(ITERATIONS, salt, secrets.token_bytes(32), secrets.token_bytes(32))


def proof_of(password: str) -> Prove:
    """Return a proof for a client who has sent the password itself, as browsers do."""

    async def prove(exchange: ServerExchange) -> None:
        client = ClientExchange(password, nonce=secrets.token_urlsafe(NONCE_BYTES))
        try:
            exchange.final(await run_in_thread(client.final, exchange.first(client.first())))
        except WrongProofError:
            if (earlier := earlier_spelling(password)) is None:
                raise
            await proof_of(earlier)(exchange)

    return prove
