"""Who may run statements by the HTTP port: requests as browsers send them for the console's own page, and for other sites."""

import pytest

from dsdb.node.http.access import Refusal, check_request, checked_origin, client_of
from dsdb.session.web_client import WebClient
from dsdb.tls.identity import Identity

OWN = {"host": "127.0.0.1:7480", "origin": "http://127.0.0.1:7480", "sec-fetch-site": "same-origin", "content-type": "application/json"}


@pytest.mark.parametrize(
    ("changed", "status"),
    [
        ({}, None),
        ({"host": "localhost:9000", "origin": "http://localhost:9000"}, None),  # through a tunnel
        ({"host": "[::1]:7480", "origin": "http://[::1]:7480"}, None),
        ({"host": "db1:7480", "origin": "http://db1:7480"}, None),
        ({"content-type": "application/json; charset=utf-8"}, None),
        ({"host": "evil.example:7480", "origin": "http://evil.example:7480"}, 403),  # a name that now leads to this node
        ({"host": ""}, 403),
        ({"origin": "http://evil.example"}, 403),
        ({"origin": "null"}, 403),
        ({"origin": "http://127.0.0.1:8000"}, 403),  # another program of this machine
        ({"origin": "https://127.0.0.1:7480"}, 403),
        ({"sec-fetch-site": "cross-site"}, 403),
        ({"sec-fetch-site": "same-site"}, 403),
        ({"content-type": "text/plain"}, 415),  # what a form may send
        ({"content-type": ""}, 415),
    ],
)
def test_only_the_console_itself_runs_statements(changed: dict[str, str], status: int | None) -> None:
    refusal = check_request(OWN | changed, is_encrypted=False, names={"db1"})
    assert (None if refusal is None else refusal.status) == status


def test_programs_need_no_origin_and_certificates_protect_host_names() -> None:
    assert check_request({"host": "127.0.0.1", "content-type": "application/json"}, is_encrypted=False, names=()) is None
    named = OWN | {"host": "n1.example.com:7480", "origin": "https://n1.example.com:7480"}
    assert check_request(named, is_encrypted=True, names=()) is None


def test_certificates_headers_and_cookies_name_the_client() -> None:
    assert client_of(None, {}, "h") == WebClient(user="root")
    assert client_of(Identity(user="ada", expires=1), {"authorization": "Bearer x"}, "h") == WebClient(user="ada")
    for name, value, wanted in (
        ("authorization", "Bearer a.1.b", WebClient(token="a.1.b")),
        ("authorization", "basic YW5uOng6eQ==", WebClient(user="ann", password="x:y", host="h")),
        ("cookie", "other=1; dsdb_log_in=a.1.b", WebClient(token="a.1.b")),
        ("authorization", "Basic %", 400),
        ("cookie", "dsdb_log_in=", 401),
    ):
        found = client_of(Identity(), {name: value}, "h")
        assert (found.status if isinstance(found, Refusal) else found) == wanted


@pytest.mark.parametrize(
    ("headers", "origins", "status"),
    [
        ({"host": "db.example.com"}, (), 403),
        ({"host": "db.example.com"}, ("https://DB.example.com:443/",), None),
        ({}, (), 403),  # the proxy replaces Host by the node's address
        ({}, ("https://db.example.com",), None),
        ({}, ("https://db.example.com:8443",), 403),
        ({"x-forwarded-proto": "https", "x-forwarded-host": "db.example.com"}, (), None),
        ({"host": "db.example.com", "x-forwarded-proto": "https", "x-forwarded-host": "db.example.com"}, (), 403),  # DNS rebinding
    ],
)
def test_a_proxy_may_end_tls(headers: dict[str, str], origins: tuple[str, ...], status: int | None) -> None:
    sent = OWN | {"origin": "https://db.example.com"} | headers
    refusal = check_request(sent, is_encrypted=False, names=(), origins=list(map(checked_origin, origins)))
    assert (refusal and refusal.status) == status


@pytest.mark.parametrize("url", ["db.example.com", "https://", "https://db.example.com/console", "https://db:port"])
def test_an_origin_has_only_a_scheme_a_host_and_a_port(url: str) -> None:
    with pytest.raises(ValueError, match=r"is no origin|Port could not"):
        checked_origin(url)
