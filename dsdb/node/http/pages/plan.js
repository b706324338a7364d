// The plan of a statement, as a card: a table of its stages in DuckDB, and the text of EXPLAIN.

import { bar, bytes, errorBox, h, many, milliseconds, number, pill, run, table } from "./page.js";

// A stage whose busiest node has so many times the mean is marked, if it takes this part of the longest time.
const SKEW_MARKED = 1.5;
const MARKED_SHARE_MIN = 0.25;
const KINDS = { query: "the final query", stream: "rows as they come", stage: "stage", leaf: "leaf over", scan: "scan of", table: "table" };

/** The lists of stages below the operators of a plan, one for each query in DuckDB. */
const queriesOf = (node) => [...(node.Stages ? [node.Stages] : []), ...(node.Plans ?? []).flatMap(queriesOf)];

const soft = (text) => h("div", { class: "soft" }, text);
const name = (stage) => [h("b", {}, stage.stage), ` ${KINDS[stage.kind] ?? stage.kind} ${stage.table ?? ""}`, (stage.reads ?? []).map(soft)];

/** The nodes that have worked, or else those that would. */
function nodes(stage) {
  const worked = stage.actual?.filter((each) => each.node != null) ?? [];
  const planned = stage.kind === "table" ? [] : stage.nodes ?? [];
  return (worked.length ? worked : planned).map((each) => each.node).join(", ") || null;
}

function skew(total, longest) {
  if (total?.row_skew == null) return null;
  const marked = (value) => value >= SKEW_MARKED && total.seconds >= MARKED_SHARE_MIN * longest ? pill(value.toFixed(2), "warn") : value.toFixed(2);
  return [h("div", { class: "line" }, marked(total.row_skew), " by rows"), h("div", { class: "line" }, marked(total.time_skew), " by time")];
}

const python = (stage) => stage.python?.map((each) =>
  h("div", {}, h("code", {}, each.function), each.rows != null && soft(`${many(each.rows, "row")}, ${milliseconds(each.seconds * 1000)}`)));

function stageTable(stages) {
  const first = [["Stage", name], ["Nodes", nodes]];
  if (!stages.some((stage) => stage.total)) {
    return table(stages, [...first, ["Expected rows read", (stage) => number(stage.estimated_rows_read), true],
      ["Expected rows", (stage) => number(stage.estimated_rows_given), true]]);
  }
  const longest = Math.max(...stages.map((stage) => stage.total?.seconds ?? 0));
  return table(stages, [...first,
    ["Rows read", ({ total }) => number(total?.rows_read), true],
    ["Rows given", ({ total }) => [number(total?.rows_given), total?.given_bytes != null && soft(bytes(total.given_bytes))], true],
    ["Moved", ({ total }) => bytes(total?.moved_bytes), true],
    ["Time", ({ total }) => total && h("div", { class: "line" }, milliseconds(total.seconds * 1000), bar(total.seconds / longest)), true],
    ["Skew", ({ total }) => skew(total, longest), true],
    ["In Python", python]]);
}

function shown(answer) {
  if (answer.error) return [errorBox(answer.error)];
  const [gateway] = JSON.parse(answer.results[0].rows[0][0]);
  return [...queriesOf(gateway.Plan).map(stageTable), h("div", { class: "body scroll" }, h("pre", {}, gateway.lines.join("\n")))];
}

/** Show the plan of a statement in a place.  isAnalyzed: run it too, in a session that cannot write, and show what it did. */
export async function showPlan(place, sql, options = {}, isAnalyzed = false) {
  place.stopPlan?.();
  const running = new AbortController();
  place.stopPlan = () => running.abort();
  const close = h("button", { class: "small", onclick: () => { running.abort(); place.replaceChildren(); } }, "Close");
  const show = (...body) => place.replaceChildren(h("section", { class: "card" },
    h("div", { class: "head" }, h("h2", {}, isAnalyzed ? "Analysis" : "Plan"), h("span", { class: "note" }, close)),
    h("div", { class: "body statement soft" }, sql), body));
  show(h("div", { class: "empty" }, isAnalyzed ? "running…" : "planning…"));
  const request = { ...options, is_explained: true, timeout_ms: isAnalyzed ? 0 : 15000 };
  const answer = await run(`(ANALYZE ${isAnalyzed}, FORMAT JSON) ${sql}`, request, running.signal).catch((error) => ({ error }));
  if (running.signal.aborted) return;
  show(...shown(answer));
  place.scrollIntoView({ block: "nearest" });
}

/** A button that shows the plan of a row with the columns statement, database_name and perhaps parameters. */
export const planButton = (row, place) => h("button", {
  class: "small",
  onclick: () => showPlan(place, row.statement, { database: row.database_name, parameters: JSON.parse(row.parameters ?? "[]") }),
}, "Plan");
