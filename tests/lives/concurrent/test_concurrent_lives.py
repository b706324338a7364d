"""A short run of `make concurrent-lives`, on dsdb and on PostgreSQL."""

from collections.abc import Iterator

import pytest

from tests.differential.postgres import NoPostgresError
from tests.lives.concurrent.life import Life
from tests.lives.concurrent.run import live
from tests.lives.servers import Servers, run_servers

pytestmark = pytest.mark.long
LOSING_SEEDS = [(53, "rebuild_by_rename", "postgres"), (205, "move_column", "strict"), (39, "swap_foreign_key", "postgres")]
"""Seeds whose first migration lost a value or broke a constraint in release b55d6884."""


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    try:
        with run_servers() as running:
            yield running
    except NoPostgresError as error:
        pytest.skip(str(error))


def report(life: Life) -> str:
    return "\n".join(line for finding in life.findings for line in finding)


@pytest.mark.parametrize(("seed", "kind", "mode"), LOSING_SEEDS)
def test_a_migration_beside_an_open_writer_loses_nothing(servers: Servers, seed: int, kind: str, mode: str) -> None:
    life = live(servers, seed, mode, migrations=1)
    assert not life.findings, report(life)
    assert life.counts[kind], "the seed draws another migration now: choose one that fails with --release b55d6884"


@pytest.mark.parametrize("is_on_postgres", [False, True], ids=["dsdb", "PostgreSQL"])
def test_a_life_has_no_fault(servers: Servers, is_on_postgres: bool) -> None:
    life = live(servers, 2, "postgres", is_on_postgres=is_on_postgres, migrations=4)
    assert not life.findings, report(life)
    assert life.counts["looping writer"]["ok"]
