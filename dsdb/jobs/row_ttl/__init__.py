"""Row TTL: `schedule` runs a job for each table that has one, and `expired_rows` deletes its rows."""

from dsdb.jobs.row_ttl.schedule import RowTtlJobs, ttl_job_infos

__all__ = ["RowTtlJobs", "ttl_job_infos"]
