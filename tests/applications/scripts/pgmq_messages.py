# needs: pgmq psycopg[binary,pool]
"""The queue's SQL, installed without its extension; three readers share 30 messages; archive, metrics, drop."""

import concurrent.futures
import functools
import operator
import sys
import urllib.parse

import pgmq

url = urllib.parse.urlsplit(sys.argv[1])
address = {
    "host": url.hostname,
    "port": str(url.port),
    "username": url.username,
    "password": url.password or "unused",
    "database": url.path[1:],
}
pgmq.install_pgmq_from_sql(**address)
print("ok   migration", flush=True)
queue = pgmq.PGMQueue(**address, init_extension=False)
queue.create_queue("mail")
assert queue.send_batch("mail", [{"n": n} for n in range(30)]) == list(range(1, 31))
queue.send("mail", {"n": "later"}, delay=3600)


def drain(_):
    seen = []
    while batch := queue.read_batch("mail", vt=300, batch_size=2):
        seen += [m.message["n"] for m in batch]
        assert len(queue.archive_batch("mail", [m.msg_id for m in batch])) == len(batch)
    return seen


with concurrent.futures.ThreadPoolExecutor(3) as pool:
    assert sorted(functools.reduce(operator.iadd, pool.map(drain, range(3)), [])) == list(range(30))
figures = queue.metrics("mail")
assert (figures.queue_length, figures.total_messages) == (1, 31), figures
queue.set_vt("mail", 31, 0)
assert queue.pop("mail").message == {"n": "later"}
assert queue.purge("mail") == 0
assert queue.drop_queue("mail")
assert not queue.list_queues()
