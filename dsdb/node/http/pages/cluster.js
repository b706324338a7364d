// Nodes; running and slowest statements; jobs and events.

import { QueryError, ago, bar, bytes, card, fill, h, many, milliseconds, number, parsedTime, pill, rows, run, table, time } from "./page.js";
import { planButton } from "./plan.js";

const figure = (title, value, note) => h("div", { class: "figure" }, h("span", { class: "soft" }, title), h("b", {}, value), note && h("span", { class: "soft" }, note));

export function nodesPage(place) {
  const figures = h("div", { class: "figures" });
  const nodes = h("div");
  place.append(h("h1", {}, "Nodes"), figures, h("section", { class: "card" }, nodes));
  const show = (found, known) => {
    for (const row of found) Object.assign(row, known.find((store) => store.node_id === row.node_id), { leases: row.leases });
    const sum = (name) => found.reduce((total, row) => total + (row[name] ?? 0), 0);
    const present = found.filter((row) => row.state !== "decommissioned");
    const live = present.filter((row) => row.is_live === "t").length;
    figures.replaceChildren(
      figure("Live nodes", `${live} of ${present.length}`, live < present.length ? `${many(present.length - live, "node")} down` : "all answer"),
      figure("Ranges led", number(sum("leases")), many(sum("ranges"), "replica")),
      figure("Requests", known.length ? `${number(sum("requests_per_s"))}/s` : "–", "over 20 seconds"),
      figure("Disk", known.length ? bytes(sum("used_bytes")) : "–", "all stores"));
    return table(found, [
      ["Node", (row) => [h("b", {}, String(row.node_id)), " ", h("span", { class: "soft" }, row.address)]],
      ["State", (row) => row.is_live === "t" ? pill((row.state ?? "active") === "active" ? "live" : row.state, (row.state ?? "active") === "active" ? "good" : "warn")
        : pill(row.state === "decommissioned" ? row.state : `down${row.silence_s == null ? "" : ` for ${number(row.silence_s)} s`}`, row.state === "decommissioned" ? "" : "bad")],
      ["Locality", (row) => row.locality || "–"],
      ["Replicas", (row) => number(row.ranges), true],
      ["Behind", (row) => row.behind ? pill(number(row.behind), "warn") : number(row.behind), true],
      ["Leads", (row) => number(row.leases), true],
      ["Requests/s", (row) => number(row.requests_per_s, 1), true],
      ["Disk", (row) => row.capacity_bytes == null ? bytes(row.used_bytes) : [`${bytes(row.used_bytes)} of ${bytes(row.capacity_bytes)}`, bar(row.used_bytes / row.capacity_bytes)], true],
    ]);
  };
  let [found, known] = [[], []];
  return async () => {
    found = [];
    // Without a quorum of the system range, nobody knows the stores, but every node still knows the others.
    [, known] = await Promise.all([
      fill(nodes, async () => show(found = await rows("SELECT * FROM system.nodes ORDER BY node_id"), known)),
      rows("SELECT * FROM system.stores", { timeout_ms: 2000 }).catch((error) => {
        if (!(error instanceof QueryError)) throw error;
        return [];
      }),
    ]);
    if (found.length) nodes.replaceChildren(show(found, known));
  };
}

export function statementsPage(place) {
  const [running, slow, plan] = [h("div"), h("div"), h("div")];
  place.append(h("h1", {}, "Statements"), plan, card("Running and open transactions", "", running),
    card("Slowest of the last hour", "above 0.1 s, by node", slow));
  const show = (row) => planButton(row, plan);
  const refreshRunning = async () => {
    const found = await rows("SELECT * FROM system.sessions WHERE state <> 'idle' AND pid <> pg_backend_pid() ORDER BY state_since");
    const cancel = async (row, event) => {
      event.target.disabled = true;
      await run(`CANCEL STATEMENT ${row.pid}`);
      await fill(running, refreshRunning);
    };
    return [found.notices.map((text) => h("div", { class: "error" }, text)), table(found, [
      ["For", (row) => milliseconds(Math.max(0, Date.now() - parsedTime(row.state_since))), true],
      ["Statement", (row) => h("div", { class: "statement" }, row.statement)],
      ["State", (row) => pill(row.state, row.state === "active" ? "good" : "warn")],
      ["Session", (row) => [`${row.user_name}, ${row.database_name}`, h("div", { class: "soft line" }, `node ${row.node_id}, pid ${row.pid}${row.application_name ? `, ${row.application_name}` : ""}`)]],
      ["", (row) => row.state === "active" && [show(row), " ", h("button", { class: "small", onclick: (event) => cancel(row, event) }, "Cancel")]],
    ], { empty: "No statement runs now." })].flat();
  };
  return () => Promise.all([
    fill(running, refreshRunning),
    fill(slow, async () => {
      const found = await rows("SELECT * FROM system.slow_statements ORDER BY worst_ms DESC LIMIT 50");
      const worst = Math.max(...found.map((row) => row.worst_ms), 1);
      return table(found, [
        ["Slowest", (row) => [milliseconds(row.worst_ms), bar(row.worst_ms / worst)], true],
        ["Mean", (row) => milliseconds(row.mean_ms), true],
        ["Runs", (row) => number(row.runs), true],
        ["Statement", (row) => [h("div", { class: "statement" }, row.statement), row.parameters !== "[]" && h("div", { class: "soft" }, `parameters ${row.parameters}`)]],
        ["Where", (row) => [row.database_name, h("div", { class: "soft line" }, `node ${row.node_id}, ${row.user_name}`), h("div", { class: "soft line" }, ago(row.last_at))]],
        ["", show],
      ], { empty: "No statement took longer than 0.1 s." });
    }),
  ]);
}

export function jobsPage(place) {
  const [jobs, events] = [h("div"), h("div")];
  place.append(h("h1", {}, "Jobs & events"), card("Jobs", "schema changes, imports, moves of replicas, failed tasks", jobs), card("Events", "newest first", events));
  const kinds = { failed: "bad", unknown: "bad", interrupted: "warn", succeeded: "good", cancelled: "warn" };
  return () => Promise.all([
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
