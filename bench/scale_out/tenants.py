"""Loads of many tenants: two tables and an index, no hot rows, and four small joins for each transaction that writes two rows."""

import random

from bench.scale_out.load import BEGIN, COMMIT, Load, Transaction, draw_tenant

ACCOUNTS, ENTRIES = 20, 60
"""Of each tenant, at first."""
_IDS = 1 << 60


def in_keys(tenants: int = 240) -> Load:
    """Return the load whose keys begin with the tenant."""
    joined = "SELECT e.id, e.amount, a.name FROM entries e JOIN accounts a ON a.tenant = e.tenant AND a.id = e.account WHERE e.tenant = $1"

    def read_entry(chance: random.Random) -> Transaction:
        yield f"{joined} AND e.id = $2", draw_tenant(chance, tenants), chance.randrange(ENTRIES)

    def list_entries(chance: random.Random) -> Transaction:
        yield f"{joined} AND e.account = $2 ORDER BY e.id LIMIT 3", draw_tenant(chance, tenants), chance.randrange(ACCOUNTS)

    def book(chance: random.Random) -> Transaction:
        tenant, account, amount = draw_tenant(chance, tenants), chance.randrange(ACCOUNTS), chance.randint(1, 99)
        yield BEGIN
        yield "UPDATE accounts SET balance = balance + $1 WHERE tenant = $2 AND id = $3", amount, tenant, account
        yield "INSERT INTO entries VALUES ($1, $2, $3, $4)", tenant, chance.randrange(ENTRIES, _IDS), account, amount
        yield COMMIT

    each = f"FROM generate_series(1, {tenants}) t, generate_series"
    set_up = [
        "CREATE TABLE accounts (tenant int, id int, name text, balance bigint, PRIMARY KEY (tenant, id))",
        "CREATE TABLE entries (tenant int, id bigint, account int, amount int, PRIMARY KEY (tenant, id))",
        "CREATE INDEX ON entries (tenant, account)",
        f"INSERT INTO accounts SELECT t, n, 'account ' || n, {ENTRIES // ACCOUNTS} {each}(0, {ACCOUNTS - 1}) n",
        f"INSERT INTO entries SELECT t, n, n % {ACCOUNTS}, 1 {each}(0, {ENTRIES - 1}) n",
    ]
    homes = f"SELECT n, node_id FROM generate_series(1, {tenants}) n, dsdb_leaseholder('accounts', n)"
    return Load("tenants in keys", set_up, {read_entry: 2, list_entries: 2, book: 1}, _checks(["public"]), tenants=tenants, homes=homes)


def in_schemas(tenants: int = 30) -> Load:
    """Return the load that has a schema for each tenant."""
    schemas = [f"tenant{number}" for number in range(tenants)]

    def draw_schema(chance: random.Random) -> str:
        return schemas[draw_tenant(chance, tenants) - 1]

    def joined(schema: str) -> str:
        return f"SELECT e.id, e.amount, a.name FROM {schema}.entries e JOIN {schema}.accounts a ON a.id = e.account"

    def read_entry(chance: random.Random) -> Transaction:
        yield f"{joined(draw_schema(chance))} WHERE e.id = $1", chance.randrange(entries)

    def list_entries(chance: random.Random) -> Transaction:
        yield f"{joined(draw_schema(chance))} WHERE e.account = $1 ORDER BY e.id LIMIT 3", chance.randrange(accounts)

    def book(chance: random.Random) -> Transaction:
        schema, account, amount = draw_schema(chance), chance.randrange(accounts), chance.randint(1, 99)
        yield BEGIN
        yield f"UPDATE {schema}.accounts SET balance = balance + $1 WHERE id = $2", amount, account
        yield f"INSERT INTO {schema}.entries VALUES ($1, $2, $3)", chance.randrange(entries, _IDS), account, amount
        yield COMMIT

    accounts, entries, set_up = 8 * ACCOUNTS, 8 * ENTRIES, []
    for schema in schemas:
        set_up += [
            f"CREATE SCHEMA {schema}",
            f"CREATE TABLE {schema}.accounts (id int PRIMARY KEY, name text, balance bigint)",
            f"CREATE TABLE {schema}.entries (id bigint PRIMARY KEY, account int, amount int)",
            f"CREATE INDEX ON {schema}.entries (account)",
            f"INSERT INTO {schema}.accounts SELECT n, 'account ' || n, {entries // accounts} FROM generate_series(0, {accounts - 1}) n",
            f"INSERT INTO {schema}.entries SELECT n, n % {accounts}, 1 FROM generate_series(0, {entries - 1}) n",
        ]
    mix = {read_entry: 2, list_entries: 2, book: 1}
    homes = f"SELECT n, node_id FROM generate_series(1, {tenants}) n, dsdb_leaseholder('tenant' || n - 1 || '.accounts')"
    return Load("a schema for each tenant", set_up, mix, _checks(schemas), warm_up=30 * tenants, has_literals=True, homes=homes)


def _checks(schemas: list[str]) -> dict[str, str]:
    query = "SELECT 1 WHERE (SELECT sum(balance) FROM {0}.accounts) <> (SELECT sum(amount) FROM {0}.entries)"
    return {f"the balances of {schema} add up to its entries": query.format(schema) for schema in schemas}
