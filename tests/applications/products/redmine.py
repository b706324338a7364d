# apt: puma ruby-pg
"""Redmine, an issue tracker on Rails.  Debian has one version, so its upgrade takes the migrations down to Redmine 3.2 and up again."""

import contextlib
import json
import re
import urllib.parse
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from tests.applications.packages import unpack_from_debian
from tests.applications.products.product import OBJECTS, Browser, Database, Product, free_port

PROJECTS, VERSIONS, PEOPLE = 20, 50, 100
PASSWORD, API_KEY = "only-for-tests", "a" * 40
OLD_SCHEMA = "20151031095005"
SETUP = f"""
Redmine::DefaultData::Loader.load('en')
Setting.rest_api_enabled, Setting.notified_events = '1', []
people = (1..{PEOPLE}).map do |n|
  User.create!(id: 100 + n, login: "user#{{n}}", firstname: 'User', lastname: n, mail: "#{{n}}@example.invalid", password: '{PASSWORD}')
end
Token.create!(user: people[0], action: 'api').update_column(:value, '{API_KEY}')
(1..{PROJECTS}).each do |n|
  project = Project.create!(name: "Project #{{n}}", identifier: "project#{{n}}", is_public: n.even?)
  (1..{VERSIONS}).each {{ |number| project.versions.create!(name: "1.#{{number}}", status: number > {VERSIONS - 2} ? 'open' : 'closed') }}
  people[n % 4 == 1 ? 0 : 4 * n, 8].each {{ |user| Member.create!(project: project, user: user, roles: [Role.givable.first]) }}
end
IssueCustomField.create!(name: 'Customer', field_format: 'string', is_for_all: true, searchable: true, trackers: Tracker.all)
User.current = people[0]
issue = Issue.create!(project_id: 1, tracker_id: 1, author: people[0], subject: 'The first', custom_field_values: {{1 => 'none'}}).reload
issue.init_journal(people[0], 'I can reproduce it.')
issue.update!(status_id: 2)
Watcher.create!(watchable: issue, user: people[1])
TimeEntry.create!(issue: issue, user: people[0], author: people[0], hours: 1.5, spent_on: '2023-01-01', activity: TimeEntryActivity.first)
"""
SHOWN = re.compile(r'(?:/issues/|"id":|"total_count":|\(\d+-\d+/|Results \()\d+|>\d+(?: open| closed| issues)?</a>')
"""The issues and the counts on a page."""


class Redmine(Product):
    objects = "issues"
    upgrade_summary = "migrations down to 3.2, and up"

    @property
    def _root(self) -> Path:
        return self.folder / "debian/usr/share/redmine"

    def install(self) -> str:
        version = unpack_from_debian(["redmine"], self.folder / "debian")
        for name in ("instances", "Gemfile.lock", "config/database.yml"):
            if (self._root / name).is_symlink():
                (self._root / name).unlink()
        for name in ("config", "log", "tmp", "files"):
            (self._root / "instances/default" / name).mkdir(parents=True, exist_ok=True)
        (self._root / "instances/default/config/database.yml").write_text("production: {adapter: postgresql, database: redmine}\n")
        (self._root / "instances/default/config/secret_key.txt").write_text(PASSWORD * 8)
        (self._root / "config/additional_environment.rb").write_text("config.logger = Logger.new(STDERR)\nconfig.log_level = :warn\n")
        (self._root / "Gemfile.local").write_text("gem 'pg'\ngem 'puma'\n")
        if not (self._root / "Gemfile.lock").exists():
            self.run_program(["bundle", "lock", "--local"], cwd=self._root)
        return f"Redmine {version}"

    def fill(self, database: Database) -> None:
        self._rails(database, "db:migrate")
        self._rails(database, "runner", SETUP)
        person, moment = f"101 + n * 7 / 3 % {PEOPLE}", "timestamp '2023-01-01' + n * interval '{} minutes'".format
        database.copy_rows(
            "issues", OBJECTS - 1, root_id="n + 1", project_id=f"1 + n % {PROJECTS}", tracker_id="1 + n % 3", priority_id="1 + n / 7 % 5",
            status_id="CASE WHEN n % 7 = 0 THEN 1 + n % 3 ELSE 5 END", author_id=person, assigned_to_id=f"101 + n / 11 % {PEOPLE}",
            subject="'Fault ' || n || ' in part' || n % 997", description="repeat('Open ' || md5(n::text) || ' and save it. ', 1 + n % 6)",
            fixed_version_id=f"1 + n % {PROJECTS} * {VERSIONS} + n * {VERSIONS} / {OBJECTS}", created_on=moment(10), updated_on=moment(10),
        )  # fmt: skip
        database.copy_rows("custom_values", OBJECTS // 4, customized_id="4 * n", value="'Customer ' || n % 300")
        discussed = f"1 + (n / 5 * 10 + n / 10 % 10) % {OBJECTS}"
        database.copy_rows("journals", OBJECTS // 2, journalized_id=discussed, user_id=person, created_on=moment(20.001))
        database.copy_rows("journal_details", OBJECTS // 4, journal_id="2 * n")
        database.copy_rows("watchers", OBJECTS // 10, watchable_id="10 * n", user_id=person)
        database.copy_rows("time_entries", OBJECTS // 10, issue_id="9 * n + 1", project_id=f"1 + 9 * n % {PROJECTS}", user_id=person)

    @contextlib.contextmanager
    def serve(self, database: Database, *, is_upgraded: bool) -> Iterator[Browser]:
        port = free_port()
        command = ["puma", "--bind", f"tcp://127.0.0.1:{port}", "--environment", "production", "--threads", "2:2"]
        with self.start_program(command, database.environment, port=port, cwd=self._root):
            site = Browser(port)
            token = re.findall(r'name="authenticity_token" value="(.*?)"', site.fetch("/login"))[0]
            site.fetch("/login", urllib.parse.urlencode({"authenticity_token": token, "username": "user1", "password": PASSWORD}).encode())
            site.headers["X-Redmine-API-Key"] = API_KEY
            yield site

    def use(self, site: Browser, name: str) -> None:
        made = json.loads(site.fetch("/issues.json", {"issue": {"project_id": 5, "subject": name, "custom_field_values": {"1": name}}}))
        site.fetch(f"/issues/{made['issue']['id']}.json", {"issue": {"notes": name, "status_id": 2}}, "PUT")
        site.fetch(f"/issues/{made['issue']['id']}.json?include=journals")

    def stored_names(self, database: Database) -> set[str]:
        whole = """SELECT subject FROM issues i JOIN journals ON journalized_id = i.id AND notes = subject
            JOIN custom_values ON customized_id = i.id AND value = subject WHERE status_id = 2"""
        return {name for (name,) in database.run(whole)}

    def upgrade(self, database: Database) -> None:
        self._rails(database, "db:migrate", f"VERSION={OLD_SCHEMA}")
        self._rails(database, "db:migrate")

    def pages(self, site: Browser) -> Mapping[str, Callable[[], object]]:
        paths = {
            "my page": "/my/page",
            "project overview": "/projects/project1",
            "issues of a project": "/projects/project1/issues",
            "all issues": "/issues",
            "one issue": "/issues/50001",
            "activity": "/projects/project1/activity?from=2024-06-01",
            "roadmap": "/projects/project1/roadmap",
            "search": "/projects/project1/search?q=part123&issues=1",
            "issues by the API": "/issues.json?assigned_to_id=me&sort=updated_on:desc",
        }
        reads = {title: lambda path=path: sorted(SHOWN.findall(site.fetch(path))) for title, path in paths.items()}
        return {**reads, "add a note": lambda: site.fetch("/issues/70001.json", {"issue": {"notes": "It still happens."}}, "PUT")}

    def _rails(self, database: Database, *arguments: str) -> None:
        self.run_program(["ruby", "bin/rails", *arguments], database.environment, cwd=self._root)
