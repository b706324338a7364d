"""Placements of databases, schemas and partitions on a real node: inheritance, rights, and the ways in which a database is copied."""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.cli.processes import NodeProcess

pytestmark = pytest.mark.long

Connection = psycopg.Connection[tuple[object, ...]]
SHOP = (
    'CREATE SCHEMA "EU"',
    'CREATE TABLE "EU".t (id INT PRIMARY KEY, n INT) PARTITION BY LIST (id)',
    'CREATE TABLE p PARTITION OF "EU".t FOR VALUES IN (1)',
    "ALTER DATABASE shop CONFIGURE PLACEMENT (replicas = 5)",
    "ALTER SCHEMA public CONFIGURE PLACEMENT (lease_preference = 'region=us')",
    """ALTER SCHEMA "EU" CONFIGURE PLACEMENT (constraints = '{region=eu: 4}')""",
    'ALTER TABLE "EU".t CONFIGURE PLACEMENT (replicas = 7)',
    "ALTER TABLE p CONFIGURE PLACEMENT (lease_preference = 'region=eu', replicas = 9)",
)
RULES = (
    "SELECT kind, nullif(name, database_name), replicas, constraints, lease_preference FROM system.placements WHERE database_name = '{}'"
)


@pytest.fixture(scope="module")
def node() -> Iterator[NodeProcess]:
    running = NodeProcess(None, options=("--locality", "region=eu")).start()
    yield running
    running.kill()


@pytest.fixture
def shop(node: NodeProcess) -> Iterator[Connection]:
    with psycopg.connect(f"postgresql://root@{node.address}/defaultdb", autocommit=True) as outside:
        outside.execute("CREATE DATABASE shop")
        with psycopg.connect(f"postgresql://root@{node.address}/shop", autocommit=True) as connection:
            run(connection, *SHOP)
            yield connection
        outside.execute("DROP DATABASE shop WITH (FORCE)")


def run(connection: Connection, *statements: str) -> list[tuple[object, ...]]:
    *_, last = [connection.execute(statement.encode()) for statement in statements]
    return last.fetchall() if last.description else []


def test_a_table_inherits_from_where_it_is_now(shop: Connection) -> None:
    def after(*statements: str) -> tuple[object, ...]:
        return run(shop, *statements, "SELECT replicas, constraints, lease_preference FROM system.range_settings WHERE table_name = 'q'")[0]

    assert after("CREATE TABLE q (id INT PRIMARY KEY, n INT)") == (5, "", "region=us")
    assert after("BEGIN", 'ALTER TABLE q SET SCHEMA "EU"', "ROLLBACK") == (5, "", "region=us")
    assert after('ALTER TABLE q SET SCHEMA "EU"') == (5, "{region=eu: 4}", "")
    assert after('ALTER TABLE "EU".t ATTACH PARTITION "EU".q FOR VALUES IN (2)') == (7, "{region=eu: 4}", "")
    assert after('TRUNCATE "EU".t', 'ALTER TABLE "EU".t ALTER n TYPE TEXT', 'ALTER SCHEMA "EU" RENAME TO eu') == (7, "{region=eu: 4}", "")
    assert after("ALTER TABLE eu.t DETACH PARTITION eu.q") == (5, "{region=eu: 4}", "")
    assert after("ALTER DATABASE shop CONFIGURE PLACEMENT DEFAULT") == (5, "{region=eu: 4}", ""), "the numbers still need five"
    assert run(shop, "DROP SCHEMA eu, public CASCADE", "CREATE SCHEMA public", RULES.format("shop")) == []


def test_refusals(shop: Connection) -> None:
    def refusal(subject: str, rules: str = "PLACEMENT (replicas = 3)") -> str:
        with pytest.raises(psycopg.Error) as caught:
            run(shop, f"ALTER {subject} CONFIGURE {rules}")
        return f"{caught.value.sqlstate} {caught.value}"

    before = run(shop, RULES.format("shop"))
    assert refusal("TABLE p").startswith(
        "22023 constraints {region=eu: 4} (from the schema) ask for 4 replicas, but replicas is 3: set replicas = 5"
    )
    for text in ("region=eu: 2", "region=us: 2, region=ap: 1"):
        assert "braces" in refusal("TABLE p", f"PLACEMENT (constraints = '{text}')")
    run(shop, "CREATE TEMP TABLE brief (id INT)")
    assert '0A000 temporary table "brief"' in refusal("TABLE brief")
    assert "It follows its table" in refusal("INDEX p_pkey")
    assert "Use CONFIGURE PLACEMENT" in refusal("TABLE p", "ZONE USING num_replicas = 5")
    assert 'did you mean "region"' in refusal("DATABASE shop", "PLACEMENT (constraints = '{regoin=eu: 1}')")
    assert "takes no numbers" in refusal("DATABASE shop", "PLACEMENT (lease_preference = '{region=eu: 1}')")
    assert "0A000" in refusal("SCHEMA public", "RANGES DEFAULT")
    wrong = ("DATABASE other", "SCHEMA other", "SCHEMA system", "DATABASE postgres")
    assert [refusal(subject)[:5] for subject in wrong] == ["3D000", "3F000", "0A000", "55000"]
    with shop.transaction(force_rollback=True):
        assert "25001 ALTER SCHEMA ... CONFIGURE PLACEMENT" in refusal("SCHEMA public")
    run(shop, "CREATE ROLE ada", "CREATE SCHEMA AUTHORIZATION ada", "SET ROLE ada")
    assert {refusal(subject)[:5] for subject in ("DATABASE shop", "SCHEMA public", 'SCHEMA "EU"', "TABLE p")} == {"42501"}
    assert run(shop, RULES.format("shop")) == before
    assert ("schema", "ada", 1, None, None) in run(shop, "ALTER SCHEMA ada CONFIGURE PLACEMENT (replicas = 1)", RULES.format("shop"))


def test_copies_backups_and_dumps_keep_placements(node: NodeProcess, shop: Connection, tmp_path: Path) -> None:
    wanted = run(shop, RULES.format("shop"))
    assert len(wanted) == 5
    run(shop, f"BACKUP DATABASE shop INTO '{tmp_path}/one'", f"BACKUP CLUSTER INTO '{tmp_path}/all'")
    run(shop, f"RESTORE DATABASE shop FROM '{tmp_path}/one' INTO a", f"RESTORE DATABASE shop FROM '{tmp_path}/all' INTO b")
    run(shop, "CREATE DATABASE c TEMPLATE shop", "CREATE DATABASE d")
    with dsdb.connect(f"dsdb://{node.address}/shop", autocommit=True) as source:
        list(dump(source, f"{tmp_path}/dump", "parquet"))
    with dsdb.connect(f"dsdb://{node.address}/d", autocommit=True) as target:
        list(load(target, f"{tmp_path}/dump"))
    assert [run(shop, RULES.format(name)) for name in "abcd"] == [wanted] * 4
    run(shop, 'DROP TABLE "EU".t', "ALTER SCHEMA public CONFIGURE PLACEMENT DEFAULT", f"""RESTORE TABLE "EU".t FROM '{tmp_path}/one'""")
    assert run(shop, RULES.format("shop")) == [row for row in wanted if row[1] != "public"]
    warnings: list[str] = []
    with dsdb.connect(autocommit=True) as without_regions:
        list(load(without_regions, f"{tmp_path}/dump", warn=warnings.append))
        kept = without_regions.execute("SELECT schema_name, table_name, replicas FROM system.range_settings WHERE replicas > 3").fetchall()
    assert sorted(kept) == [("EU", "t", 7), ("public", "p", 9)]
    assert any(text.startswith("the placement of p: 9 replicas are wanted") for text in warnings)
    assert sum("a placement was left out" in text for text in warnings) == 3


def test_a_nested_key_of_a_tenant_is_refused_with_the_right_form(node: NodeProcess) -> None:
    with pytest.raises(dsdb.InterfaceError, match=r"\('accounts', 'us', 1\)"):
        dsdb.connect(f"dsdb://{node.address}", tenant=("accounts", ("us", 1)))
