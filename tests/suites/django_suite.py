"""Django's tests, with its stock backend.  `gis_tests` needs PostGIS, so Django itself leaves it out."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.suites.suite import Command, Server, Suite

_NOT_RUN_BY_DJANGO = {"gis_tests", "import_error_package", "test_runner_apps"}
_INITIALS = ("a", "bcd", "efghijkl", "m", "nopqr", "stuvwxyz")
"""A part has the applications that begin with these letters."""


class Django(Suite):
    name = "django"
    version = "5.2.20"
    packages = ("psycopg[binary,pool]", "unittest-xml-reporting", "docutils", "jinja2", "numpy", "Pillow", "PyYAML", "tblib", "tzdata")
    uncounted = ("serializers.test_deserialization.TestDeserializer.test_crafted_xml_performance",)

    def parts(self) -> Mapping[str, Sequence[str]]:
        names = sorted({path.parent.name for path in self.source.glob("tests/*/__init__.py")} - _NOT_RUN_BY_DJANGO)
        return {f"{letters[0]}-{letters[-1]}": [name for name in names if name[0] in letters] for letters in _INITIALS}

    def prepare(self, server: Server, tests: Sequence[str], report: Path) -> Command:
        address = {"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": server.port, "USER": server.user}
        settings = {
            "DATABASES": {alias: {**address, "NAME": f"django_{alias}"} for alias in ("default", "other")},
            "TEST_RUNNER": "xmlrunner.extra.djangotestrunner.XMLTestRunner",
            "TEST_OUTPUT_DIR": str(report.parent),
            "TEST_OUTPUT_FILE_NAME": report.name,
        }
        lines = ["from test_sqlite import *", *(f"{name} = {value!r}" for name, value in settings.items())]
        (report.parent / "suite_settings.py").write_text("\n".join(lines))
        arguments = ["runtests.py", "--settings", "suite_settings", "--noinput", "--parallel", "1", *tests]
        return Command(arguments, self.source / "tests", {"PYTHONPATH": str(report.parent)})
