"""Finds files by a path, a pattern, or a URL of a file system that pyarrow supports, and explains errors of these.

    rows.csv    part-*.parquet    directory    file:///tmp/rows.csv
    s3://bucket/part-*.parquet?region=eu-central-1          keys by AWS_ACCESS_KEY_ID and so on, or s3://KEY:SECRET@bucket/…
    s3://bucket/rows.csv?endpoint_override=127.0.0.1:9000&scheme=http
    gs://bucket/rows.csv    hdfs://host:8020/rows.csv

Invariants:
- Messages show URLs without their keys and options.
- An unreachable server raises an error within a minute, and never looks like a missing file.
- Each bucket has one client, so that operations share its connections, its credentials and the lookup of its region.
"""

import fnmatch
import functools
import glob
import os
import re
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote, unquote

import msgspec

from dsdb.errors import DatabaseError, NotSupportedError, OperationalError
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.storage.errors import full_disk_reason

if TYPE_CHECKING:
    import pyarrow as pa

_URL = re.compile(
    r"(?P<scheme>[a-z][a-z0-9+]*)://(?:(?P<log_in>[^/]*|(?<=s3://)[^/:@]*:[^@]*|(?<=gs://)[^/:@]*:[^@]*)@)?"
    r"(?P<path>.*?)(?:\?(?P<options>[\w%.-]+=.*))?",
    re.IGNORECASE | re.DOTALL,
)
"""No bucket has a colon in its name.  So a secret may have slashes, as those of Amazon often do."""
_CODECS = {".gz": "gzip", ".bz2": "bz2", ".zst": "zstd"}
_NO_ESCAPE = re.compile(r"%(?![0-9a-f]{2})", re.IGNORECASE)
_WILDCARD = re.compile(r"[*?\[]")
_STORES = frozenset({"s3", "gs", "gcs"})
_HIVE_NULL = "__HIVE_DEFAULT_PARTITION__"
_NO_DATA = re.compile(
    r"(?:^|/)(?:_temporary|_spark_metadata|\.(?:spark|hive)-staging[^/]*)/"
    r"|(?:^|/)(?:_SUCCESS|_metadata|_common_metadata|_(?:started|committed)_\d+|\.[^/]*\.crc|\._[^/]*|\.DS_Store)$"
)
"""The folders in which Spark and Hive keep uncommitted rows and logs, and the files that they and macOS put beside data."""
_GS_PATIENCE = "retry_limit_seconds=30"
"""Limit for retries.  The default of Google's library is a quarter of an hour."""

NO_BUCKET = re.compile(r"NO_SUCH_BUCKET|NoSuchBucket|\bBucket '.*' not found", re.IGNORECASE)
_MISSING = re.compile(rf"{NO_BUCKET.pattern}|NO_SUCH_KEY|\bdoes not exist|\bNOT_FOUND\b", re.IGNORECASE)
_DENIED = re.compile(
    r"ACCESS_DENIED|INVALID_ACCESS_KEY|INVALID_CLIENT_TOKEN|SIGNATURE_DOES_NOT_MATCH|PERMISSION_DENIED|UNAUTHENTICATED|OAuth2"
    r"|HTTP (?:status|response code:?) 40[13]"
)
NO_ANSWER = re.compile(r"NETWORK_CONNECTION|\bUNAVAILABLE\b|curlCode|CURL error|Connection refused")
_KEYS_HINT = (
    "Keys are taken from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, from ~/.aws, or from the URL: s3://KEY:SECRET@bucket/…; "
    "Google's from GOOGLE_APPLICATION_CREDENTIALS, or gs://anonymous@bucket/…"
)
_HADOOP_HINT = "Install Java and Hadoop's client, and set JAVA_HOME, HADOOP_HOME and CLASSPATH: pyarrow's documentation has them."
_BUCKET_HINT = "The bucket does not exist. Create it, or add allow_bucket_creation=true to the URL of a write."
_SPACE_HINT = "Free some space on that disk, or choose another place, and repeat the statement."
_ENDPOINT_HINT = "Another server than the provider's is named in the URL: ?endpoint_override=host:port&scheme=http"
CLIENTS_MAX = 32
ANSWER_S = 4.0
"""Time limit for a connection to S3, and for silence within a request."""
ATTEMPTS = 9
"""Retries of a request to S3.  The pauses double from 25 ms, and add up to 13 seconds.  So a silent server takes under a minute."""
CALLER_ANSWER_S = 10.0
"""As ANSWER_S, if the caller repeats failed operations itself."""


class UrlParts(NamedTuple):
    """A URL: scheme://log_in@path?options.  The path begins with the bucket or the host.  Nothing is decoded."""

    scheme: str
    log_in: str
    path: str
    options: str


class Location(msgspec.Struct, frozen=True):
    """A file: its file system, its path there, and its name in messages.

    folders: columns from the names of folders (`year=2024`) below the given directory or pattern.  member: its name within the zip archive
    at `path`, if it lies in one.
    """

    system: Any
    path: str
    name: str
    folders: tuple[tuple[str, str | None], ...] = ()
    member: str | None = None

    @property
    def is_object(self) -> bool:
        """Whether it is in an object store, which has no directories, and cannot rename."""
        return getattr(self.system, "type_name", "") in _STORES

    def is_same_file(self, other: "Location") -> bool:
        """Tell whether another location leads to this file, or to its archive, also by links."""
        kind = getattr(self.system, "type_name", "")
        if kind != getattr(other.system, "type_name", ""):
            return False
        if kind != "local":
            return self.path == other.path
        try:
            return os.path.samefile(self.path, other.path)
        except OSError:
            return False

    def open(self) -> "pa.NativeFile":
        """Open the file for reading.  It is decompressed according to its extension.  Raises OperationalError."""
        try:
            return self.system.open_input_stream(self.path)
        except OSError as error:
            raise unreachable(self.name, error) from None

    def create(self) -> "pa.NativeFile":
        """Create or replace the file, and open it for writing.  It is compressed according to its extension.  Raises OperationalError."""
        codec = next((codec for suffix, codec in _CODECS.items() if self.name.lower().endswith(suffix)), None)
        try:
            return self.system.open_output_stream(self.path, compression=codec)
        except OSError as error:
            if isinstance(error, FileNotFoundError) and "://" not in self.name:
                raise OperationalError(f"{self.name}: there is no folder {self.name.rpartition('/')[0]}", sqlstate="58P01") from None
            raise unreachable(self.name, error) from None


def unreachable(name: str, error: Exception) -> DatabaseError:
    """Return the error for a file that cannot be read or written."""
    return known_fault(name, error) or OperationalError(f"{name}: {_first_line(error)}", sqlstate="58030")


def known_fault(name: str, error: Exception) -> DatabaseError | None:
    """Return an error that explains a common problem with a file's location; None for other problems."""
    text = str(error)
    if (reason := full_disk_reason(error)) is not None:
        return OperationalError(f"could not write {name}: {reason}", sqlstate="53100", hint=_SPACE_HINT)
    if "libjvm" in text or "libhdfs" in text:
        what = "HDFS is read and written by Hadoop's own library, which is not found here"
        return NotSupportedError(f"{name}: {what} ({_first_line(error)})", sqlstate="0A000", hint=_HADOOP_HINT)
    if isinstance(error, FileNotFoundError) or _MISSING.search(text):
        hint = _BUCKET_HINT if NO_BUCKET.search(text) else None
        return OperationalError(f"{name}: there is no such {'file or bucket' if '://' in name else 'file'}", sqlstate="58P01", hint=hint)
    if isinstance(error, NotADirectoryError) or "Not a directory" in text:
        return OperationalError(f"{name}: a file is where a directory is expected", sqlstate="58030")
    if isinstance(error, PermissionError) or _DENIED.search(text):
        hint = _KEYS_HINT if "://" in name else None
        return OperationalError(f"{name}: access is denied: {_first_line(error)}", sqlstate="42501", hint=hint)
    if NO_ANSWER.search(text):
        return OperationalError(f"{name}: the server does not answer: {_first_line(error)}", sqlstate="58030", hint=_ENDPOINT_HINT)
    return None


def _first_line(error: Exception) -> str:
    return without_passwords(str(error).partition("\n")[0])[:500]


def url_parts(name: str) -> UrlParts | None:
    """Return the parts of a URL; None for a path."""
    match = _URL.fullmatch(name)
    return None if match is None else UrlParts(**match.groupdict(""))


def public_name(name: str) -> str:
    """Return a name without the keys and options of a URL, for messages."""
    parts = url_parts(name)
    if parts is None:
        return name
    # With a colon before the first slash, the path may begin with a password that has slashes.
    return without_passwords(f"{parts.scheme}://{parts.path}") if ":" in parts.path.partition("/")[0] else f"{parts.scheme}://{parts.path}"


def inside(directory: str, file: str) -> str:
    """Return the name of a file in a directory.  The directory may be a URL with options."""
    parts = url_parts(directory)
    options = f"?{parts.options}" if parts is not None and parts.options else ""
    return f"{directory[: len(directory) - len(options)].rstrip('/')}/{file}{options}"


def _system_of(parts: UrlParts, *, retries: bool) -> tuple[Any, str]:
    from pyarrow import fs

    options = [parts.options] if parts.options else []
    if parts.scheme.lower() in ("gs", "gcs") and "retry_limit_seconds=" not in parts.options:
        options.append(_GS_PATIENCE)
    log_in = f"{quote(_NO_ESCAPE.sub('%25', parts.log_in), safe='%:')}@" if parts.log_in else ""
    path = quote(_NO_ESCAPE.sub("%25", parts.path), safe="/%*~!$&'()+,;=:@")
    query = f"?{'&'.join(options)}" if options else ""
    if parts.scheme.lower() in _STORES:
        return client_of(f"{parts.scheme}://{log_in}{path.partition('/')[0]}{query}", retries=retries), unquote(path).rstrip("/")
    system, found = fs.FileSystem.from_uri(f"{parts.scheme}://{log_in}{path}{query}")
    return system, found


def located(name: str, *, retries: bool = True) -> Location:
    """Return the location of a file, which need not exist.  Raises OperationalError, NotSupportedError.

    retries: whether the client of S3 repeats failed requests; not if the caller does.
    """
    import pyarrow as pa
    from pyarrow import fs

    parts = url_parts(name)
    if parts is None:
        return Location(fs.LocalFileSystem(), name, name)
    plain = public_name(name)
    if parts.scheme.lower() in _STORES and not parts.path.partition("/")[0]:
        # The library would ask the provider for all buckets.
        raise OperationalError(f"{plain} names no bucket", sqlstate="22023", hint=f"Write {parts.scheme}://bucket/directory.")
    try:
        return Location(*_system_of(parts, retries=retries), plain)
    except (pa.ArrowException, NotImplementedError, ImportError) as error:
        # The library's message contains the URL with its keys, so remove it.
        why = re.sub(r"(in|parse) URI:? .*", r"\1 it", _first_line(error)) if name != plain else _first_line(error)
        raise NotSupportedError(f"{plain}: {why}", sqlstate="0A000") from None
    except OSError as error:
        raise unreachable(plain, error) from None


def files_of(name: str) -> list[Location]:
    """Return the files for a name: one file, all files of a directory, or those that match a pattern.  Raises OperationalError."""
    from pyarrow import fs

    where = located(name)
    try:
        kind = where.system.get_file_info(where.path).type
        # A file or directory that exists is no pattern, whatever its name has.
        is_pattern = kind is fs.FileType.NotFound and _WILDCARD.search(where.path) is not None
        above = _fixed_folder(where) if is_pattern else where.path
        if not is_pattern and kind is not fs.FileType.Directory:
            return [where]
        listed = where.system.get_file_info(fs.FileSelector(above or ".", recursive=True))
        infos = [info for info in listed if info.type is fs.FileType.File]
        if is_pattern:
            paths = [info.path for info in infos if _fits(info.path, glob.escape(above) + where.path[len(above) :])]
        else:
            paths = [info.path for info in infos if not info.base_name.startswith((".", "_"))]
    except OSError as error:
        raise unreachable(where.name, error) from None
    # A pattern that matches nothing else asks for such files.
    paths = [path for path in paths if not _NO_DATA.search(path.removeprefix(above))] or (paths if is_pattern else [])
    if not paths:
        raise OperationalError(f"{where.name}: there are no files", sqlstate="58P01")
    prefix = where.name[: len(where.name) - len(where.path)] if where.name.endswith(where.path) else ""
    return [Location(where.system, path, prefix + path, folders_of(path, above)) for path in sorted(paths)]


def _fixed_folder(pattern: Location) -> str:
    """Return the folder in which the wildcards of a pattern begin.  A folder that exists has none.  Raises OSError."""
    from pyarrow import fs

    parts = pattern.path.split("/")
    for end, part in enumerate(parts, start=1):
        if _WILDCARD.search(part) and pattern.system.get_file_info("/".join(parts[:end])).type is not fs.FileType.Directory:
            break
    return "/".join(parts[: end - 1])


def folders_of(path: str, above: str) -> tuple[tuple[str, str | None], ...]:
    """Return the columns from folder names such as year=2024, which Hive and Spark write."""
    below = path.removeprefix("./").removeprefix(above.removeprefix("./")).split("/")[:-1]
    pairs = [part.partition("=") for part in below]
    return tuple((unquote(name), None if value == _HIVE_NULL else unquote(value)) for name, sign, value in pairs if sign and name)


def _fits(path: str, pattern: str) -> bool:
    return fnmatch.fnmatchcase(path, pattern) or fnmatch.fnmatchcase(path, "./" + pattern)


def compressed(name: str) -> tuple[str, str | None]:
    """Return a name without its compression extension, and the compression."""
    suffix = next((suffix for suffix in _CODECS if name.lower().endswith(suffix)), None)
    return (name, None) if suffix is None else (name[: -len(suffix)], _CODECS[suffix])


def client_of(bucket_url: str, *, retries: bool) -> Any:
    """Return pyarrow's file system for the URL of a bucket.  retries: whether it repeats failed requests.  Raises as pyarrow does."""
    environment = tuple(sorted([pair for pair in os.environ.items() if pair[0].startswith(("AWS_", "GOOGLE_"))]))
    return _client(bucket_url, environment, retries=retries)


@functools.lru_cache(CLIENTS_MAX)
def _client(bucket_url: str, environment: tuple[tuple[str, str], ...], *, retries: bool) -> Any:
    """environment: is part of the cache's key, because a client reads it only once."""
    from pyarrow import fs

    system, _ = fs.FileSystem.from_uri(bucket_url)
    if system.type_name != "s3":
        return system
    # A URL cannot set retries and time limits, so build the client again from its options.
    options = _options_of(system)
    for name in ("connect_timeout", "request_timeout"):
        if options[name] <= 0:
            options[name] = ANSWER_S if retries else CALLER_ANSWER_S
    return fs.S3FileSystem(**options, retry_strategy=fs.AwsDefaultS3RetryStrategy(ATTEMPTS if retries else 0))


def may_create_bucket(system: Any) -> bool:
    """Tell whether the URL of a client has `allow_bucket_creation`."""
    return system.type_name == "s3" and bool(_options_of(system)["allow_bucket_creation"])


def _options_of(system: Any) -> dict[str, Any]:
    _, [options] = system.__reduce__()
    return dict(options)
