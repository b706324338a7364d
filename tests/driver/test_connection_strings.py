"""A text that looks like a connection string connects or is refused, and never becomes a new directory."""

from pathlib import Path

import pytest

import dsdb
from dsdb.driver.target import parse_target

URLS = {
    "host=127.0.0.1 port=7432": "127.0.0.1",
    " dbname = 'my shop' user=ann ": "ann@localhost/my%20shop",
    r"host=a,::1 port=1,2 password='x\' ://@' application_name=''": ":x'%20%3A%2F%2F%40@a:1,[::1]:2?application_name=",
    "host=a,b port=9 sslmode=disable connect_timeout=3": "a:9,b:9?connect_timeout=3",
    "ann:secret@a:9/shop": "ann:secret@a:9/shop",
    "a,b:9": "a,b:9",
    "a:9\n": "a:9",
}
REFUSED = [
    *("Host=a;Password=secret", "host=a;password=secret", "pgsql:host=a", "Data Source=a", "jdbc:postgresql:shop", "postgres:shop"),
    *("host=a password='secret", "host=a port=x", "host=a port=1,2", "hots=a prot=1", "host=/run", "service=a", "host=a shop"),
    *("localhost:port", ":7432", "a/shop?sslmode=disable", "host=a,port=1", ""),
]


@pytest.mark.parametrize("text", URLS)
def test_a_string_means_its_url(text: str) -> None:
    assert parse_target(text) == parse_target(f"dsdb://{URLS[text]}")


@pytest.mark.parametrize("text", REFUSED)
def test_other_strings_are_refused(text: str) -> None:
    with pytest.raises(dsdb.InterfaceError) as caught:
        parse_target(text)
    assert "secret" not in str(caught.value)


def test_paths_and_existing_directories_stay_directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("host=a port=1").mkdir()
    for path in ("host=a port=1", "./host=b", "year=2024/db", "data/user=7", "my notes", Path("user=7")):
        assert parse_target(path).directory == str(path)
