# needs: matrix-synapse psycopg2-binary
"""A Matrix server without federation: schema, background updates, two users who chat, sync, search, and a purged room."""

import concurrent.futures
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

import psycopg2

folder = tempfile.TemporaryDirectory()
home = pathlib.Path(folder.name)
with socket.create_server(("127.0.0.1", int(os.environ.get("PORT", 0)))) as s:
    port = s.getsockname()[1]
plenty = {"per_second": 1000, "burst_count": 1000}
(home / "log.yaml").write_text(
    json.dumps(
        {
            "version": 1,
            "handlers": {"e": {"class": "logging.StreamHandler"}},
            "root": {"level": "WARNING", "handlers": ["e"]},
            "disable_existing_loggers": False,
        }
    )
)
(home / "server.yaml").write_text(
    json.dumps(
        {
            "server_name": "localhost",
            "report_stats": False,
            "trusted_key_servers": [],
            "federation_domain_whitelist": [],
            "send_federation": False,
            "listeners": [{"port": port, "bind_addresses": ["127.0.0.1"], "type": "http", "resources": [{"names": ["client"]}]}],
            "database": {"name": "psycopg2", "args": {"dsn": sys.argv[1], "cp_min": 2, "cp_max": 5}},
            "log_config": str(home / "log.yaml"),
            "signing_key": "ed25519 a " + "A" * 43,
            "macaroon_secret_key": "only-for-this-script",
            "media_store_path": str(home / "media"),
            "enable_registration": True,
            "enable_registration_without_verification": True,
            "bcrypt_rounds": 4,
            "rc_message": plenty,
            "rc_registration": plenty,
            "background_updates": {"sleep_enabled": False},
            "user_directory": {"search_all_users": True},
        }
    )
)
web = urllib.request.build_opener(urllib.request.ProxyHandler({}))
db = psycopg2.connect(sys.argv[1])
db.autocommit = True


def ask(sql):
    with db.cursor() as k:
        k.execute(sql)
        return k.fetchall()


def call(method, path, token=None, **body):
    path = path if path.startswith("/") else "/_matrix/client/v3/" + path
    request = urllib.request.Request(
        f"http://127.0.0.1:{port}{path}",
        None if method == "GET" else json.dumps(body).encode(),
        {"Authorization": f"Bearer {token}"} if token else {},
        method=method,
    )
    return json.load(web.open(request, timeout=120))


def wait(what, done, seconds=240):
    for _ in range(seconds):
        assert server.poll() is None, "the server ended"
        try:
            if done():
                return
        except OSError:
            pass
        time.sleep(1)
    raise TimeoutError(what)


server = subprocess.Popen([sys.executable, "-m", "synapse.app.homeserver", "-c", "server.yaml"], cwd=home)
try:
    wait("start", lambda: call("GET", "/_matrix/client/versions"))
    wait("background updates", lambda: not ask("SELECT update_name FROM background_updates"))
    print("ok   migration", flush=True)
    ann, bob = (
        call("POST", "register", username=n, password="pw", device_id="D", auth={"type": "m.login.dummy"})["access_token"]
        for n in ("ann", "bob")
    )
    ask("UPDATE users SET admin = 1 WHERE name = '@ann:localhost' RETURNING name")
    room = call("POST", "createRoom", ann, name="Garden", invite=["@bob:localhost"])["room_id"]
    call("POST", f"join/{room}", bob)
    since = call("GET", "sync", bob)["next_batch"]

    def say(n):
        return call(
            "PUT",
            f"rooms/{room}/send/m.room.message/{n}",
            (ann, bob)[n % 2],
            msgtype="m.text",
            body=f"{n} " + ("apples", "pears", "plums")[n % 3],
        )

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        events = [e["event_id"] for e in pool.map(say, range(9))]
    assert {e["event_id"] for e in call("GET", f"sync?since={since}", bob)["rooms"]["join"][room]["timeline"]["events"]} == set(events)
    call("POST", f"rooms/{room}/receipt/m.read/{events[-1]}", bob)
    call(
        "PUT",
        f"rooms/{room}/send/m.room.message/t",
        bob,
        msgtype="m.text",
        body="yes",
        **{"m.relates_to": {"rel_type": "m.thread", "event_id": events[0]}},
    )
    assert [e["event_id"] for e in call("GET", f"/_matrix/client/v1/rooms/{room}/threads", ann)["chunk"]] == events[:1]
    assert sum(e["type"] == "m.room.message" for e in call("GET", f"rooms/{room}/messages?dir=b&limit=50", ann)["chunk"]) == 10
    print("ok   chat", flush=True)
    call("POST", "keys/upload", bob, one_time_keys={"curve25519:a": "one"})
    claimed = call("POST", "keys/claim", ann, one_time_keys={"@bob:localhost": {"D": "curve25519"}})
    assert claimed["one_time_keys"] == {"@bob:localhost": {"D": {"curve25519:a": "one"}}}
    found = call("POST", "search", ann, search_categories={"room_events": {"search_term": "apple"}})["search_categories"]["room_events"]
    assert (found["count"], found["highlights"]) == (3, ["apples"]), found
    wait("directory", lambda: call("POST", "user_directory/search", ann, search_term="bo")["results"], 10)
    print("ok   keys and search", flush=True)
    assert len(call("DELETE", f"/_synapse/admin/v1/rooms/{room}", ann, purge=True)["kicked_users"]) == 2
    assert ask("SELECT count(*) FROM events") == [(0,)]
finally:
    server.kill()
    server.wait()
