// Who waits for whom; running statements; statements by total time; the slowest ones.

import { ago, bar, card, errorBox, fill, h, many, milliseconds, noticeBoxes, number, parsedTime, pill, rows, run, seldom, table } from "./page.js";
import { planButton } from "./plan.js";
import { waitTree } from "./wait_tree.js";

const HIDDEN = "<insufficient privilege>";
const NO_WAITS = "No session waits for another.";
const SHOWN_MAX = 50;
const DEPTH_MAX = 6;
const AWAITED = { tuple: "a row lock", transactionid: "a transaction", relation: "a table lock", advisory: "an advisory lock" };
const ACTIVITY = `SELECT pid, usename AS user_name, datname AS database_name, application_name, state, state_change, wait_event, query AS statement,
  array_to_string(pg_blocking_pids(pid), ',') AS blockers FROM pg_stat_activity WHERE pid <> pg_backend_pid()`;
const BUSY = "SELECT * FROM system.sessions WHERE state <> 'idle' AND pid <> pg_backend_pid() ORDER BY state_since";
const WANTED_ROWS = `SELECT t.pid, l.table_name, l.key FROM system.locks l JOIN system.transactions t ON t.attempt = l.holder WHERE l.waiters > 0`;

const PARTS = { planning_ms: "planning", computing_ms: "computing", node_wait_ms: "waiting for the node", lock_wait_ms: "waiting for locks",
  remote_wait_ms: "waiting for other nodes", commit_ms: "commit", client_wait_ms: "waiting for the client" };
const SHOWN_SHARE_MIN = 0.01;

/** Where the time of a statement went, the largest part first.  Idle sessions and older nodes do not say. */
function division(row) {
  if (row.computing_ms == null) return "–";
  const parts = Object.entries(PARTS).map(([column, name]) => [row[column], name]).sort((a, b) => b[0] - a[0]);
  const whole = parts.reduce((sum, [ms]) => sum + ms, 0);
  const holder = row.blocker_pid == null ? "a job" : `pid ${row.blocker_pid}${row.blocker_user ? `, ${row.blocker_user}` : ""}`;
  return [...parts.filter(([ms]) => ms >= SHOWN_SHARE_MIN * whole).map(([ms, name]) => h("div", { class: "line" }, `${milliseconds(ms)} ${name}`)),
    row.round_trips > 0 && h("div", { class: "soft line" }, many(row.round_trips, "round trip")),
    row.lock_type != null && h("div", { class: "soft" }, `waited for ${AWAITED[row.lock_type] ?? "a lock"} of ${holder}`),
    row.blocker_statement != null && h("div", { class: "statement soft", title: row.blocker_statement }, row.blocker_statement)];
}

/** How far a query in DuckDB has got. */
const progress = (row) => row.stages != null && [
  h("div", { class: "line" }, `${row.stages_done} of ${many(row.stages, "stage")}`, bar(row.stages_done / row.stages)),
  row.tasks > 0 && h("div", { class: "soft line" }, `${row.tasks_done} of ${many(row.tasks, "task")}`),
  h("div", { class: "soft line" }, `${many(row.rows_read, "row")} read`)];

const since = (time) => time == null ? "–" : milliseconds(Math.max(0, Date.now() - parsedTime(time)));
const text = (row) => h("div", { class: "statement", title: row.statement }, row.statement);
const session = (row) => [`${row.user_name}, ${row.database_name}`,
  h("div", { class: "soft line" }, [row.node_id && `node ${row.node_id}`, `pid ${row.pid}`, row.application_name].filter(Boolean).join(", "))];

/** A button that runs a statement; act: takes the statement. */
const action = (title, sql, act, question = "") => h("button", { class: "small", onclick: (event) => {
  if (question && !confirm(question)) return;
  event.target.disabled = true;
  act(sql);
} }, title);

async function waits(act) {
  const found = await rows(ACTIVITY, { timeout_ms: 30000 });
  const tree = waitTree(found.map((row) => ({ ...row, blockers: row.blockers ? row.blockers.split(",").map(Number) : [] })));
  const wanted = tree.length ? await rows(WANTED_ROWS) : [];
  const who = (row) => {
    const made = h("div", { class: row.depth ? "waiter" : "" }, row.user_name == null ? `pid ${row.pid}` : session(row));
    made.style.marginLeft = `${Math.max(0, Math.min(row.depth, DEPTH_MAX) - 1) * 20}px`;
    return made;
  };
  const state = (row) => {
    const held = wanted.filter(({ pid }) => pid === row.pid).map(({ table_name, key }) => table_name == null ? key : `row ${key} of ${table_name}`);
    const others = `${row.blockers.slice(0, 3).join(", ")}${row.blockers.length > 3 ? ` and ${row.blockers.length - 3} more` : ""}`;
    return [row.blockers.length ? [pill("waits", "warn"), h("div", { class: "soft" }, `for ${AWAITED[row.wait_event] ?? "a lock"} of pid ${others}`)]
      : [pill(`blocks ${many(row.behind, "session")}`, "bad"), h("div", { class: "soft" }, row.state)],
    held.length > 0 && h("div", { class: "soft" }, `holds ${held.slice(0, 3).join(", ")}${held.length > 3 ? ", …" : ""}`)];
  };
  return [...noticeBoxes(found), table(tree.slice(0, SHOWN_MAX), [
    ["Session", who],
    ["State", state],
    ["For", (row) => since(row.state_change), true],
    ["Statement", text],
    ["", (row) => row.state != null && (row.state === "active" ? action("Cancel", `CANCEL STATEMENT ${row.pid}`, act)
      : action("End session", `CANCEL SESSION ${row.pid}`, act, `End session ${row.pid}, and roll its transaction back?`))],
  ], { empty: NO_WAITS }), ...more(tree.length)];
}

const more = (count) => count > SHOWN_MAX ? [h("div", { class: "body soft" }, `The first ${SHOWN_MAX} of ${number(count)}.`)] : [];

function running(found, act, plan) {
  return [...noticeBoxes(found), table(found, [
    ["For", (row) => since(row.state_since), true],
    ["Statement", text],
    ["Time", division],
    ["State", (row) => [pill(row.state, row.state === "active" ? "good" : "warn"), progress(row)]],
    ["Session", session],
    ["", (row) => row.state === "active" && row.statement !== HIDDEN && [planButton(row, plan), " ", action("Cancel", `CANCEL STATEMENT ${row.pid}`, act)]],
  ], { empty: "No statement runs now." })];
}

/** Sum the runs of each form over the nodes, and keep the example of the slowest. */
function summed(found) {
  const forms = new Map();
  for (const row of found.toSorted((a, b) => b.worst_ms - a.worst_ms)) {
    const key = JSON.stringify([row.user_name, row.database_name, row.statement]);
    if (!forms.has(key)) forms.set(key, { ...row, runs: 0, errors: 0, total_ms: 0 });
    const form = forms.get(key);
    for (const name of ["runs", "errors", "total_ms"]) form[name] += row[name];
    if (form.example == null) Object.assign(form, { example: row.example, parameters: row.parameters });
  }
  return [...forms.values()].sort((a, b) => b.total_ms - a.total_ms);
}

async function byTotalTime(plan) {
  const found = await rows("SELECT * FROM system.statement_statistics");
  const forms = summed(found);
  const total = forms.reduce((sum, row) => sum + row.total_ms, 0) || 1;
  return [...noticeBoxes(found), table(forms.slice(0, SHOWN_MAX), [
    ["Total", (row) => [milliseconds(row.total_ms), bar(row.total_ms / total), h("div", { class: "soft" }, `${number(100 * row.total_ms / total)}% of all`)], true],
    ["Runs", (row) => [number(row.runs), row.errors > 0 && h("div", { class: "soft" }, `${number(row.errors)} failed`)], true],
    ["Mean", (row) => milliseconds(row.total_ms / row.runs), true],
    ["Slowest", (row) => milliseconds(row.worst_ms), true],
    ["Statement", text],
    ["Where", (row) => [row.database_name, h("div", { class: "soft line" }, row.user_name)]],
    ["", (row) => row.example != null && planButton({ ...row, statement: row.example }, plan)],
  ], { empty: "No statement has run yet." }), ...more(forms.length)];
}

async function slowest(plan) {
  const found = await rows(`SELECT * FROM system.slow_statements ORDER BY worst_ms DESC LIMIT ${SHOWN_MAX}`);
  const worst = Math.max(...found.map((row) => row.worst_ms), 1);
  return [...noticeBoxes(found), table(found, [
    ["Slowest", (row) => [milliseconds(row.worst_ms), bar(row.worst_ms / worst)], true],
    ["Mean", (row) => milliseconds(row.mean_ms), true],
    ["Runs", (row) => number(row.runs), true],
    ["Statement", (row) => [text(row), (row.parameters ?? "[]") !== "[]" && h("div", { class: "soft" }, `parameters ${row.parameters}`)]],
    ["Time of the slowest", division],
    ["Where", (row) => [row.database_name, h("div", { class: "soft line" }, `node ${row.node_id}, ${row.user_name}`), h("div", { class: "soft line" }, ago(row.last_at))]],
    ["", (row) => row.statement !== HIDDEN && planButton(row, plan)],
  ], { empty: "No statement took longer than 0.1 s." })];
}

export function statementsPage(place, view = "now") {
  const [first, second, plan, refused] = [h("div"), h("div"), h("div", { class: "plan" }), h("div")];
  const act = async (sql) => {
    const answer = await run(sql).catch((error) => ({ error }));
    refused.replaceChildren(answer.error ? h("section", { class: "card" }, errorBox(answer.error)) : "");
    await showNow().catch((error) => {
      // The page was left, or the banner says that the node does not answer.
      if (error.name !== "AbortError" && !(error instanceof TypeError)) throw error;
    });
  };
  // Finding the waits takes several rounds to all nodes.  So it comes last, and only if a statement runs.
  const showNow = async () => {
    let mayWait = true;
    const listed = fill(second, async () => {
      const found = await rows(BUSY);
      mayWait = found.some((row) => row.state === "active");
      return running(found, act, plan);
    });
    await Promise.all([listed, fill(first, async () => {
      await listed;
      return mayWait ? waits(act) : h("div", { class: "empty" }, NO_WAITS);
    })]);
  };
  const views = {
    now: ["Now", showNow, () => [card("Who waits for whom", "each session below the one that blocks it", first), card("Running and open transactions", "", second)]],
    total: ["By total time", seldom(() => fill(first, () => byTotalTime(plan))), () => [card("By total time", "on all nodes, since each started", first)]],
    slowest: ["Slowest", () => fill(first, () => slowest(plan)), () => [card("Slowest of the last hour", "above 0.1 s, by node", first)]],
  };
  if (!Object.hasOwn(views, view)) view = "now";
  const [, refresh, cards] = views[view];
  const choice = h("span", { class: "switch", role: "group", "aria-label": "View" }, Object.entries(views).map(([name, [title]]) =>
    h("button", { "aria-pressed": String(name === view), onclick: () => { location.hash = `statements/${name}`; } }, title)));
  place.append(h("div", { class: "title" }, h("h1", {}, "Statements"), choice), refused, plan, ...cards());
  return refresh;
}
