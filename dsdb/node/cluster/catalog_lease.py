"""The task that keeps this node's lease of the catalogue, and ends the node if the catalogue is too new for it."""

import logging
from collections.abc import Awaitable, Callable

import trio

from dsdb.node.cluster.joining import Membership
from dsdb.node.node_config import StartError
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.released.catalog_format import NewerCatalogError
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError

log = logging.getLogger("dsdb.node")


async def keep_catalog_lease(leases: CatalogLeases, found: Callable[[], Awaitable[None]], membership: Membership) -> None:
    """Keep the catalogue lease until cancelled.  Retry while the cluster cannot serve.  found: creates a new cluster's catalogue."""
    told = ""
    while True:
        try:
            await found()
            await leases.run()
        except NewerCatalogError as error:
            membership.end(StartError(f"{error.message}."))
            return
        except (SqlError, PortError) as error:
            log.log(logging.DEBUG if str(error) == told else logging.INFO, "the catalogue is not available yet: %s", error)
            told = str(error)
            await trio.sleep(0.2)
