# needs: psycopg[binary]
# npm: pg-boss@10
"""Its schema, 20 jobs by two workers, a retry into a dead-letter queue, throttling, maintenance."""

import pathlib
import subprocess
import sys

pathlib.Path("job.mjs").write_text(r"""
import { deepStrictEqual as same } from "node:assert";
import { setTimeout as sleep } from "node:timers/promises";
import Boss from "pg-boss";
const step = async (name, work) => { try { await work(); console.log("ok", name); } catch (e) { process.exitCode = 1; console.log("FAILED", name, String(e.cause ?? e).slice(0, 1500)); } };
const boss = new Boss(process.argv[2]), all = [...Array(20).keys()];
boss.on("error", e => { process.exitCode = 1; console.log("FAILED in the background", e.message); });
await boss.start();
await step("queues", async () => { await boss.createQueue("dead"); await boss.createQueue("mail"); await boss.createQueue("risky", { retryLimit: 1, deadLetter: "dead" }); });
await step("work", async () => {
  const seen = [];
  await boss.insert(all.map(n => ({ name: "mail", data: { n } })));
  for (const _ of [1, 2]) await boss.work("mail", { batchSize: 4, pollingIntervalSeconds: 0.5 }, async jobs => { seen.push(...jobs.map(j => j.data.n)); });
  for (let n = 0; n < 120 && await boss.getQueueSize("mail", { before: "completed" }) && !process.exitCode; n++) await sleep(500);
  await boss.offWork("mail");
  same(seen.sort((a, b) => a - b), all);
});
await step("retry", async () => {
  const id = await boss.send("risky", { n: 1 });
  for (const state of ["retry", "failed"]) { await boss.fetch("risky"); await boss.fail("risky", id, { why: "no" }); same((await boss.getJobById("risky", id)).state, state); }
  same((await boss.fetch("dead")).map(j => j.data), [{ n: 1 }]);
});
await step("throttle", async () => { await boss.sendThrottled("dead", {}, {}, 40000, "k"); same(await boss.sendThrottled("dead", {}, {}, 40000, "k"), null); });
await step("schedule", async () => { await boss.schedule("mail", "0 3 1 1 *"); same((await boss.getSchedules()).length, 1); });
await step("maintenance", async () => { await boss.maintain(); same((await boss.countStates()).queues.mail.completed, 20); });
await boss.stop({ graceful: false });
process.exit();
""")
sys.exit(subprocess.run(["node", "job.mjs", sys.argv[1]], timeout=300).returncode)
