# needs: dagster>=1.13 dagster-postgres
"""Dagster's run, event and schedule storage: assets are materialized alone, then by two processes."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile

os.environ["DAGSTER_DISABLE_TELEMETRY"] = "1"
import dagster as dg


@dg.asset
def ore():
    return [1, 2, 3]


@dg.asset
def iron(ore):
    return sum(ore)


def run(instance):
    result = dg.materialize(
        [ore, iron], instance=instance, tags={"shift": "night"}, run_config={"loggers": {"console": {"config": {"log_level": "ERROR"}}}}
    )
    assert result.output_for_node("iron") == 6
    return result.run_id


if sys.argv[2:] == ["worker"]:
    with dg.DagsterInstance.get() as instance:
        run(instance), run(instance)
    sys.exit()
folder = tempfile.TemporaryDirectory()
os.environ["DAGSTER_HOME"] = folder.name
url = sys.argv[1].replace("postgresql://", "postgresql+psycopg2://")
pathlib.Path(folder.name, "dagster.yaml").write_text(
    json.dumps({"telemetry": {"enabled": False}, "storage": {"postgres": {"postgres_url": url}}})
)
with dg.DagsterInstance.get() as instance:
    print("ok   migration", flush=True)
    first = run(instance)
    assert instance.get_run_stats(first).steps_succeeded == 2
    assert instance.get_latest_materialization_event(dg.AssetKey("iron")).run_id == first
    print("ok   alone", flush=True)
    workers = [subprocess.Popen([sys.executable, __file__, sys.argv[1], "worker"]) for _ in range(2)]
    assert [w.wait() for w in workers] == [0, 0]
    runs = instance.get_runs(dg.RunsFilter(tags={"shift": "night"}, statuses=[dg.DagsterRunStatus.SUCCESS]))
    assert len(runs) == 5
    assert runs[-1].run_id == first
    for r in runs:
        times = [e.timestamp for e in instance.all_logs(r.run_id)]
        assert times == sorted(times)
    assert len(instance.fetch_materializations(dg.AssetKey("ore"), limit=10).records) == 5
    instance.delete_run(first)
    assert instance.get_runs_count() == 4
