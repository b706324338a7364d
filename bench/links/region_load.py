"""The tables and statements of an application in three regions, for `regions` and for the simulated test."""

REGIONS = ("eu", "us", "ap")
"""The first has the oracle."""
ROUND_TRIP_MS = 30
ROWS = 20
"""Accounts of each region."""
PAUSE_MAX_S = 5.0
"""The goal: how long the other regions may be unable to write when one is cut off."""

SET_UP = (
    f"ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'region={REGIONS[0]}')",
    "CREATE TABLE entries (id SERIAL PRIMARY KEY, note TEXT)",
    "CREATE TABLE accounts (region TEXT, id INT, balance INT, PRIMARY KEY (region, id)) PARTITION BY LIST (region)",
    *[f"CREATE TABLE accounts_{region} PARTITION OF accounts FOR VALUES IN ('{region}')" for region in REGIONS],
    *[f"ALTER TABLE accounts_{region} CONFIGURE PLACEMENT (lease_preference = 'region={region}')" for region in REGIONS],
    f"INSERT INTO accounts VALUES {', '.join([str((region, number, 0)) for region in REGIONS for number in range(ROWS)])}",
)
UNSAFE = "SELECT region, why_not FROM system.region_survival WHERE NOT survives"
LEASES = "SELECT range_id, table_name, leaseholder FROM system.ranges"


def read(region: str, number: int) -> str:
    """Return a read by key."""
    return f"SELECT balance FROM accounts WHERE region = '{region}' AND id = {number}"


def update(region: str, number: int, amount: int = 1) -> str:
    """Return an update by key."""
    return f"UPDATE accounts SET balance = balance + {amount} WHERE region = '{region}' AND id = {number}"


def insert(note: str) -> str:
    """Return an insert with a serial key."""
    return f"INSERT INTO entries (note) VALUES ('{note}')"


def are_leases_home(leases: list[tuple[object, ...]], regions: dict[int, str]) -> bool:
    """Say whether the oracle and each partition are led in their regions.  leases: the rows of LEASES; regions: by node id."""
    led = {("oracle" if range_id == 1 else table, regions.get(int(str(node or 0)))) for range_id, table, node in leases}
    return led >= {("oracle", REGIONS[0]), *[(f"accounts_{region}", region) for region in REGIONS]}
