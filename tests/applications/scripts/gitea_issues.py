# needs: psycopg[binary]
# conda: gitea
"""Gitea makes its hundred tables, starts on them without finding a difference, and serves issues written by four threads."""

# It must not run as root, so root runs it as nobody, who must be able to read the program.

import base64
import concurrent.futures
import json
import os
import pathlib
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

url, password, folder = urllib.parse.urlsplit(sys.argv[1]), secrets.token_hex(12), tempfile.TemporaryDirectory()
home = pathlib.Path(folder.name)
with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
(home / "app.ini").write_text(f"""
[database]
DB_TYPE = postgres
HOST = {url.hostname}:{url.port}
NAME = {url.path[1:]}
USER = {url.username}
PASSWD = {url.password or ""}
DB_RETRIES = 1
[server]
HTTP_ADDR = 127.0.0.1
DOMAIN = 127.0.0.1
HTTP_PORT = {port}
DISABLE_SSH = true
OFFLINE_MODE = true
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[indexer]
ISSUE_INDEXER_TYPE = db
[log]
LEVEL = Warn
""")
log = pathlib.Path("gitea.log")
options = {
    "cwd": home,
    "env": {"PATH": os.environ["PATH"], "HOME": str(home), "GITEA_WORK_DIR": str(home)},
    "stdout": log.open("w"),
    "stderr": subprocess.STDOUT,
}
if os.geteuid() == 0:
    options["user"] = "nobody"
    for path in (home, home / "app.ini"):
        shutil.chown(path, "nobody")
gitea = [shutil.which("gitea"), "-c", home / "app.ini"]
for words in (
    "migrate",
    f"admin user create --username ann --password {password} --email ann@example.org --admin --must-change-password=false",
):
    assert not subprocess.run(gitea + words.split(), timeout=900, **options).returncode, log.read_text()[-2000:]


def call(path, body=None, method=None):
    headers = {"Content-Type": "application/json", "Authorization": "Basic " + base64.b64encode(f"ann:{password}".encode()).decode()}
    request = urllib.request.Request(f"http://127.0.0.1:{port}/api/v1/{path}", body and json.dumps(body).encode(), headers, method=method)
    return json.loads(urllib.request.urlopen(request, timeout=100).read() or "null")


server = subprocess.Popen([*gitea, "web"], **options)
try:
    for _ in range(900):
        assert server.poll() is None, log.read_text()[-2000:]
        try:
            call("version")
            break
        except OSError:
            time.sleep(1)
    call("orgs", {"username": "crew"})
    call("orgs/crew/repos", {"name": "boat"})
    repo = "repos/crew/boat"
    label, goal = call(repo + "/labels", {"name": "bug", "color": "#aa0000"})["id"], call(repo + "/milestones", {"title": "one"})["id"]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        made = list(
            pool.map(lambda n: call(repo + "/issues", {"title": f"leak{n}", "labels": [label], "milestone": goal})["number"], range(8))
        )
    assert sorted(made) == list(range(1, 9)), made
    call(repo + "/issues/1/comments", {"body": "like #2"})
    call(repo + "/issues/1", {"state": "closed"}, "PATCH")
    assert len(call(repo + "/issues?labels=bug")) == call(f"{repo}/milestones/{goal}")["open_issues"] == 7
    assert [issue["title"] for issue in call("repos/issues/search?q=leak5&state=all")] == ["leak5"]
    assert sum(day["contributions"] for day in call("users/ann/heatmap")) >= 8
    call(repo, method="DELETE")
    assert call("repos/search?q=boat")["data"] == []
finally:
    server.kill()
    server.wait()
USUAL = ("oauth2_application", "system_setting", "max_repo_creation", "archived_unix")  # reported on PostgreSQL too
differences = [
    line for line in log.read_text().splitlines() if "pq:" in line or ("struct" in line and not any(name in line for name in USUAL))
]
assert not differences, (len(differences), differences[:5])
