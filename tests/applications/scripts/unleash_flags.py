# needs: psycopg[binary]
# npm: unleash-server@6
"""Unleash's migrations; flags, strategies, tags, search, the clients' feed, metrics, events, archive. Its version check and telemetry are off."""

import json
import os
import pathlib
import subprocess
import sys
import time
import traceback
import urllib.error
import urllib.request

port, failed = int(os.environ["PORT"]), []
pathlib.Path("server.cjs").write_text(f"""
require("unleash-server").start({{ databaseUrl: process.argv[2], db: {{ ssl: false }}, listen: {{ host: "127.0.0.1", port: {port} }}, server: {{ host: "127.0.0.1", port: {port} }},
  authentication: {{ type: "none" }}, versionCheck: {{ enable: false }}, telemetry: false, logLevel: "warn" }}).catch(e => {{ console.error(e); process.exit(1); }});
""")
log = pathlib.Path("unleash.log")
server = subprocess.Popen(
    ["node", "server.cjs", sys.argv[1]],
    env={**os.environ, "CHECK_VERSION": "false", "SEND_TELEMETRY": "false"},
    stdout=log.open("w"),
    stderr=subprocess.STDOUT,
)


def call(path, body=None, method=None):
    request = urllib.request.Request(
        f"http://127.0.0.1:{port}/api/{path}",
        None if body is None else json.dumps(body).encode(),
        {"Content-Type": "application/json"},
        method=method,
    )
    text = urllib.request.urlopen(request, timeout=200).read()
    return json.loads(text) if text[:1] in (b"{", b"[") else text


def step(work):
    try:
        work()
        print("ok  ", work.__name__, flush=True)
    except Exception as error:
        print(
            "FAIL",
            work.__name__,
            traceback.format_exc()[-900:],
            error.read()[:600] if isinstance(error, urllib.error.HTTPError) else "",
            flush=True,
        )
        failed.append(work.__name__)


F, names = "admin/projects/default/features", lambda answer: [f["name"] for f in answer["features"]]
try:
    while True:
        assert server.poll() is None, log.read_text()[-3000:]
        try:
            call("admin/projects")
            break
        except urllib.error.HTTPError:
            break
        except OSError:
            time.sleep(1)
    print("ok   migration", flush=True)

    @step
    def flags():
        for n in range(5):
            call(F, {"name": f"flag{n}"})
            call(
                f"{F}/flag{n}/environments/development/strategies",
                {"name": "flexibleRollout", "parameters": {"rollout": str(20 * n), "stickiness": "default", "groupId": "g"}},
            )
        call(f"{F}/flag2/environments/development/on", {})
        call("admin/features/flag3/tags", {"type": "simple", "value": "beta"})
        assert call(F + "/flag2")["name"] == "flag2" and len(call("client/features")["features"]) == 5

    @step
    def searched():
        assert names(call("admin/search/features?query=flag&sortBy=name&sortOrder=desc&limit=2")) == ["flag4", "flag3"]
        assert names(call("admin/search/features?tag=INCLUDE:simple:beta")) == ["flag3"]

    @step
    def screens():
        for path in "projects projects/default/overview projects/default/health-report projects/default/status projects/default/insights environments strategies segments context instance-admin/statistics metrics/applications".split():
            call("admin/" + path)

    @step
    def events():
        assert call("admin/search/events?type=IS:feature-created")["total"] == 5

    @step
    def archived():
        call(F + "/flag0", method="DELETE")
        # Unleash records this stage in the background, and its process ends if the flag is deleted meanwhile.
        while "archived" not in [each["stage"] for each in call(F + "/flag0/lifecycle")]:
            time.sleep(0.5)
        call("admin/archive/flag0", method="DELETE")
        assert call("admin/search/features")["total"] == 4
finally:
    server.kill()
    server.wait()
errors = [line[:1500] for line in log.read_text().splitlines() if "[ERROR]" in line]
assert not failed and not errors, (failed, errors[:8])
