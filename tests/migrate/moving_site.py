"""`make moving-site`: a Django site under load moves from PostgreSQL to dsdb, and back.

The site is never restarted: its settings name all servers, with `target_session_attrs=read-write`.  Each request signs a user up, adds
the user to a group and opens a session, in one transaction.  Visitors go on after an error.

The pause is the longest time without any acknowledged request.  After each switch, the new leader must have every acknowledged
sign-up, whole and with its id.  The exit code is 1 if one is lost, or if a pause reaches the limit.
"""

import contextlib
import itertools
import logging
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
from psycopg.conninfo import conninfo_to_dict

from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.migrate.command import PAUSE_LIMIT_S
from dsdb.cli.processes import ProcessCluster
from tests.differential.postgres import PostgresServer
from tests.migrate.databases import LOGICAL, conninfo_of, migrate, run, wait_until

VISITORS, THINK_S = 4, 0.05
REQUESTS_MIN = 8
"""Acknowledged by each leader."""
KEPT_SECONDS_MIN = 10
SIGNED_UP = """SELECT u.username, u.id FROM auth_user u
    JOIN auth_user_groups g ON g.user_id = u.id JOIN django_session s ON s.session_key = u.username"""

urlpatterns: list[Any] = []


def start_site(postgres: PostgresServer, dsdb: str) -> Callable[[str], int | None]:
    """Create the site's tables, and return a function that requests a sign-up.  That returns the user's id, or None for an error."""
    import django
    from django.conf import settings

    nodes = conninfo_to_dict(dsdb)
    database = {
        "ENGINE": "django.db.backends.postgresql", "NAME": "site", "USER": "site", "ATOMIC_REQUESTS": True, "CONN_MAX_AGE": None,
        "HOST": f"127.0.0.1,{nodes['host']}", "PORT": f"{postgres.port},{nodes['port']}", "OPTIONS": {"target_session_attrs": "read-write"},
    }  # fmt: skip
    apps = [f"django.contrib.{name}" for name in ("contenttypes", "auth", "sessions")]
    settings.configure(DATABASES={"default": database}, INSTALLED_APPS=apps, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
    django.setup()
    logging.getLogger("django.request").disabled = True
    from django.contrib.auth.models import Group, User
    from django.contrib.sessions.models import Session
    from django.core.handlers.wsgi import WSGIHandler
    from django.core.management import call_command
    from django.http import HttpResponse
    from django.test import RequestFactory
    from django.urls import path
    from django.utils import timezone

    def sign_up(request: Any) -> HttpResponse:
        user = User.objects.create(username=request.POST["name"])
        user.groups.add(Group.objects.get(name="customers"))
        Session.objects.create(session_key=user.username, session_data="", expire_date=timezone.now())
        return HttpResponse(str(user.pk))

    def request(name: str) -> int | None:
        with contextlib.closing(handler(RequestFactory().post("/sign-up", {"name": name}).environ, lambda *_: None)) as response:
            return int(response.content) if response.status_code == 200 else None

    urlpatterns.append(path("sign-up", sign_up))
    call_command("migrate", verbosity=0)
    Group.objects.create(name="customers")
    handler = WSGIHandler()
    return request


class Visitors:
    """Threads that sign up."""

    def __init__(self, request: Callable[[str], int | None], think_s: float) -> None:
        self.acknowledged: list[tuple[float, str, int]] = []
        self.errors: list[str] = []
        self._request, self._think_s, self._stopping = request, think_s, threading.Event()
        self._threads = [threading.Thread(target=self._visit, daemon=True) for _ in range(VISITORS)]
        for thread in self._threads:
            thread.start()

    def _visit(self) -> None:
        while not self._stopping.wait(self._think_s):
            name = uuid.uuid4().hex
            if (user_id := self._request(name)) is None:
                self.errors.append(name)
            else:
                self.acknowledged.append((time.monotonic(), name, user_id))

    def go_on(self, seconds: float) -> None:
        """Wait for some time, and for some acknowledged requests."""
        wanted = len(self.acknowledged) + REQUESTS_MIN
        time.sleep(seconds)
        wait_until(lambda: len(self.acknowledged) >= wanted, "the site")

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()


def move(visitors: Visitors, switch: Callable[[], str], leader: str, seconds: float) -> tuple[float, int]:
    """Switch under load, and return the pause and the number of lost sign-ups."""
    first, errors = len(visitors.acknowledged) - 1, len(visitors.errors)
    click.echo(switch().rstrip())
    visitors.go_on(seconds)
    acknowledged = list(visitors.acknowledged)
    pause_s = max(later - earlier for earlier, later in itertools.pairwise(sorted(at for at, _, _ in acknowledged[first:])))
    lost = len({(name, user_id) for _, name, user_id in acknowledged} - set(run(leader, SIGNED_UP)))
    failed = len(visitors.errors) - errors
    click.echo(f"  the site paused for {pause_s:.2f} s, and {failed} requests failed; {lost} of {len(acknowledged):,} sign-ups are lost")
    return pause_s, lost


@click.command()
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
@click.option("--seconds", type=click.FloatRange(min=0), default=10.0, show_default=True, help="Of load on each leader.")
@click.option("--pause-limit", type=click.FloatRange(min=0), default=PAUSE_LIMIT_S, show_default=True)
@click.option("--think", type=click.FloatRange(min=0), default=THINK_S, show_default=True, help="Seconds between a visitor's requests.")
def main(nodes: int, seconds: float, pause_limit: float, think: float) -> None:
    """Move a Django site in and back."""
    end_servers_on_sigterm()
    with contextlib.ExitStack() as exits:
        cluster = ProcessCluster(Path(exits.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-site-"))), nodes=nodes)
        exits.callback(cluster.kill)
        postgres = exits.enter_context(PostgresServer(settings=LOGICAL))
        run(postgres.conninfo, "CREATE ROLE site LOGIN")
        run(postgres.conninfo, "CREATE DATABASE site OWNER site")
        source, target = f"{postgres.conninfo} dbname=site", conninfo_of(cluster, "site")
        visitors = Visitors(start_site(postgres, target), think)
        exits.callback(visitors.stop)
        cluster.wait_replicated(min(nodes, 3))
        click.echo(migrate(source, target).rstrip())
        visitors.go_on(seconds)
        results = [
            move(visitors, lambda option=option: migrate(source, target, option, f"--pause-limit={pause_limit}"), leader, seconds)
            for option, leader in (("--switch", target), ("--switch-back", source))
        ]
        visitors.stop()
        click.echo(migrate(source, target).rstrip())
    if seconds >= KEPT_SECONDS_MIN and (nodes, think) == (3, THINK_S) and not any(lost for _, lost in results):
        pauses = " and ".join(f"{pause_s:.1f} s" for pause_s, _ in results)
        keep("pause of a Django site that moves in, and back", pauses, f"goal {PAUSE_LIMIT_S:g} s")
    sys.exit(1 if any(lost or pause_s >= pause_limit for pause_s, lost in results) else 0)


if __name__ == "__main__":
    main()
