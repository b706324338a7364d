"""An object store on 127.0.0.1 that speaks the part of S3's protocol that pyarrow needs.  It keeps buckets in memory and records reads.

It knows one access key (`KEY`), and denies requests with another key or none.  `LIMITED_KEY` may list, read and write below `own/` only,
and may not delete.
"""

import contextlib
import hashlib
import re
import socket
import threading
import uuid
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

KEY, SECRET = "tester", "sesame"
LIMITED_KEY = "limited"


class ObjectStore:
    """buckets: objects by bucket and key.  read: key and bytes sent, for each read."""

    def __init__(self, *buckets: str) -> None:
        self.buckets: dict[str, dict[str, bytes]] = {name: {} for name in buckets}
        self.uploads: dict[str, dict[int, bytes]] = {}
        self.read: list[tuple[str, int]] = []
        self.denied: list[str] = []
        """The requests of LIMITED_KEY that were denied."""
        self.failing_part = 0
        """Number of the part of each upload that is refused; 0 for none."""
        self.before: Callable[[str, str], int | None] = lambda method, path: None
        """Called with each request, which it may delay.  It returns a status with which the request fails, or None."""
        self.connections: list[socket.socket] = []
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.daemon_threads = True
        self._server.store = self  # type: ignore[attr-defined]
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.05,))

    def __enter__(self) -> "ObjectStore":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._thread.join()
        # Clients keep their connections, and the next store may get the same port.
        for connection in self.connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self._server.server_close()

    @property
    def endpoint(self) -> str:
        """Return host and port."""
        return f"127.0.0.1:{self._server.server_port}"

    def url(self, path: str, *, key: str = KEY) -> str:
        """Return the URL of bucket/key."""
        return f"s3://{key}:{SECRET}@{path}?endpoint_override={self.endpoint}&scheme=http&region=us-east-1"


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        """Serve a connection, until the client closes it or gives up."""
        self.server.store.connections.append(self.connection)  # type: ignore[attr-defined]
        with contextlib.suppress(ConnectionError):
            super().handle()

    def log_message(self, *_: Any) -> None:
        """Log nothing."""

    def _asked(self) -> tuple[ObjectStore, str, str, dict[str, str]]:
        parts = urlsplit(self.path)
        bucket, _, key = unquote(parts.path).lstrip("/").partition("/")
        options = {name: values[0] for name, values in parse_qs(parts.query, keep_blank_values=True).items()}
        return self.server.store, bucket, key, options  # type: ignore[attr-defined]

    def _answer(self, status: int, body: bytes = b"", **headers: str) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        if "Content_Length" not in headers:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def _fault(self, status: int, code: str) -> None:
        self._answer(status, f"<?xml version='1.0'?><Error><Code>{code}</Code><Message>{code}</Message></Error>".encode())

    def _body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") == "chunked":
            data = b"".join(self._chunks())
        else:
            data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "aws-chunked" not in self.headers.get("Content-Encoding", ""):
            return data
        return b"".join(_signed_chunks(data))

    def _chunks(self) -> Iterator[bytes]:
        while size := int(self.rfile.readline(), 16):
            yield self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()

    def _is_refused(self, store: ObjectStore, bucket: str) -> bool:
        if (status := store.before(self.command, self.path)) is not None:
            self._body()
            self._fault(status, "SlowDown" if status == 503 else "InternalError")
            return True
        is_limited = f"Credential={LIMITED_KEY}/" in self.headers.get("Authorization", "")
        _, _, key, options = self._asked()
        is_own = (key or options.get("prefix", "")).startswith("own/") and self.command != "DELETE"
        # S3 tells that an object is missing only to those who may list the whole bucket.
        is_allowed = is_own and not (key and self.command in ("GET", "HEAD") and key not in store.buckets.get(bucket, ()))
        if is_limited and not is_allowed:
            store.denied.append(f"{self.command} {self.path}")
        is_failing = options.get("partNumber") == str(store.failing_part)
        if is_failing or not (is_allowed if is_limited else f"Credential={KEY}/" in self.headers.get("Authorization", "")):
            self._body()
            self._fault(403, "AccessDenied")
        elif self.command == "PUT" and not key:
            store.buckets.setdefault(bucket, {})
            return False
        elif bucket not in store.buckets:
            self._body()
            self._fault(404, "NoSuchBucket")
        else:
            return False
        return True

    def do_HEAD(self) -> None:
        """Describe a bucket or an object."""
        self.do_GET()

    def do_GET(self) -> None:
        """List a bucket, or send an object or a part of its bytes."""
        store, bucket, key, options = self._asked()
        if self._is_refused(store, bucket):
            return
        objects = store.buckets[bucket]
        if not key:
            self._answer(200, _listing(bucket, objects, options), Content_Type="application/xml")
        elif key not in objects:
            self._fault(404, "NoSuchKey")
        else:
            data, status = objects[key], 200
            headers = {"ETag": f'"{hashlib.md5(data).hexdigest()}"', "Last_Modified": "Fri, 18 Dec 2026 15:00:00 GMT"}
            if part := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", "")):
                begin, end = int(part[1]), min(int(part[2]) + 1, len(data))
                headers["Content_Range"] = f"bytes {begin}-{end - 1}/{len(data)}"
                data, status = data[begin:end], 206
            if self.command == "GET":
                store.read.append((key, len(data)))
            self._answer(status, data, Content_Length=str(len(data)), **headers)

    def do_PUT(self) -> None:
        """Store an object, or a part of one."""
        store, bucket, key, options = self._asked()
        if self._is_refused(store, bucket):
            return
        data = self._body()
        if "uploadId" in options:
            store.uploads[options["uploadId"]][int(options["partNumber"])] = data
        elif key:
            store.buckets[bucket][key] = data
        self._answer(200, ETag=f'"{hashlib.md5(data).hexdigest()}"')

    def do_POST(self) -> None:
        """Begin or complete an upload in parts, or delete several objects."""
        store, bucket, key, options = self._asked()
        if self._is_refused(store, bucket):
            return
        body = self._body().decode()
        if "uploads" in options:
            number = uuid.uuid4().hex
            store.uploads[number] = {}
            self._answer(200, _xml("InitiateMultipartUploadResult", Bucket=bucket, Key=key, UploadId=number))
        elif "uploadId" in options:
            parts = store.uploads.pop(options["uploadId"])
            store.buckets[bucket][key] = b"".join(parts[number] for number in sorted(parts))
            self._answer(200, _xml("CompleteMultipartUploadResult", Bucket=bucket, Key=key, ETag='"0"'))
        else:
            for name in re.findall(r"<Key>(.*?)</Key>", body):
                store.buckets[bucket].pop(name, None)
            self._answer(200, _xml("DeleteResult"))

    def do_DELETE(self) -> None:
        """Delete an object, or abort an upload in parts."""
        store, bucket, key, options = self._asked()
        if self._is_refused(store, bucket):
            return
        if "uploadId" in options:
            store.uploads.pop(options["uploadId"], None)
        else:
            store.buckets[bucket].pop(key, None)
        self._answer(204)


def _signed_chunks(data: bytes) -> Iterator[bytes]:
    """Return the data of a body that comes in signed chunks."""
    at = 0
    while True:
        end = data.index(b"\r\n", at)
        size = int(data[at:end].partition(b";")[0], 16)
        if not size:
            return
        yield data[end + 2 : end + 2 + size]
        at = end + 2 + size + 2


def _xml(name: str, **fields: str) -> bytes:
    inside = "".join(f"<{field}>{escape(value)}</{field}>" for field, value in fields.items())
    return f'<?xml version="1.0" encoding="UTF-8"?><{name} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{inside}</{name}>'.encode()


def _listing(bucket: str, objects: dict[str, bytes], options: dict[str, str]) -> bytes:
    prefix, delimiter = options.get("prefix", ""), options.get("delimiter", "")
    limit = int(options.get("max-keys", 1000))
    found, folders = [], []
    for key in sorted(objects):
        if key.startswith(prefix):
            folder, cut, _ = key[len(prefix) :].partition(delimiter) if delimiter else (key, "", "")
            if cut:
                folders.append(prefix + folder + cut)
            else:
                found.append(key)
    contents = "".join(
        f"<Contents><Key>{escape(key)}</Key><LastModified>2026-12-18T15:00:00.000Z</LastModified><ETag>0</ETag>"
        f"<Size>{len(objects[key])}</Size><StorageClass>STANDARD</StorageClass></Contents>"
        for key in found[:limit]
    )
    common = "".join(f"<CommonPrefixes><Prefix>{escape(folder)}</Prefix></CommonPrefixes>" for folder in dict.fromkeys(folders))
    text = _xml("ListBucketResult", Name=bucket, Prefix=prefix, KeyCount=str(len(found) + len(folders)), IsTruncated="false").decode()
    return text.replace("</ListBucketResult>", f"{contents}{common}</ListBucketResult>").encode()
