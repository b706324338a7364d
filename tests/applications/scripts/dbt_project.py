# needs: dbt-core<1.12 dbt-postgres
# conda: python=3.13
# dbt 1.11 does not start on Python 3.14, and a dependency of 1.12 downloads a program from outside PyPI when it is installed.
"""Seed, view, table, incremental models, materialized view, snapshot, tests and docs: built twice, with four threads."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import urllib.parse

import psycopg2

url = urllib.parse.urlsplit(sys.argv[1])
folder = tempfile.TemporaryDirectory()
home = pathlib.Path(folder.name)
target = {
    "type": "postgres",
    "host": url.hostname,
    "port": url.port,
    "user": url.username,
    "password": url.password or "",
    "dbname": url.path[1:],
    "schema": "mart",
    "threads": int(os.environ.get("THREADS", 4)),
}
SEED = "id,town,amount,changed\n1,Alta,10,2024-01-01\n2,Bodo,20,2024-01-01\n3,Alta,5,2024-01-01\n"
NEWER = "select * from {{ ref('clean') }} {% if is_incremental() %} where changed > (select max(changed) from {{ this }}) {% endif %}"
FILES = {
    "dbt_project.yml": "{name: p, profile: p, version: '1.0', flags: {send_anonymous_usage_stats: false}}",
    "profiles.yml": json.dumps({"p": {"target": "t", "outputs": {"t": target}}}),
    "seeds/sales.csv": SEED,
    "models/clean.sql": "select id, upper(town) as town, amount, changed::timestamp as changed from {{ ref('sales') }}",
    "models/towns.sql": "{{ config(materialized='table', indexes=[{'columns': ['town'], 'unique': true}], persist_docs={'relation': true}) }}"
    "select town, sum(amount) as total from {{ ref('clean') }} group by 1",
    "models/large.sql": "select * from {{ ref('towns') }} where total > 16",
    "models/grown.sql": "{{ config(materialized='incremental', unique_key='id') }}" + NEWER,
    "models/merged.sql": "{{ config(materialized='incremental', unique_key='id', incremental_strategy='merge') }}" + NEWER,
    "models/kept.sql": "{{ config(materialized='materialized_view') }} select count(*) as n from {{ ref('sales') }}",
    "models/schema.yml": json.dumps(
        {
            "version": 2,
            "models": [{"name": "towns", "description": "sums", "columns": [{"name": "town", "data_tests": ["unique", "not_null"]}]}],
        }
    ),
    "snapshots/past.sql": "{% snapshot past %}{{ config(target_schema='mart', unique_key='id', strategy='timestamp', updated_at='changed') }}"
    "select * from {{ ref('clean') }}{% endsnapshot %}",
}
for name, text in FILES.items():
    (home / name).parent.mkdir(exist_ok=True)
    (home / name).write_text(text)
failed = []


def dbt(*words):
    env = dict(os.environ, DO_NOT_TRACK="1", DBT_SEND_ANONYMOUS_USAGE_STATS="false", DBT_PROFILES_DIR=str(home))
    done = subprocess.run(
        [sys.executable, "-c", "from dbt.cli.main import cli; cli()", "--no-use-colors", *words],
        cwd=home,
        env=env,
        capture_output=True,
        text=True,
    )
    print("FAIL" if done.returncode else "ok  ", *words, (done.stdout + done.stderr)[-2500:] if done.returncode else "", flush=True)
    if done.returncode:
        failed.append(words)


dbt("build")
(home / "seeds/sales.csv").write_text(SEED.replace("3,Alta,5,2024-01-01", "3,Alta,9,2024-02-01\n4,Vik,1,2024-02-01"))
dbt("build")
dbt("docs", "generate")
assert not failed, failed
with psycopg2.connect(sys.argv[1]) as c, c.cursor() as k:
    for sql, want in [
        ("town, total FROM mart.large ORDER BY 1", [("ALTA", 19), ("BODO", 20)]),
        ("n FROM mart.kept", [(4,)]),
        ("count(*), sum(amount) FROM mart.grown", [(4, 40)]),
        ("count(*), sum(amount) FROM mart.merged", [(4, 40)]),
        ("count(*), count(dbt_valid_to) FROM mart.past", [(5, 1)]),
    ]:
        k.execute("SELECT " + sql)
        assert k.fetchall() == want, sql
assert list(json.loads((home / "target/catalog.json").read_text())["nodes"]["model.p.towns"]["columns"]) == ["town", "total"]
