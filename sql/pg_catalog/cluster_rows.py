"""Rows for jobs, stores and cluster settings."""

from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS
from dsdb.sql.pg_catalog.hidden_values import Viewer
from dsdb.sql.session.context.services import Execution
from dsdb.sql.table.table_rows import Row


async def cluster_settings(execution: Execution) -> dict[str, float]:
    """Return the values of cluster settings that differ from their defaults, and the version of the cluster.  Raises PortError."""
    return {**await execution.services.steering.settings(), "version": execution.catalog.format}


async def cluster_setting_rows(execution: Execution) -> list[Row]:
    """Return name, value, default and description of each cluster setting."""
    values = await cluster_settings(execution)
    rows: list[Row] = []
    for name, setting in sorted(CLUSTER_SETTINGS.items()):
        value = setting.spelled(values.get(name, setting.default))
        # Programs list the changed settings by `value <> default_value`, and nobody can change a read-only one.
        default = value if setting.name == "version" else setting.spelled(setting.default)
        rows.append((name, value, default, setting.description))
    return rows


async def job_rows(execution: Execution) -> list[Row]:
    """Return a row for each job."""
    viewer = Viewer(execution)
    return [
        (
            job.kind,
            job.range_id,
            job.node_id,
            what,
            job.started_us,
            job.left,
            job.unit,
            job.job_id,
            job.state,
            job.done,
            why,
            job.ended_us,
        )
        for job in await execution.services.steering.jobs()
        for what, why in [viewer.job_texts(job)]
    ]


async def store_rows(execution: Execution) -> list[Row]:
    """Return a row for each store."""
    return [
        (
            info.store_id,
            info.node_id,
            info.liveness,
            info.silence_s,
            info.replicas,
            info.leases,
            info.used_bytes,
            info.capacity_bytes,
            info.requests_per_s,
            info.waits_for,
            info.broken_links,
        )
        for info in await execution.services.steering.stores()
    ]
