# needs: psycopg[binary]
# apt: prometheus-postgres-exporter
"""Prometheus' exporter scrapes without an error, and sees a lock, an open transaction and commits."""

import os
import pathlib
import re
import socket
import subprocess
import sys
import time
import urllib.request

import psycopg

with socket.create_server(("127.0.0.1", 0)) as probe:
    address = f"127.0.0.1:{probe.getsockname()[1]}"
with psycopg.connect(sys.argv[1]) as db:
    db.execute("CREATE TABLE t AS SELECT generate_series(1, 1000) n")
db = psycopg.connect(sys.argv[1])
db.execute("LOCK t IN EXCLUSIVE MODE")
log = pathlib.Path("exporter.log")
# Debian's exporter reads columns of pg_stat_bgwriter that PostgreSQL 17 has removed.
options = ["--no-collector.bgwriter"] if db.info.server_version >= 170000 else []
server = subprocess.Popen(
    ["prometheus-postgres-exporter", "--web.listen-address=" + address, *options],
    stderr=log.open("w"),
    env={**os.environ, "DATA_SOURCE_NAME": sys.argv[1] + "?sslmode=disable"},
)
try:
    for _ in range(200):
        try:
            text = urllib.request.urlopen(f"http://{address}/metrics", timeout=100).read().decode()
            break
        except OSError:
            assert server.poll() is None, log.read_text()
            time.sleep(0.5)
finally:
    server.kill()


def value(name, *labels):
    found = [line for line in text.splitlines() if re.match(name + "[{ ]", line) and all(f'"{label}"' in line for label in labels)]
    return float(found[0].split()[-1]) if found else float("nan")


name = db.info.dbname
wrong = [
    (metric, value(*metric))
    for metric in (
        ["pg_up"],
        ["pg_settings_max_connections"],
        ["pg_database_size_bytes", name],
        ["pg_locks_count", name, "exclusivelock"],
        ["pg_stat_activity_count", name, "idle in transaction"],
        ["pg_stat_database_numbackends", name],
        ["pg_stat_database_xact_commit", name],
    )
    if not value(*metric) >= 1
]
errors = [line for line in log.read_text().splitlines() if "err=" in line and "config" not in line]
assert (wrong, errors, value("pg_exporter_last_scrape_error")) == ([], [], 0), (wrong, errors)
