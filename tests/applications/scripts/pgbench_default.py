# needs: psycopg[binary]
"""Initialisation by pgbench, then its default script with four clients that repeat no transaction."""

import subprocess
import sys

import psycopg

url = sys.argv[1]
subprocess.run(["pgbench", "-i", "-q", url], check=True)
for options in ["-S"], ["-N", "-M", "extended"], ["-M", "prepared"], []:
    out = subprocess.run(["pgbench", "-c", "4", "-t", "50", *options, url], stdout=subprocess.PIPE, text=True, check=True).stdout
    print(options, [line for line in out.splitlines() if "processed" in line or "failed" in line], flush=True)
    assert "processed: 200/200" in out
with psycopg.connect(url) as c:
    assert c.execute("SELECT count(*) FROM pgbench_history").fetchone() == (200,)
    assert c.execute("SELECT (SELECT sum(bbalance) FROM pgbench_branches) = (SELECT sum(tbalance) FROM pgbench_tellers)").fetchone() == (
        True,
    )
