"""Loads that no cut divides: users and their logins under random keys, a unique token, and a small table of plans that all share."""

import hashlib
import random

from bench.scale_out.load import BEGIN, COMMIT, Load, Transaction

PLANS, USERS, LOGINS = 10, 5_000, 10_000
_SET_UP = (
    "CREATE TABLE plans (id int PRIMARY KEY, name text, quota int)",
    "CREATE TABLE users (id uuid PRIMARY KEY, plan int REFERENCES plans, name text, logins int)",
    "CREATE TABLE logins (id uuid PRIMARY KEY, token text UNIQUE, user_id uuid REFERENCES users, uses int)",
    f"INSERT INTO plans SELECT n, 'plan ' || n, 100 * n FROM generate_series(0, {PLANS - 1}) n",
    f"INSERT INTO users SELECT md5('user' || n)::uuid, n % {PLANS}, 'user ' || n, {LOGINS // USERS} FROM generate_series(0, {USERS - 1}) n",
    f"""INSERT INTO logins SELECT md5('login' || n)::uuid, md5('token' || n), md5('user' || n % {USERS})::uuid, 0
        FROM generate_series(0, {LOGINS - 1}) n""",
)
_CHECKS = {"users count their logins": "SELECT 1 WHERE (SELECT sum(logins) FROM users) <> (SELECT count(*) FROM logins)"}


def mixed() -> Load:
    """Return the load with 80 % reads."""
    return Load("no tenants", _SET_UP, {show_user: 4, check_token: 4, use_login: 1, log_in: 1}, _CHECKS)


def through_gateway() -> Load:
    """Return the reads alone, with all clients at one node."""
    return Load("reads through one gateway", _SET_UP, {show_user: 1, check_token: 1}, _CHECKS, has_one_gateway=True)


def _draw(chance: random.Random, kind: str, count: int) -> str:
    return hashlib.md5(f"{kind}{chance.randrange(count)}".encode()).hexdigest()


def show_user(chance: random.Random) -> Transaction:
    """Read a row by its key, with its parent in the small table."""
    yield "SELECT u.name, p.name, p.quota FROM users u JOIN plans p ON p.id = u.plan WHERE u.id = $1", _draw(chance, "user", USERS)


def check_token(chance: random.Random) -> Transaction:
    """Read a row by a unique index."""
    yield "SELECT id, user_id, uses FROM logins WHERE token = $1", _draw(chance, "token", LOGINS)


def use_login(chance: random.Random) -> Transaction:
    """Update a row by its key."""
    yield "UPDATE logins SET uses = uses + 1 WHERE id = $1", _draw(chance, "login", LOGINS)


def log_in(chance: random.Random) -> Transaction:
    """Update a row, and insert a child that has two unique keys."""
    user = _draw(chance, "user", USERS)
    yield BEGIN
    yield "UPDATE users SET logins = logins + 1 WHERE id = $1", user
    yield "INSERT INTO logins VALUES ($1, $2, $3, 0)", chance.randbytes(16).hex(), chance.randbytes(16).hex(), user
    yield COMMIT
