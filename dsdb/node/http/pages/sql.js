// The page to run SQL: results as tables or charts.

import { databaseChoice, errorBox, fill, h, many, milliseconds, run } from "./page.js";
import { chart } from "./chart.js";
import { csvText } from "./csv.js";
import { showPlan } from "./plan.js";

// The node returns no more rows than this.  All of them go into the csv file; the page shows only the first ones.
const ROWS_MAX = 50000;
const SHOWN_ROWS_MAX = 1000;
const DRAFT = "SELECT node_id, leases, ranges FROM system.nodes ORDER BY node_id;";

function resultTable({ columns, rows }) {
  return h("div", { class: "result" }, h("table", {},
    h("thead", {}, h("tr", {}, columns.map((column) => h("th", { class: column.is_numeric && "number", scope: "col", title: column.type }, column.name)))),
    h("tbody", {}, rows.map((row) => h("tr", {}, row.map((value, at) =>
      value == null ? h("td", { class: "null" }, "NULL") : h("td", { class: columns[at].is_numeric && "number" }, value)))))));
}

function download(result) {
  const link = h("a", { href: URL.createObjectURL(new Blob([csvText(result)], { type: "text/csv" })), download: "result.csv" });
  link.click();
  URL.revokeObjectURL(link.href);
}

function resultCard(result) {
  const notices = result.notices.map((text) => h("div", { class: "body soft" }, text));
  if (!result.columns.length) return h("section", { class: "card" }, h("div", { class: "head" }, h("h2", {}, result.tag || "done")), notices);
  const shown = { ...result, rows: result.rows.slice(0, SHOWN_ROWS_MAX) };
  const body = h("div", {}, resultTable(shown));
  const views = { Table: resultTable, Chart: chart };
  const switches = h("span", { class: "switch", role: "group", "aria-label": "View" }, Object.entries(views).map(([name, view]) =>
    h("button", { "aria-pressed": String(name === "Table"), onclick: (event) => {
      for (const button of switches.children) button.setAttribute("aria-pressed", String(button === event.target));
      body.replaceChildren(view(shown));
    } }, name)));
  const fetched = many(result.rows.length, "row");
  const count = result.is_cut ? `the first ${many(shown.rows.length, "row")}; there are more`
    : shown.rows.length < result.rows.length ? `the first ${shown.rows.length} of ${fetched}` : fetched;
  return h("section", { class: "card" }, h("div", { class: "head" }, switches, h("span", { class: "soft" }, count),
    h("span", { class: "note" }, h("button", { class: "small", onclick: () => download(result) }, result.is_cut ? `CSV of the first ${fetched}` : "CSV"))), notices, body);
}

export function sqlPage(place) {
  const [results, plan, choice, note] = [h("div"), h("div"), h("span"), h("span", { class: "note" }, "Ctrl-Enter runs it. Each run has a session of its own.")];
  const text = h("textarea", { "aria-label": "SQL", spellcheck: "false", autocapitalize: "off" });
  text.value = sessionStorage.getItem("draft") ?? DRAFT;
  text.addEventListener("input", () => sessionStorage.setItem("draft", text.value));
  let running = null;

  async function start() {
    if (running) {
      running.abort();
      return;
    }
    running = new AbortController();
    const sql = text.value;
    const began = performance.now();
    button.textContent = "Cancel";
    results.className = "stale";
    const clock = setInterval(() => { note.textContent = `running for ${milliseconds(performance.now() - began)}`; }, 100);
    try {
      const answer = await run(sql, { rows_max: ROWS_MAX }, running.signal);
      note.textContent = `${milliseconds(answer.elapsed_ms)} on the node`;
      results.replaceChildren(...answer.results.map(resultCard), ...(answer.error ? [h("section", { class: "card" }, errorBox(answer.error, sql))] : []));
    } catch (error) {
      const isCancelled = error.name === "AbortError";
      note.textContent = isCancelled ? `cancelled after ${milliseconds(performance.now() - began)}` : "";
      if (!isCancelled) {
        const told = error instanceof TypeError ? { message: "The node did not answer.", hint: "Whether the statement has taken effect is unknown: look before you run it again." } : error;
        results.replaceChildren(h("section", { class: "card" }, errorBox(told)));
      }
    } finally {
      clearInterval(clock);
      running = null;
      button.textContent = "Run";
      results.className = "";
    }
  }

  const explain = (isAnalyzed) => showPlan(plan, text.value.trim().replace(/;$/, ""), {}, isAnalyzed);
  const button = h("button", { class: "main", id: "run", onclick: start }, "Run");
  text.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();
      if (!running) start();
    }
  });
  place.append(h("h1", {}, "SQL"),
    h("section", { class: "card" }, text, h("div", { class: "tools" }, button,
      h("button", { onclick: () => explain(false) }, "Plan"),
      h("button", { id: "analyze", title: "Run the query, and show what each stage did", onclick: () => explain(true) }, "Analyze"), choice, note)),
    plan, results);
  fill(choice, () => databaseChoice(() => {})).catch(() => {});
  return null;
}
