# needs:
"""MLflow's tracking server, on SQLAlchemy and Alembic: 100,000 runs in 50 experiments, each with parameters, a metric and a tag."""

import contextlib
import hashlib
import itertools
import json
import urllib.parse
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from tests.applications.products.product import OBJECTS, Browser, Database, free_port
from tests.applications.products.python_product import PythonProduct

ENVIRONMENT = {"MLFLOW_DISABLE_TELEMETRY": "true", "MLFLOW_MODEL_CATALOG_URI": "", "MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false"}
EXPERIMENTS, START_MS = 50, 1_700_000_000_000
LONG_RUN, OPEN_RUN = (hashlib.md5(number).hexdigest() for number in (b"1", b"2"))


def _call(site: Browser, path: str, **body: object) -> Any:
    return json.loads(site.fetch(f"/api/2.0/mlflow/{path}", body or None))


def _metric(key: str, step: int) -> dict[str, object]:
    return {"key": key, "value": 1 / (1 + step), "timestamp": START_MS + step, "step": step}


def _url(database: Database) -> str:
    return f"postgresql+psycopg2://?{urllib.parse.urlencode(database.options, safe=',')}"


class MLflow(PythonProduct):
    objects, versions = "runs", ("3.10.1", "3.19.0")
    upgrade_summary = f"to {versions[1]}"

    def install(self) -> str:
        self.install_versions("mlflow", ["psycopg2-binary", "sqlalchemy<2.1"])
        return f"MLflow {self.versions[0]}"

    def fill(self, database: Database) -> None:
        with self.serve(database, is_upgraded=False) as site:
            for number in range(EXPERIMENTS):
                _call(site, "experiments/create", name=f"experiment-{number}")
            self.use(site, "run-0")
        copy, run, name, loss = database.copy_rows, "md5(n::text)", "'run-' || n", "n * 7919 % 100003 / 100003.0"
        times = {"start_time": "start_time + n * 1000", "end_time": "end_time + n * 1000"}
        copy("runs", OBJECTS - 1, run_uuid=run, name=name, experiment_id=f"1 + n % {EXPERIMENTS}", **times)
        copy("tags", OBJECTS - 1, run_uuid=run, value=name)
        copy("params", OBJECTS - 1, run_uuid=run, value="(n % 7)::text")
        copy("latest_metrics", OBJECTS - 1, run_uuid=run, value=loss)
        copy("metrics", OBJECTS - 1, run_uuid=run, value=loss)
        copy("metrics", 499, f"run_uuid = '{LONG_RUN}'", step="step - n", timestamp="timestamp - n", value="value + n")

    @contextlib.contextmanager
    def serve(self, database: Database, *, is_upgraded: bool) -> Iterator[Browser]:
        port = free_port()
        options = ["--host=127.0.0.1", f"--port={port}", "--workers=1", f"--backend-store-uri={_url(database)}"]
        with self.start_program([self.program("mlflow", is_upgraded=is_upgraded), "server", *options], ENVIRONMENT, port=port):
            yield Browser(port)

    def use(self, site: Browser, name: str) -> None:
        run = _call(site, "runs/create", experiment_id="1", run_name=name, start_time=START_MS)["run"]["info"]["run_id"]
        parameters = [{"key": key, "value": "0"} for key in ("depth", "seed")]
        _call(site, "runs/log-batch", run_id=run, params=parameters, metrics=[_metric("loss", 499)])
        _call(site, "runs/update", run_id=run, status="FINISHED", end_time=START_MS + 500)
        _call(site, f"runs/get?run_id={run}")

    def stored_names(self, database: Database) -> set[str]:
        complete = "SELECT name FROM runs JOIN latest_metrics USING (run_uuid) WHERE status = 'FINISHED'"
        return {name for (name,) in database.run(f"{complete} AND start_time = {START_MS}")}

    def upgrade(self, database: Database) -> None:
        self.run_program([self.program("mlflow", is_upgraded=True), "db", "upgrade", _url(database)], ENVIRONMENT)

    def pages(self, site: Browser) -> Mapping[str, Callable[[], object]]:
        steps = itertools.count(500)

        def search(**options: object) -> Callable[[], object]:
            body = {"experiment_ids": ["7"], "max_results": 100, **options}
            return lambda: [(run["info"], run["data"]["metrics"]) for run in _call(site, "runs/search", **body)["runs"]]

        return {
            "experiments": lambda: _call(site, "experiments/search", max_results=25),
            "newest runs": search(),
            "filtered runs": search(filter="metrics.loss < 0.5 and params.depth = '3'"),
            "best runs": search(order_by=["metrics.loss ASC"]),
            "run": lambda: _call(site, f"runs/get?run_id={LONG_RUN}")["run"]["info"],
            "history of a metric": lambda: _call(site, f"metrics/get-history?run_id={LONG_RUN}&metric_key=loss&max_results=25000"),
            "create a run": lambda: _call(site, "runs/create", experiment_id="1", run_name="timed", start_time=START_MS)["run"]["data"],
            "log a metric": lambda: _call(site, "runs/log-metric", run_id=OPEN_RUN, **_metric("loss", next(steps))),
            "log a batch": lambda: _call(
                site, "runs/log-batch", run_id=OPEN_RUN, metrics=[_metric(key, next(steps)) for key in "abcdefghij"]
            ),
            "end a run": lambda: _call(site, "runs/update", run_id=OPEN_RUN, status="FINISHED", end_time=START_MS + next(steps)),
        }
