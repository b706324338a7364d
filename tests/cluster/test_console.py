"""The console in a browser, on a cluster that loses nodes."""

import http.client
import json
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.cluster.browser import Browser, needs_browser
from tests.cluster.cut_cluster import SLEEP, wait_until

JSON = {"Content-Type": "application/json"}


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Browser]:
    with Browser(tmp_path) as found:
        yield found


def ask(node: NodeProcess, method: str, path: str, body: Any = None, headers: dict[str, str] = JSON) -> tuple[int, bytes]:
    connection = http.client.HTTPConnection(str(node.http_address), timeout=60)
    connection.request(method, path, None if body is None else json.dumps(body), headers)
    answer = connection.getresponse()
    found = answer.status, answer.read()
    connection.close()
    return found


def test_statements_run_only_by_post_and_stop_with_their_client(cluster: ProcessCluster) -> None:
    node = cluster.nodes[0]
    status, found = ask(node, "POST", "/console/sql", {"sql": "SELECT 1 AS a, NULL AS b; SELECT nonsense"})
    answer = json.loads(found)
    assert (status, answer["results"][0]["rows"], answer["error"]["sqlstate"]) == (200, [["1", None]], "42703")
    begun = json.loads(ask(node, "POST", "/console/sql", {"sql": "BEGIN; CREATE TABLE never (a INT)"})[1])
    assert "rolled back" in begun["results"][-1]["notices"][0]
    # The plan of several statements would run all but the first.
    explained = json.loads(ask(node, "POST", "/console/sql", {"sql": "SELECT 1; CREATE TABLE never (a INT)", "is_explained": True})[1])
    assert explained["error"]["message"] == "only a single statement has a plan"
    written = json.loads(ask(node, "POST", "/console/sql", {"sql": "CREATE TABLE never (a INT)", "is_own": True})[1])
    assert written["error"]["sqlstate"] == "25006"
    assert ask(node, "GET", "/console/sql")[0] == 404
    assert ask(node, "POST", "/console/sql", {"sql": "SELECT 1"}, JSON | {"Origin": "http://other.example"})[0] == 403
    assert ask(node, "POST", "/console/sql", {"sq": "SELECT 1"})[0] == 400
    assert json.loads(ask(node, "GET", "/")[1])["status"] == "ok"
    assert ask(node, "GET", "/", headers={"Accept": "text/html"})[1].startswith(b"<!doctype html>")

    leaving = http.client.HTTPConnection(str(node.http_address), timeout=10)
    leaving.request("POST", "/console/sql", json.dumps({"sql": SLEEP}), JSON)
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:

        def running() -> int:
            query = "SELECT count(*) FROM system.sessions WHERE application_name = 'dsdb console' AND state = 'active'"
            return int(connection.execute(query).fetchall()[0][0])

        wait_until(lambda: running() == 1)
        leaving.close()
        wait_until(lambda: running() == 0)


@needs_browser
@pytest.mark.long
def test_the_console_shows_the_cluster_and_runs_sql(cluster: ProcessCluster, browser: Browser) -> None:
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute("CREATE TABLE sales (id INT PRIMARY KEY, city TEXT, total INT)")
        connection.execute("CREATE INDEX sales_city ON sales (city)")
        connection.execute("INSERT INTO sales VALUES (1, 'Rome', 10), (2, 'Oslo', 20)")
        connection.execute("ALTER TABLE sales SPLIT AT VALUES (2)")
        connection.execute("CREATE INDEX sales_totals ON sales (city, total)")
        for index in ("sales_city", "sales_totals"):
            connection.execute(f"ALTER INDEX {index} SPLIT AT VALUES ('A'), ('P')")
        # At any moment the coordinator may add a third group, by splitting where each index begins.
        groups = "SELECT count(group_id), count(DISTINCT group_id) FROM system.ranges WHERE start_key ~ '^/table/sales/[23]/[AP]$'"
        wait_until(lambda: connection.execute(groups).fetchall() == [(4, 2)])
        assert connection.execute("SELECT table_name FROM system.ranges WHERE start_key = '/table/sales/2/A'").fetchall() == [("sales",)]
    url = f"http://{cluster.nodes[0].http_address}/"
    browser.open(url)
    browser.wait_for("3 of 3", ".figures")
    browser.open(f"{url}#ranges")
    browser.wait_for("defaultdb.sales", "#main")
    browser.wait_for("/table/sales/2/P", "#main")
    # The banner may move the map away from the pointer.
    wait_until(lambda: browser.point_at(".band canvas") or "replicas on" in browser.text(".chosen"))
    browser.open(f"{url}#tables/public/sales")
    browser.wait_for("CREATE INDEX sales_city ON sales (city)", "#main")
    browser.open(f"{url}#regions")
    browser.wait_for("No node has a region", "#main")
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute("CREATE DATABASE scheduled")
        with dsdb.connect(f"dsdb://root@{cluster.nodes[1].address}/scheduled", autocommit=True) as other:
            other.execute("CREATE EXTENSION pg_cron")
            other.execute("SELECT cron.schedule('ratio', '1 second', 'SELECT 1 / 0')")
        browser.open(f"{url}#jobs")
        browser.wait_for("Events", "#main")
        assert "ratio" in browser.wait_for("division by zero", "#main")
        connection.execute("SELECT pg_create_logical_replication_slot('waiting', 'pgoutput')")
        browser.open(f"{url}#replication")
        assert "There is no subscription." in browser.wait_for("no reader", "#main")
        connection.execute("SELECT pg_drop_replication_slot('waiting')")
        connection.execute("DROP DATABASE scheduled WITH (FORCE)")
    browser.open(f"{url}#sql")
    browser.wait_for("defaultdb", "select")
    run = "(text) => { document.querySelector('textarea').value = text; document.querySelector('#run').click(); }"
    browser.run(f"({run})('SELECT city, sum(total) AS sum FROM sales GROUP BY city ORDER BY city')")
    browser.wait_for("Oslo\t20", ".result")
    browser.run("[...document.querySelectorAll('.switch button')].at(-1).click()")
    assert browser.run("document.querySelectorAll('svg.chart rect').length") == 2
    browser.run(f"({run})(\"SELECT DATE '2026-01-01' + id AS day, total FROM sales ORDER BY day\")")
    browser.wait_for("2026-01-02\t10", ".result")
    browser.run("[...document.querySelectorAll('.switch button')].at(-1).click()")
    assert browser.run("document.querySelectorAll('svg.chart circle').length") == 2
    browser.run(f"({run})('SELECT ctiy FROM sales')")
    assert "SELECT ctiy FROM sales\n       ^" in browser.wait_for("42703", ".error")
    browser.run("[...document.querySelectorAll('.tools button')][1].click()")
    browser.wait_for("42703", ".card:has(.statement)")
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute("ALTER DATABASE defaultdb SET distribute = always; ALTER DATABASE defaultdb SET executor = engine")
        browser.run("document.querySelector('textarea').value = `SELECT city, max(reverse('é' || city)) FROM sales GROUP BY city`")
        browser.run("document.querySelector('#analyze').click()")
        shown = browser.wait_for("reverse(text)", "table.stacked")
        assert all(each in shown for each in ("s1 stage", "a part of t1", "table sales", "2 rows, ")), shown
        connection.execute("ALTER DATABASE defaultdb RESET ALL")
    browser.open(f"{url}#statements/slowest")
    browser.wait_for("Slowest of the last hour", "#main")
    assert browser.complaints() == []


@needs_browser
@pytest.mark.long
def test_the_console_shows_load_plans_and_waits(cluster: ProcessCluster, browser: Browser) -> None:
    first, second, third = cluster.nodes
    url = f"http://{first.http_address}/"
    with ThreadPoolExecutor(1) as pool, closing(dsdb.connect(f"dsdb://{second.address}", autocommit=True)) as holder:
        holder.execute("CREATE TABLE seats (id INT PRIMARY KEY, taken INT); INSERT INTO seats VALUES (1, 0)")
        holder.execute("SELECT pg_stat_statements_reset()")
        holder.execute("UPDATE seats SET taken = 1 WHERE id = ?", [1])
        browser.open(f"{url}#statements/total")
        browser.wait_for("UPDATE seats SET taken = ? WHERE id = ", "table")
        browser.run("[...document.querySelectorAll('tr')].find((row) => row.innerText.includes('seats')).querySelector('button').click()")
        browser.wait_for("seats", ".plan pre")

        ((pid,),) = holder.execute("SELECT pg_backend_pid()").fetchall()
        waiters: list[Future[tuple[int, bytes]]] = []

        def is_wait_shown() -> bool:
            # A row lock is lost when its lease moves, as the ranges of earlier tests spread.
            if not waiters or waiters[-1].done():
                holder.execute("ROLLBACK")
                holder.execute("BEGIN; SELECT * FROM seats WHERE id = 1 FOR UPDATE")
                waiters.append(pool.submit(ask, third, "POST", "/console/sql", {"sql": "SELECT taken FROM seats WHERE id = 1 FOR UPDATE"}))
            browser.refresh()
            shown = browser.text("table")
            return "blocks 1 session" in shown and f"for a row lock of pid {pid}" in shown

        browser.open(f"{url}#statements")
        wait_until(is_wait_shown)
        browser.run("window.confirm = () => true; document.querySelector('tbody button').click()")
        assert json.loads(waiters[-1].result()[1])["results"][0]["rows"] == [["1"]]

    browser.open(f"{url}#graphs/nodes/10m")
    browser.wait_for("node 3", ".legend")
    browser.wait_for("MiB", ".legend")
    third.kill()
    browser.wait_for("did not answer", ".notice", timeout_s=90)
    assert "node 3" in browser.text(".legend")
    assert browser.complaints() == []


@needs_browser
@pytest.mark.long
def test_the_console_says_what_is_down(cluster: ProcessCluster, browser: Browser) -> None:
    first, *others = cluster.nodes
    browser.open(f"http://{first.http_address}/")
    browser.wait_for("3 of 3", ".figures")
    for node in others:
        node.kill()
    browser.wait_for("cannot serve statements: 2 of 3 replicas of the system range are unreachable", "#banner")
    browser.wait_for("1 of 3", ".figures")
    browser.wait_for("unreachable", "table")
    first.kill()
    browser.wait_for("does not answer", "#banner")
    assert browser.run("document.querySelector('#main').className") == "stale"
