"""What the supervisor answers at the HTTP port while process 1 cannot: the machine is live, is not ready, and has no metrics.

Invariants:
- A connection ends after one request, so that the client's next one reaches process 1 once that runs.
"""

from collections.abc import Awaitable, Callable
from pathlib import Path

from dsdb.env.network import TcpStream
from dsdb.node.node_config import StartError
from dsdb.tls.credentials import NodeCredentials
from dsdb.tls.errors import CertificateError


def probe_answers(certs_dir: Path | None, why_unready: Callable[[], str]) -> Callable[[TcpStream], Awaitable[None]]:
    """Return a function that serves a connection and closes it.  why_unready: may be called from a thread.  Raises StartError."""
    # Only now, because nodes without an HTTP port start faster without them.
    from dsdb.node.http.application import HttpApplication
    from dsdb.node.http.metrics import NodeMetrics, unavailable
    from dsdb.node.http.server import HttpConnections

    try:
        credentials = None if certs_dir is None else NodeCredentials(certs_dir)
    except CertificateError as error:
        raise StartError(f"{error}.") from error
    application = HttpApplication(lambda: unavailable(why_unready()), NodeMetrics(dict))
    return HttpConnections(application, credentials, keeps_alive=False).serve
