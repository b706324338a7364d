# apt: php-cli php-pgsql
"""Zabbix, a monitoring system: its server in C, and its pages and API in PHP.  Debian's backport upgrades it.

It polls nothing.  Its own host is deleted before the server first starts, and all items wait for values that `use` sends.
"""

import contextlib
import gzip
import hashlib
import json
import random
import re
import shutil
import socket
import struct
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from tests.applications.packages import unpack_from_debian
from tests.applications.products.product import OBJECTS, REQUEST_S, Browser, Database, Product, ProductError, free_port

ITEMS, TRIGGERS, GROUPS = 100, 10, 20
"""Items and triggers of a host, and groups of hosts."""
HOSTS = OBJECTS // ITEMS
STEP = 1_000_000
"""The n-th copy of a row has the row's id plus n steps."""
CLOCK = 1_700_000_000
"""When the history begins."""
VALUE_S = 20
"""Time for the server to store a value."""
POLLERS = ("Pollers", "PollersUnreachable", "Pingers", "Discoverers", "HTTPPollers", "ProxyPollers", "ODBCPollers", "HistoryPollers")
SERVER = {
    "ListenIP": "127.0.0.1", "AllowRoot": 1, "LogType": "console", "CacheSize": "512M", "LogSlowQueries": 3000, "StartPreprocessors": 2,
    **{f"Start{kind}": 0 for kind in POLLERS},
}  # fmt: skip
NEW_SERVER = {"AllowSoftwareUpdateCheck": 0, **{f"Start{kind}Pollers": 0 for kind in ("Agent", "HTTPAgent", "SNMP", "Browser")}}
FRONTEND = """<?php
$DB = ['TYPE' => 'POSTGRESQL', 'SERVER' => getenv('PGHOST'), 'DATABASE' => getenv('PGDATABASE'), 'USER' => getenv('PGUSER'),
    'DOUBLE_IEEE754' => true];
[$ZBX_SERVER, $ZBX_SERVER_PORT, $IMAGE_FORMAT_DEFAULT] = ['127.0.0.1', getenv('SERVER_PORT'), IMAGE_FORMAT_PNG];
"""
MEASUREMENTS = f"""
INSERT INTO history (itemid, clock, value) SELECT itemid, {CLOCK} + 60 * n, (itemid + n) % 97
    FROM items, generate_series(1, 500) n WHERE itemid / {STEP} IN (1, 2) AND value_type = 0;
INSERT INTO events (eventid, objectid, clock, value, name, severity) SELECT n, triggerid, {CLOCK} + n, 1, description, priority
    FROM (SELECT *, row_number() OVER (ORDER BY triggerid) n FROM triggers WHERE triggerid > {STEP}) numbered;
INSERT INTO problem (eventid, objectid, clock, name, severity) SELECT eventid, objectid, clock, name, severity FROM events
    WHERE eventid % 23 = 1;
UPDATE triggers SET value = 1, lastchange = clock FROM problem WHERE objectid = triggerid;
DELETE FROM ids
"""
GRAPH = "from=2023-11-14&to=2023-11-15&width=900&height=200&profileIdx=web.item.graph.filter&profileIdx2=0"
SHOWN = re.compile(r"(?:host-|Metric |Displaying \d+ of )\d+")
"""The hosts, items and counts on a page."""


class Site(Browser):
    """The pages and the API, signed in with the password of a new installation."""

    def __init__(self, port: int, server_port: int) -> None:
        super().__init__(port)
        self.server_port, self._session = server_port, {}
        self._session = {"auth": self.call("user.login", username="Admin", password="zabbix")}

    def call(self, method: str, *listed: object, **named: object) -> Any:
        """Call the API.  Raises ProductError."""
        answer = self.fetch("/api_jsonrpc.php", {"jsonrpc": "2.0", "id": 1, "method": method, "params": listed or named, **self._session})
        try:
            return json.loads(answer)["result"]
        except (ValueError, KeyError):
            raise ProductError(f"{method}: {answer:.1000}") from None

    def show(self, action: str, form: bytes | None = None) -> list[str]:
        """Return what a page shows.  Raises ProductError."""
        page = self.fetch(f"/zabbix.php?action={action}", form)
        if "Error in query" in page or not (shown := SHOWN.findall(page)):
            raise ProductError(f"{action}: {page[max(page.find('Error in query'), 0) :]:.1000}")
        return sorted(shown)

    def draw(self, item: str) -> str:
        """Return a checksum of an item's graph."""
        return hashlib.sha256(self.fetch(f"/chart.php?itemids[]={item}&{GRAPH}").encode()).hexdigest()


class Zabbix(Product):
    objects = "items"

    def install(self) -> str:
        versions, packages = [], ["zabbix-server-pgsql", "zabbix-frontend-php"]
        (self.folder / "zabbix.conf.php").write_text(FRONTEND)
        # Without this locale, graphs show only an error.
        shutil.copytree("/usr/lib/locale/C.utf8", self.folder / "locales/en_US.utf8", dirs_exist_ok=True)
        for is_upgraded in (False, True):
            versions.append(unpack_from_debian(packages, self._root(is_upgraded), is_backport=is_upgraded))
            # Debian has fixed the places of the settings and of a font.
            reader = self._root(is_upgraded) / "usr/share/zabbix/include/classes/core/CConfigFile.php"
            reader.write_text(reader.read_text().replace("'/etc/zabbix/", f"'{self.folder}/"))
            with contextlib.suppress(FileExistsError):
                (self._root(is_upgraded) / "usr/share/fonts").symlink_to("/usr/share/fonts")
        self.upgrade_summary = f"to {versions[1]}"
        return f"Zabbix {versions[0]}"

    def fill(self, database: Database) -> None:
        for name in ("schema", "images", "data"):
            database.run(gzip.decompress((self._root(False) / f"usr/share/zabbix-server-pgsql/{name}.sql.gz").read_bytes()).decode())
        with self._frontend(database, False, free_port()) as site:
            site.call("host.delete", *(host["hostid"] for host in site.call("host.get", output=["hostid"])))
            group = site.call("hostgroup.create", *({"name": f"Rack {n}"} for n in range(GROUPS)))["groupids"][0]
            (host,) = site.call("host.create", host="host-0", groups=[{"groupid": group}])["hostids"]
            items = [{"hostid": host, "name": f"Metric {n}", "key_": f"m{n}", "type": 2, "value_type": int(n == 0)} for n in range(ITEMS)]
            item = site.call("item.create", *items)["itemids"][0]
            limits = [(f"Metric {n} is high", f"last(/host-0/m{n})>90", n % 6) for n in range(1, TRIGGERS + 1)]
            made = site.call("trigger.create", *(dict(zip(("description", "expression", "priority"), limit)) for limit in limits))

        def copy(table: str, where: str, *ids: str, **values: str) -> None:
            database.copy_rows(table, HOSTS - 1, where, **{name: f"{name} + n * {STEP}" for name in ids}, **values)

        copy("hosts", f"hostid = {host}", "hostid", host="'host-' || n", name="'host-' || n")
        copy("hosts_groups", f"hostid = {host}", "hostgroupid", "hostid", groupid=f"groupid + n % {GROUPS}")
        copy("items", f"hostid = {host}", "itemid", "hostid")
        copy("item_rtdata", f"itemid >= {item}", "itemid")
        expression = f"'{{' || substring(expression FROM '[0-9]+')::bigint + n * {STEP} || '}}>90'"
        copy("triggers", f"triggerid >= {made['triggerids'][0]}", "triggerid", expression=expression)
        copy("functions", f"itemid >= {item}", "functionid", "itemid", "triggerid")
        database.run(MEASUREMENTS)

    @contextlib.contextmanager
    def serve(self, database: Database, *, is_upgraded: bool) -> Iterator[Site]:
        with self._server(database, is_upgraded) as port, self._frontend(database, is_upgraded, port) as site:
            yield site

    def use(self, site: Site, name: str) -> None:
        (group,) = site.call("hostgroup.get", output=["groupid"], filter={"name": "Rack 0"})
        site.call("host.create", host=name, groups=[group], tags=[{"tag": name}])
        _send(site.server_port, {"m0": name, **{f"m{n}": hash((name, n)) % 100 for n in range(1, 2 * TRIGGERS)}})
        # The server answers before it writes, so a value counts as acknowledged once the API shows it.
        for _ in range(VALUE_S // 2):
            time.sleep(2)
            if site.call("history.get", history=1, search={"value": name}):
                return
        raise ProductError(f"the server has not stored the value {name}")

    def stored_names(self, database: Database) -> set[str]:
        whole = "SELECT host FROM hosts JOIN hosts_groups USING (hostid) JOIN host_tag USING (hostid) JOIN history_str h ON h.value = host"
        return {name for (name,) in database.run(whole)}

    def upgrade(self, database: Database) -> None:
        with self._server(database, True):
            pass  # It upgrades the database before it listens.

    def pages(self, site: Site) -> Mapping[str, Callable[[], object]]:
        site.fetch("/index.php", b"name=Admin&password=zabbix&enter=Sign+in")
        (found,) = site.call("item.get", output=["itemid", "hostid"], host="host-1", filter={"key_": "m1"})
        group = site.call("hostgroup.get", output=["groupid"], filter={"name": "Rack 1"})[0]["groupid"]
        host, item = found["hostid"], found["itemid"]
        # Otherwise the graph of an old day would read hourly trends, not the history.
        site.call("item.update", itemid=item, trends="0")
        active = {"monitored": True, "skipDependent": True, "filter": {"value": 1}, "sortfield": ["lastchange", "triggerid"], "limit": 100}
        return {
            "problems": lambda: site.show("problem.view.refresh&show=3"),
            "problems by severity": lambda: site.show("widget.problemsbysv.view", b"name=Problems"),
            "hosts": lambda: site.show("host.view.refresh"),
            "latest data": lambda: site.show(f"latest.view.refresh&hostids[]={host}"),
            "items of a host": lambda: site.show(f"item.list&context=host&filter_set=1&filter_hostids[]={host}"),
            "graph": lambda: site.draw(item),
            "history.get": lambda: site.call("history.get", history=0, itemids=[item], time_from=CLOCK, sortfield="clock"),
            "item.get": lambda: site.call("item.get", groupids=[group], search={"name": "Metric 42"}, sortfield="itemid"),
            "trigger.get": lambda: site.call("trigger.get", output=["description"], selectHosts=["host"], **active),
            "event.acknowledge": lambda: site.call("event.acknowledge", eventids=[24], action=4, message="I am looking at it."),
        }

    def _root(self, is_upgraded: bool) -> Path:
        return self.folder / ("new" if is_upgraded else "old")

    @contextlib.contextmanager
    def _server(self, database: Database, is_upgraded: bool) -> Iterator[int]:
        """Run the server, and yield its port."""
        with tempfile.TemporaryDirectory(prefix="dsdb-zabbix-") as folder:
            port, file = _low_port(), Path(folder, "settings")
            settings = {**SERVER, **(NEW_SERVER if is_upgraded else {}), "ListenPort": port, "SocketDir": folder, "TmpDir": folder}
            settings |= {"PidFile": f"{folder}/pid", "DBHost": database.options["host"], "DBName": database.name, "DBUser": database.user}
            file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
            command = [self._root(is_upgraded) / "usr/sbin/zabbix_server", "--foreground", "--config", file]
            with self.start_program(command, database.environment, port=port) as process:
                # It answers once it has read its configuration from the database.
                _send(port, {})
                yield port
                # After a crash it would refuse to upgrade for a minute.
                process.terminate()
                process.wait(REQUEST_S)

    @contextlib.contextmanager
    def _frontend(self, database: Database, is_upgraded: bool, server_port: int) -> Iterator[Site]:
        port, pages = free_port(), self._root(is_upgraded) / "usr/share/zabbix"
        command = ["php", "-q", "-d", "opcache.enable_cli=1", "-d", "max_execution_time=300", "-S", f"127.0.0.1:{port}", "-t", pages]
        environment = {**database.environment, "SERVER_PORT": str(server_port), "LOCPATH": str(self.folder / "locales")}
        with self.start_program(command, environment, port=port):
            yield Site(port, server_port)


def _send(port: int, values: Mapping[str, object]) -> None:
    """Give the server values of the first host, by the keys of their items.  Raises ProductError."""
    data = [{"host": "host-0", "key": key, "value": str(value)} for key, value in values.items()]
    body = json.dumps({"request": "sender data", "data": data}).encode()
    try:
        with socket.create_connection(("127.0.0.1", port), REQUEST_S) as server:
            server.sendall(struct.pack("<5sQ", b"ZBXD\1", len(body)) + body)
            server.recv(1000)
    except OSError as error:
        raise ProductError(f"the server takes no values: {error}") from None


def _low_port() -> int:
    """Return a free port that the server accepts.  Those that Linux chooses are too high."""
    for port in random.sample(range(20_000, 32_768), 100):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise ProductError("there is no free port below 32768")
