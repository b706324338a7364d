"""Authenticates the console's users: by a certificate, a password, or the token of an earlier log-in.

    POST /console/log-in ─ password ─▶ token ─ a cookie, or Authorization: Bearer ─▶ POST /console/sql

Invariants:
- A token is valid for TOKEN_S at every node, until its role is dropped, or its password changes or expires.  No node stores it.
"""

import hmac
from base64 import urlsafe_b64decode, urlsafe_b64encode

import msgspec

from dsdb.session.log_ins import Client, LogIns, Prove, RoleSource, proof_of
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.errors import InvalidAuthorizationError

APPLICATION = "dsdb console"
"""Name of the console's sessions."""
TOKEN_S = 12 * 3600


class WebClient(msgspec.Struct, frozen=True, kw_only=True):
    """The credentials of a request.

    user: whom the certificate or the password proves; password: None if none is needed; token: instead of both; host: its address.
    """

    user: str = ""
    password: str | None = None
    token: str = ""
    host: str = ""

    def __repr__(self) -> str:
        """Hide the password and the token."""
        return f"WebClient({self.user!r})"


async def log_in(log_ins: LogIns, web: WebClient) -> str:
    """Check a password, and return a token.  Raises as `LogIns.check`."""
    source = log_ins.source
    await source.confirm(is_required=False)
    role = await log_ins.check(*await checkable(log_ins, web))
    expires_s = source.now_us() // 1_000_000 + TOKEN_S
    return f"{urlsafe_b64encode(role.name.encode()).decode()}.{expires_s}.{await _signature(source, role.name, role, expires_s)}"


async def checkable(log_ins: LogIns, web: WebClient) -> tuple[str, Client, Prove | None]:
    """Return what `LogIns.check` needs to check a client.  Raises InvalidAuthorizationError for a token that is not valid."""
    if web.password is not None:
        return web.user, Client(needs_password=True, host=web.host), proof_of(web.password)
    user, role = await _user_of(log_ins.source, web.token) if web.token else (web.user, None)
    return user, Client(token_role=role), None


async def _user_of(source: RoleSource, token: str) -> tuple[str, RoleDescriptor | None]:
    name, _, rest = token.partition(".")
    expires, _, signature = rest.partition(".")
    try:
        user, expires_s = urlsafe_b64decode(name).decode(), int(expires)
    except ValueError:
        user, expires_s = "", 0
    await source.confirm(is_required=False)
    role = _role(source, user)
    has_expired = expires_s <= source.now_us() // 1_000_000
    if has_expired or not hmac.compare_digest((await _signature(source, user, role, expires_s)).encode(), signature.encode()):
        raise InvalidAuthorizationError("the log-in has expired", hint="Log in again.")
    if role is not None and role.valid_until is not None and source.now_us() >= role.valid_until:
        raise InvalidAuthorizationError(f'the password of role "{user}" has expired', hint="An administrator can set a new one.")
    return user, role


def _role(source: RoleSource, user: str) -> RoleDescriptor | None:
    catalog = source.roles()
    return None if catalog is None else catalog.role(user)


async def _signature(source: RoleSource, user: str, role: RoleDescriptor | None, expires_s: int) -> str:
    signed = f"token\0{user}\0{expires_s}\0{(role and role.password) or ''}\0{role and role.role_id}"
    return hmac.digest(await source.secret(), signed.encode(), "sha256").hex()
