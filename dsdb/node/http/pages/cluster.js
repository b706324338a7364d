// Nodes; jobs and events.

import { QueryError, bar, bytes, card, database, databaseChoice, fill, h, many, milliseconds, number, pill, rows, table, time } from "./page.js";

const figure = (title, value, note) => h("div", { class: "figure" }, h("span", { class: "soft" }, title), h("b", {}, value), note && h("span", { class: "soft" }, note));

const about = (seconds) => seconds < 120 ? `${seconds} s` : seconds < 7200 ? `${number(seconds / 60)} min` : `${number(seconds / 3600)} h`;

const WARNINGS = "SELECT happened_at, what FROM system.events WHERE kind = 'warning' AND happened_at > now() - INTERVAL '1 day' ORDER BY event_id DESC LIMIT 3";
const WARNINGS_MS = 20000; // the query reads the whole event log

const rowsIfKnown = (sql, options) => rows(sql, { timeout_ms: 2000, ...options }).catch((error) => {
  if (!(error instanceof QueryError)) throw error;
  return [];
});

export function nodesPage(place) {
  const figures = h("div", { class: "figures" });
  const nodes = h("div");
  const warnings = h("div");
  place.append(h("h1", {}, "Nodes"), figures, h("section", { class: "card" }, warnings, nodes));
  const show = (found, known) => {
    for (const row of found) Object.assign(row, known.find((store) => store.node_id === row.node_id), { leases: row.leases });
    const sum = (name) => found.reduce((total, row) => total + (row[name] ?? 0), 0);
    const present = found.filter((row) => row.state !== "decommissioned");
    const live = present.filter((row) => row.is_live === "t").length;
    figures.replaceChildren(
      figure("Live nodes", `${live} of ${present.length}`, live < present.length ? `${many(present.length - live, "node")} unreachable` : "all answer"),
      figure("Ranges led", number(sum("leases")), many(sum("ranges"), "replica")),
      figure("Requests", known.length ? `${number(sum("requests_per_s"))}/s` : "–", "over 20 seconds"),
      figure("Disk", known.length ? bytes(sum("used_bytes")) : "–", "all stores"),
      ...known.filter((store) => store.bytes_left != null).map((store) => figure(`Left to move from node ${store.node_id}`, bytes(store.bytes_left),
        store.seconds_left == null ? "no estimate while nothing moves" : `about ${about(store.seconds_left)}`)));
    return table(found, [
      ["Node", (row) => [h("b", {}, String(row.node_id)), " ", h("span", { class: "soft" }, row.address)]],
      ["State", (row) => row.liveness === "slow" && row.state === "active" ? [pill("slow", "warn"), h("div", { class: "soft" }, row.why_slow ?? "it takes no writes")]
        : row.is_live === "t" ? pill((row.state ?? "active") === "active" ? "live" : row.state, (row.state ?? "active") === "active" ? "good" : "warn")
        : pill(row.state === "decommissioned" ? row.state : `unreachable${row.silence_s == null ? "" : ` for ${number(row.silence_s)} s`}`, row.state === "decommissioned" ? "" : "bad")],
      ["Locality", (row) => row.locality || "–"],
      ["Replicas", (row) => number(row.ranges), true],
      ["Behind", (row) => row.behind ? pill(number(row.behind), "warn") : number(row.behind), true],
      ["Leads", (row) => number(row.leases), true],
      ["Requests/s", (row) => number(row.requests_per_s, 1), true],
      ["Disk", (row) => row.capacity_bytes == null ? bytes(row.used_bytes) : [`${bytes(row.used_bytes)} of ${bytes(row.capacity_bytes)}`, bar(row.used_bytes / row.capacity_bytes)], true],
    ], { onchoose: (row) => { location.hash = `graphs/${row.node_id}`; } });
  };
  let warningsDueAt = 0;
  const showWarnings = async () => {
    if (Date.now() < warningsDueAt) return;
    warningsDueAt = Date.now() + WARNINGS_MS;
    warnings.replaceChildren(...(await rowsIfKnown(WARNINGS)).map((row) => h("div", { class: "notice" }, time(row.happened_at), ": ", row.what)));
  };
  let [found, known] = [[], []];
  return async () => {
    found = [];
    // Without a quorum of the system range, nobody knows the stores, but every node still knows the others.
    [, known] = await Promise.all([
      fill(nodes, async () => show(found = await rows("SELECT * FROM system.nodes ORDER BY node_id"), known)),
      rowsIfKnown("SELECT * FROM system.stores"),
      showWarnings(),
    ]);
    if (found.length) nodes.replaceChildren(show(found, known));
  };
}

const HAS_CRON = "SELECT 1 FROM pg_extension e, pg_namespace n WHERE extname = 'pg_cron' AND nspname = 'cron' AND has_schema_privilege(n.oid, 'USAGE')";
const CRON_RUNS = `SELECT r.*, j.jobname, j.schedule, 1000 * extract(epoch FROM end_time - start_time)::float8 AS ms
  FROM (SELECT * FROM cron.job_run_details ORDER BY runid DESC LIMIT 50) r LEFT JOIN cron.job j USING (jobid) ORDER BY runid DESC`;

const SEARCHED_DATABASES_MAX = 20;

/** A list of databases that begins at one with pg_cron, if there is one. */
async function cronChoice(onchange) {
  const select = await databaseChoice(onchange);
  for (const name of new Set([database(), ...[...select.options].slice(0, SEARCHED_DATABASES_MAX).map((option) => option.value)])) {
    if ((await rowsIfKnown(HAS_CRON, { database: name })).length) return Object.assign(select, { value: name });
  }
  return select;
}

async function scheduledRuns(kinds, options) {
  return table((await rows(HAS_CRON, options)).length ? await rows(CRON_RUNS, options) : [], [
    ["Job", (row) => [h("b", {}, row.jobname ?? row.jobid), h("div", { class: "soft" }, row.schedule)]],
    ["Command", (row) => [row.command?.slice(0, 300), h("div", { class: "soft" }, row.return_message)]],
    ["User", (row) => row.username],
    ["State", (row) => pill(row.status, kinds[row.status] ?? "")],
    ["Time", (row) => milliseconds(row.ms), true],
    ["Began", (row) => row.start_time && time(row.start_time)],
  ], { empty: "This database has no runs of pg_cron that you may see." });
}

export function jobsPage(place) {
  const [jobs, runs, choice, events] = [h("div"), h("div"), h("span"), h("div")];
  place.append(h("h1", {}, "Jobs & events"), card("Jobs", "schema changes, imports, moves of replicas, failed tasks", jobs),
    card("Scheduled SQL", choice, runs), card("Events", "newest first", events));
  const kinds = { failed: "bad", unknown: "bad", interrupted: "warn", succeeded: "good", cancelled: "warn" };
  const showRuns = () => fill(runs, async () => {
    if (!choice.hasChildNodes()) choice.replaceChildren(await cronChoice(showRuns));
    return scheduledRuns(kinds, { database: choice.firstChild.value });
  });
  return () => Promise.all([
    showRuns(),
    fill(jobs, async () => table(await rows("SELECT * FROM system.jobs ORDER BY ended_at DESC NULLS FIRST, started_at DESC LIMIT 200"), [
      ["Job", (row) => [h("b", {}, row.kind), row.job_id != null && h("span", { class: "soft" }, ` ${row.job_id}`)]],
      ["What", (row) => [row.what, row.why && h("div", { class: "soft" }, row.why)]],
      ["State", (row) => pill(row.state ?? "running", kinds[row.state] ?? "")],
      ["Done", (row) => row.done == null ? "–" : number(row.done), true],
      ["Left", (row) => row.left_to_do == null ? "–" : `${number(row.left_to_do)} ${row.unit ?? ""}`, true],
      ["Began", (row) => row.started_at && time(row.started_at)],
    ], { empty: "No job runs, and none has ended lately." })),
    fill(events, async () => table(await rows("SELECT * FROM system.events ORDER BY event_id DESC LIMIT 100"), [
      ["When", (row) => time(row.happened_at)],
      ["Kind", (row) => pill(row.kind)],
      ["Range", (row) => row.range_id ?? "–", true],
      ["What", (row) => row.what],
    ], { empty: "Nothing has happened yet." })),
  ]);
}
