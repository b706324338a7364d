# needs: psycopg[binary]
# npm: --ignore-scripts parse-server@8 express@5
"""Parse Server: classes that grow with their objects, users and privileges, arrays, relations, search, aggregates, a place on the map."""

import json
import os
import pathlib
import subprocess
import sys
import time
import traceback
import urllib.error
import urllib.parse
import urllib.request

port, failed, log = int(os.environ["PORT"]), [], pathlib.Path("parse.log")
pathlib.Path("server.cjs").write_text(f"""
const server = new (require("parse-server").ParseServer)({{ databaseURI: process.argv[2], appId: "shop", masterKey: "master", serverURL: "http://127.0.0.1:{port}/parse", allowClientClassCreation: true, logLevel: "error" }});
server.start().then(() => require("express")().use("/parse", server.app).listen({port}, "127.0.0.1"), e => {{ console.error(e); process.exit(1); }});
""")
server = subprocess.Popen(["node", "server.cjs", sys.argv[1]], stdout=log.open("w"), stderr=subprocess.STDOUT)


def call(path, body=None, method=None, session=None, **query):
    headers = {
        "Content-Type": "application/json",
        "X-Parse-Application-Id": "shop",
        **({"X-Parse-Session-Token": session} if session else {"X-Parse-Master-Key": "master"}),
    }
    query = urllib.parse.urlencode({k: v if isinstance(v, str) else json.dumps(v) for k, v in query.items()})
    return json.load(
        urllib.request.urlopen(
            urllib.request.Request(
                f"http://127.0.0.1:{port}/parse/{path}?{query}", body and json.dumps(body).encode(), headers, method=method
            ),
            timeout=100,
        )
    )


def step(work):
    try:
        work()
        print("ok  ", work.__name__, flush=True)
    except Exception as error:
        print(
            "FAIL",
            work.__name__,
            traceback.format_exc()[-700:],
            error.read()[:400] if isinstance(error, urllib.error.HTTPError) else "",
            flush=True,
        )
        failed.append(work.__name__)


ids, found = [], lambda where, **more: [r["n"] for r in call("classes/Item", where=where, order="n", **more)["results"]]
try:
    while True:
        assert server.poll() is None, log.read_text()[-3000:]
        try:
            call("health")
            break
        except OSError:
            time.sleep(1)
    print("ok   migration", flush=True)

    @step
    def written():
        for n in range(6):
            ids.append(
                call("classes/Item", {"n": n, "title": ["Green teas", "Black coffee"][n % 2], "tags": ["a", n], "size": {"mm": n}})[
                    "objectId"
                ]
            )
        assert (
            found({"n": {"$gt": 3}}) == [4, 5]
            and found({"size.mm": 2}) == [2]
            and found({"title": {"$regex": "^black", "$options": "i"}}) == [1, 3, 5]
        )
        assert call("classes/Item", where={"n": {"$lt": 4}}, count=1, limit=0)["count"] == 4

    @step
    def arrays():
        call(
            "classes/Item/" + ids[0],
            {"tags": {"__op": "AddUnique", "objects": ["a", "b"]}, "size.mm": {"__op": "Increment", "amount": 9}},
            "PUT",
        )
        call("classes/Item/" + ids[1], {"tags": {"__op": "Remove", "objects": ["a"]}}, "PUT")
        assert found({"tags": {"$all": ["a", "b"]}}) == found({"size.mm": 9}) == [0] and found({"tags": {"$in": ["a"]}}) == [0, 2, 3, 4, 5]

    @step
    def users():
        ann, bob = (call("users", {"username": name, "password": "pw"}) for name in ("ann", "bob"))
        call(
            "roles",
            {
                "name": "crew",
                "ACL": {"*": {"read": True}},
                "users": {"__op": "AddRelation", "objects": [{"__type": "Pointer", "className": "_User", "objectId": ann["objectId"]}]},
            },
        )
        call("classes/Note", {"text": "secret", "ACL": {"role:crew": {"read": True}}})
        assert [
            len(call("classes/Note", session=call("login", {"username": name, "password": "pw"})["sessionToken"])["results"])
            for name in ("ann", "bob")
        ] == [1, 0]

    @step
    def searched():
        assert found({"title": {"$text": {"$search": {"$term": "tea"}}}}) == [0, 2, 4]

    @step
    def aggregated():
        assert sorted(
            r["total"] for r in call("aggregate/Item", pipeline=[{"$group": {"_id": "$title", "total": {"$sum": "$n"}}}])["results"]
        ) == [6, 9]

    @step
    def placed():
        point = lambda a, b: {"__type": "GeoPoint", "latitude": a, "longitude": b}
        call("classes/Shop", {"at": point(48, 11)}), call("classes/Shop", {"at": point(10, 11)})
        assert len(call("classes/Shop", where={"at": {"$within": {"$box": [point(40, 0), point(50, 20)]}}})["results"]) == 1

    @step
    def dropped():
        (
            call("schemas/Item", {"fields": {"size": {"__op": "Delete"}}}, "PUT"),
            call("purge/Item", method="DELETE"),
            call("schemas/Item", method="DELETE"),
        )
finally:
    server.kill()
    server.wait()
assert not failed, (failed, log.read_text()[-3000:])
