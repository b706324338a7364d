"""Abandons the job of a schema change at one gateway, and takes it over at another."""

from __future__ import annotations

import pytest
import trio

from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.jobs.claims import Claim
from dsdb.sql.catalog.jobs.schema_jobs import SchemaJob, schema_jobs
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.errors import UnknownOutcomeError
from tests.sql.conformance import telling
from tests.sql.ddl.two_gateways import Client, at_each_version

REWRITE = "ALTER TABLE t ALTER a TYPE NUMERIC USING a + 100"


async def table_of(client: Client) -> TableDescriptor:
    return (await load_catalog(client.database.services.begin())).tables(1)[0]


async def job_of(client: Client) -> SchemaJob:
    return (await schema_jobs(client.database.services.begin()))[-1]


async def take_over(client: Client) -> None:
    await client.database.catalogs.renew()
    services = client.database.services
    await OnlineChange(
        Claim(await job_of(client), services.catalogs.node_id, services.begin), services, client=None, committed=lambda: None
    ).run()


async def abandon(change: str, one: Client, two: Client) -> None:
    """Begin a change at node 1, which stops at its first version."""

    async def stop(_: int) -> None:
        one.database.services.is_stopping = True
        scope.cancel()

    notify = one.database.catalogs._notify
    at_each_version(one, two, stop)
    with trio.CancelScope() as scope, pytest.raises(UnknownOutcomeError):
        await one.run(change)
    one.database.catalogs._notify = notify
    two.database.catalogs._notify = telling(one.database.catalogs)
