# needs: procrastinate psycopg[binary]
"""Schema, 20 jobs (one fails once, some share a lock), a worker with three slots."""

import asyncio
import sys

import procrastinate

app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=sys.argv[1]))
seen = []


@app.task(name="note", retry=2, pass_context=True)
async def note(context, n):
    if n == 3 and context.job.attempts == 0:
        raise ValueError("fails once, on purpose")
    seen.append(n)


async def main():
    async with app.open_async():
        await app.schema_manager.apply_schema_async()
        for n in range(20):
            await note.configure(lock="one" if n > 15 else None).defer_async(n=n)
        for _ in range(8):
            await app.run_worker_async(wait=False, concurrency=3, install_signal_handlers=False)
        assert sorted(seen) == list(range(20)), seen
        assert {j.status for j in await app.job_manager.list_jobs_async()} == {"succeeded"}


asyncio.run(main())
