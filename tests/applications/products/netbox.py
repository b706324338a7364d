# conda: python=3.12
# apt: redis-server
"""NetBox, an inventory of networks on Django: 100,000 devices in 2,500 racks at 100 sites, with 10,000 interfaces and addresses."""

import contextlib
import json
import re
import urllib.parse
import uuid
from collections.abc import Callable, Iterator, Mapping

from tests.applications.products.product import OBJECTS, Browser, Database, free_port
from tests.applications.products.python_product import PythonProduct
from tests.differential.postgres import find_programs

PASSWORD = "0123456789" * 4
"""Also the token of the API."""
CONFIGURATION = """
import json, os
OPTIONS = json.loads(os.environ["DATABASE"])
DATABASES = {"default": {"NAME": OPTIONS.pop("dbname"), "OPTIONS": OPTIONS, "CONN_MAX_AGE": 300}}
REDIS = {use: {"HOST": "127.0.0.1", "PORT": int(os.environ["REDIS_PORT"]), "DATABASE": at} for at, use in enumerate(["tasks", "caching"])}
ALLOWED_HOSTS, SECRET_KEY = ["127.0.0.1"], "only for tests " * 4
API_TOKEN_PEPPERS = {1: SECRET_KEY}
ISOLATED_DEPLOYMENT, CENSUS_REPORTING_ENABLED, COPILOT_ENABLED, RELEASE_CHECK_URL = True, False, False, None
LOGGING = {"version": 1, "handlers": {"log": {"class": "logging.StreamHandler"}}, "loggers": {"django.request": {"handlers": ["log"]}}}
"""
ADMIN = f"""
from users.models import Token, User
Token(user=User.objects.create_superuser("admin", password="{PASSWORD}"), version=1, token="{PASSWORD}").save()
"""
DEVICE = {"site": 1, "role": 1, "device_type": 1, "tenant": 1}
FIRST_OBJECTS = {
    "tenancy/tenants": [{"name": f"Tenant {n}", "slug": f"tenant-{n}"} for n in range(10)],
    "dcim/regions": [{"name": f"Region {n}", "slug": f"region-{n}"} for n in range(5)],
    "dcim/device-roles": [{"name": f"Role {n}", "slug": f"role-{n}"} for n in range(7)],
    "dcim/manufacturers": [{"name": f"Maker {n}", "slug": f"maker-{n}"} for n in range(3)],
    "dcim/device-types": [{"model": f"Model {n}", "slug": f"model-{n}", "manufacturer": 1 + n % 3} for n in range(9)],
    "dcim/sites": {"name": "Site 0", "slug": "site-0", "region": 1},
    "dcim/racks": {"name": "Rack 0", "site": 1},
    "dcim/devices": {**DEVICE, "name": "device-0", "rack": 1, "position": 1, "face": "front"},
    "dcim/interfaces": {"device": 1, "name": "eth0", "type": "1000base-t"},
    "ipam/prefixes": {"prefix": "10.0.0.0/24"},
    "ipam/ip-addresses": {"address": "10.0.0.1/24", "assigned_object_type": "dcim.interface", "assigned_object_id": 1},
}


class NetBox(PythonProduct):
    objects, versions = "devices", ("4.7.0", "4.7.3")
    upgrade_summary = f"to {versions[1]}"

    def install(self) -> str:
        (self.folder / "conf").mkdir(exist_ok=True)
        (self.folder / "conf/configuration.py").write_text(CONFIGURATION)
        # NetBox asks for the same driver as source code, which needs a compiler.
        (self.folder / "overrides.txt").write_text("psycopg[binary,pool]\n")
        self.install_versions("netbox", ["--override", "overrides.txt"], self.folder / "conda/bin/python")
        return f"NetBox {self.versions[0]}"

    @contextlib.contextmanager
    def _environment(self, database: Database) -> Iterator[dict[str, str]]:
        port = free_port()
        with self.start_program(["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""], port=port):
            yield {"NETBOX_ROOT": str(self.folder), "DATABASE": json.dumps(database.options), "REDIS_PORT": str(port)}

    def _manage(self, database: Database, *arguments: str, is_upgraded: bool = False) -> None:
        with self._environment(database) as environment:
            self.run_program([self.program("netbox", is_upgraded=is_upgraded), *arguments], environment)

    def fill(self, database: Database) -> None:
        # The first migrations take minutes, so their result is kept.
        if (dump := self.folder / f"empty-{self.versions[0]}.sql").exists():
            self.run_program([find_programs() / "psql", "--quiet", "--file", dump, database.conninfo])
        else:
            self._manage(database, "migrate")
            self.run_program([find_programs() / "pg_dump", "--no-owner", "--file", dump, database.conninfo])
        self._manage(database, "shell", "--command", ADMIN)
        with self.serve(database, is_upgraded=False) as site:
            for path, body in FIRST_OBJECTS.items():
                site.fetch(f"/api/{path}/", body)
        copy, name = database.copy_rows, "'device-' || n"
        copy("dcim_site", 99, name="'Site ' || n", slug="'site-' || n", region_id="1 + n % 5")
        copy("dcim_rack", OBJECTS // 40 - 1, name="'Rack ' || n", site_id="1 + n / 25")
        place = {"site_id": "1 + n / 1000", "rack_id": "1 + n / 40", "position": "1 + n % 40", "tenant_id": "1 + n / 40 % 10"}
        copy("dcim_device", OBJECTS - 1, name=name, role_id="1 + n % 7", device_type_id="1 + n % 9", interface_count="0", **place)
        copy("extras_cachedvalue", OBJECTS - 1, "value = 'device-0'", id="md5(n::text)::uuid", object_id="1 + n", value=name)
        copy(
            "core_objectchange",
            9_999,
            "object_repr = 'device-0'",
            changed_object_id="1 + n",
            object_repr=name,
            time="time - n * '1 min'::interval",
        )
        natural = "replace(_name, '000000', lpad((n % 20)::text, 6, '0'))"
        copy("dcim_interface", 9_999, device_id="1 + n / 20", name="'eth' || n % 20", _name=natural, _rack_id="1 + n / 800")
        copy("ipam_prefix", 499, prefix="(prefix + 256 * n)::cidr")
        copy("ipam_ipaddress", 9_999, address="address + (n / 20 * 256 + n % 20)", assigned_object_id="1 + n")
        database.run("UPDATE dcim_device SET interface_count = 20, primary_ip4_id = 20 * id - 19 WHERE id <= 500")

    @contextlib.contextmanager
    def serve(self, database: Database, *, is_upgraded: bool) -> Iterator[Browser]:
        port = free_port()
        command = [
            self.program("gunicorn", is_upgraded=is_upgraded),
            f"--bind=127.0.0.1:{port}",
            "--threads=2",
            "--timeout=0",
            "--no-control-socket",
            "netbox.wsgi",
        ]
        with self._environment(database) as environment, self.start_program(command, environment, port=port):
            site = Browser(port)
            site.headers["Authorization"] = f"Token {PASSWORD}"
            yield site

    def use(self, site: Browser, name: str) -> None:
        site.fetch("/api/dcim/devices/77/")
        site.fetch("/api/dcim/devices/", {**DEVICE, "name": name})

    def stored_names(self, database: Database) -> set[str]:
        logged = "SELECT name FROM dcim_device d JOIN core_objectchange ON (changed_object_id, object_repr) = (d.id, name)"
        return {name for (name,) in database.run(f"{logged} WHERE d.id > {OBJECTS}")}

    def upgrade(self, database: Database) -> None:
        self._manage(database, "upgrade", "--no-input", "--skip-static", is_upgraded=True)

    def pages(self, site: Browser) -> Mapping[str, Callable[[], object]]:
        user = Browser(int(site.url.rpartition(":")[2]))
        token = re.findall(r'name="csrfmiddlewaretoken" value="(\w+)"', user.fetch("/login/"))[0]
        user.fetch("/login/", urllib.parse.urlencode({"username": "admin", "password": PASSWORD, "csrfmiddlewaretoken": token}).encode())

        def page(path: str) -> Callable[[], object]:
            """It shows links to objects, and counts."""
            return lambda: re.findall(r'href="/(?:dcim|ipam)/[\w-]+/\d+/"|>\d+<| of \d+', user.fetch(path))

        return {
            "dashboard": page("/"),
            "devices": page("/dcim/devices/"),
            "devices of a site": page("/dcim/devices/?site_id=42&status=active"),
            "device": page("/dcim/devices/77/"),
            "interfaces of a device": page("/dcim/devices/77/interfaces/"),
            "prefixes": page("/ipam/prefixes/"),
            "IP addresses": page("/ipam/ip-addresses/"),
            "search": page("/search/?q=device-54321"),
            "API: list devices": lambda: site.fetch("/api/dcim/devices/").replace(site.url, ""),
            "API: change a device": lambda: json.loads(site.fetch("/api/dcim/devices/5000/", {"serial": uuid.uuid4().hex}, "PATCH"))[
                "name"
            ],
        }
