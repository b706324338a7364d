"""Keeps one client for each bucket, so that operations share its connections, its credentials and the lookup of its region."""

import functools
import os
from typing import Any

CLIENTS_MAX = 32
ANSWER_S = 4.0
"""Time limit for a connection to S3, and for silence within a request."""
ATTEMPTS = 9
"""Retries of a request to S3.  The pauses double from 25 ms, and add up to 13 seconds.  So a silent server takes under a minute."""
CALLER_ANSWER_S = 10.0
"""As ANSWER_S, if the caller repeats failed operations itself."""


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
