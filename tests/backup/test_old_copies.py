"""Backups and dumps that the release 86c58855 wrote, and could not read itself, are restored (`faulty_schemas`)."""

import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.dump import load
from dsdb.driver.connection import Connection


@pytest.fixture(scope="module")
def copies(tmp_path_factory: pytest.TempPathFactory) -> Path:
    place = tmp_path_factory.mktemp("copies")
    with tarfile.open(Path(__file__).with_name("86c58855.tar.xz")) as archive:
        for member in archive:
            if (data := archive.extractfile(member)) is not None:
                (place / member.name).parent.mkdir(parents=True, exist_ok=True)
                (place / member.name).write_bytes(data.read())
    return place


@pytest.fixture(scope="module")
def node() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE ROLE clerk")
        yield opened


def rows(connection: Connection, text: str) -> list[tuple[object, ...]]:
    return connection.execute(text).fetchall()


def check_faulty_schema(copy: Connection, warnings: str) -> None:
    assert rows(copy, "SELECT id, s::text FROM app.tickets ORDER BY id") == [(1, "open"), (2, "closed")]
    assert rows(copy, "SELECT obj_description('app.i'::regclass)") == [("open ones",)]
    assert rows(copy, "SELECT s::text FROM shop.sold") == [("sold",)]
    assert rows(copy, "SELECT id, number, maybe FROM owners ORDER BY id") == [(1, 100, 1), (2, None, None)]
    assert rows(copy, "SELECT count(*), (SELECT n FROM recounted), has_table_privilege('clerk', 'owners', 'SELECT') FROM tasks") == [
        (1, 3, True)
    ]
    assert rows(copy, "SELECT convalidated FROM pg_constraint WHERE conname = 'tasks_owner_fkey'") == [(True,)]
    copy.execute("INSERT INTO borrowers DEFAULT VALUES; INSERT INTO owners (id, maybe) VALUES (3, NULL)")
    assert rows(copy, "TABLE borrowers ORDER BY n") == [(120, 240), (130, 260)]
    assert rows(copy, "SELECT nextval('idle'), pg_get_serial_sequence('owners', 'number')") == [(3, "public.numbers")]
    with pytest.raises(dsdb.IntegrityError, match="ahead"):
        copy.execute("INSERT INTO tasks VALUES (2, 1, '2000-01-01')")
    copy.execute("SET search_path = app; INSERT INTO tickets (id) VALUES (3)")
    assert rows(copy, "TABLE open_tickets ORDER BY id") == [(1,), (3,)]
    assert "sequence idle has its position" in warnings
    assert "shares" in warnings


def test_an_old_backup_is_checked_and_restored(node: Connection, copies: Path) -> None:
    assert {row[-1] for row in rows(node, f"CHECK BACKUP '{copies}/backup'")} == {None}
    node.notices.clear()
    node.execute(f"RESTORE FROM '{copies}/backup' INTO whole")
    with node.clone("whole") as copy:
        copy.autocommit = True
        check_faulty_schema(copy, " ".join(node.notices))
        copy.execute("RESET search_path; DROP TABLE borrowers, owners CASCADE")
        copy.execute(f"CHECK BACKUP '{copies}/owners'; RESTORE FROM '{copies}/owners'; RESTORE TABLE borrowers FROM '{copies}/backup'")
        assert rows(copy, "SELECT count(*), (SELECT count(*) FROM pg_policy), (SELECT twice FROM borrowers) FROM owners") == [(2, 1, 240)]
    with pytest.raises(dsdb.DatabaseError, match="was made by another cluster"):
        node.execute(f"BACKUP INTO '{copies}/backup' INCREMENTAL")


def test_old_dumps_are_loaded(node: Connection, copies: Path) -> None:
    node.execute("CREATE DATABASE loaded; CREATE DATABASE plain")
    warnings: list[str] = []
    with node.clone("loaded") as copy:
        copy.autocommit = True
        list(load(copy, f"{copies}/dump", warn=warnings.append))
        assert rows(copy, "SHOW search_path") == rows(node, "SHOW search_path")
        check_faulty_schema(copy, " ".join(warnings))
    with node.clone("plain") as copy:
        copy.autocommit = True
        assert list(load(copy, f"{copies}/plain")) == [("owners", 1)]
        assert rows(copy, "SELECT maybe, nextval('idle'), pg_get_serial_sequence('owners', 'unused') FROM owners") == [
            (None, 6, "public.idle")
        ]


def test_an_old_backup_names_the_roles_that_are_missing(copies: Path) -> None:
    with dsdb.connect(autocommit=True) as empty:
        with pytest.raises(dsdb.ProgrammingError, match="role clerk does not exist, which a policy"):
            empty.execute(f"RESTORE FROM '{copies}/backup' INTO whole")
        empty.execute(f"RESTORE TABLE tasks FROM '{copies}/backup'")
        assert "foreign keys to tables that are not restored were left out" in " ".join(empty.notices)
