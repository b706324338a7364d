// What all pages need: elements, tables, spelled values, and queries.

/** Make an element.  Attributes that begin with "on" are handlers; children are elements, texts or lists of them. */
export function h(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value);
    else if (value === true) made.setAttribute(name, "");
    else if (value !== false && value != null) made.setAttribute(name, value);
  }
  made.append(...children.flat(Infinity).filter((child) => child != null && child !== false));
  return made;
}

export class QueryError extends Error {
  constructor(error) {
    super(error.message);
    Object.assign(this, error);
  }
}

let shown = new AbortController();

/** Stop the queries of the page that is left. */
export function leavePage() {
  shown.abort();
  shown = new AbortController();
}

/** Run a text on the node and return its answer.  Throws QueryError if the node refuses it, TypeError if it does not answer. */
export async function run(sql, options = {}, signal = undefined) {
  const response = await fetch("/console/sql", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ sql, database: database(), ...options }),
    signal,
  });
  const answer = await response.json();
  if (response.status === 401) dispatchEvent(new Event("log-in"));
  if (!response.ok) throw new QueryError(answer.error);
  return answer;
}

/** Log in, or out with an empty user.  Throws QueryError if the node refuses it. */
export async function logIn(user, password) {
  const response = await fetch("/console/log-in", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ user, password }),
  });
  if (!response.ok) throw new QueryError((await response.json()).error);
  localStorage.setItem("user", user);
}

/** Run a query of the console itself; return its rows as objects, with numbers where columns are numeric. */
export async function rows(sql, options = {}) {
  const answer = await run(sql, { is_own: true, timeout_ms: 15000, rows_max: 50000, ...options }, shown.signal);
  if (answer.error) throw new QueryError(answer.error);
  const { columns, rows: found, notices } = answer.results.at(-1);
  const made = found.map((row) => {
    const named = {};
    columns.forEach((column, at) => { named[column.name] = column.is_numeric && row[at] != null ? Number(row[at]) : row[at]; });
    return named;
  });
  made.notices = notices;
  return made;
}

export const database = () => sessionStorage.getItem("database") || "defaultdb";
export const useDatabase = (name) => sessionStorage.setItem("database", name);

/** A list of databases to choose from. */
export async function databaseChoice(onchange) {
  const names = (await rows("SHOW DATABASES")).map((row) => row.database_name);
  if (!names.includes(database()) && names.length) useDatabase(names[0]);
  return h("select", { "aria-label": "Database", onchange: (event) => { useDatabase(event.target.value); onchange(); } },
    names.map((name) => h("option", { selected: name === database() }, name)));
}

export const literal = (text) => `'${text.replaceAll("'", "''")}'`;
export const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

export function bytes(count) {
  if (count == null) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let at = 0;
  while (count >= 1024 && at < units.length - 1) { count /= 1024; at += 1; }
  return `${at && count < 10 ? count.toFixed(1) : Math.round(count)} ${units[at]}`;
}

export const number = (value, digits = 0) => value == null ? "–" : value.toLocaleString("en", { maximumFractionDigits: digits });
export const many = (count, what) => `${number(count)} ${what}${count === 1 ? "" : "s"}`;
export const milliseconds = (ms) => ms == null ? "–" : ms >= 10000 ? `${(ms / 1000).toFixed(1)} s` : `${number(ms, ms < 100 ? 1 : 0)} ms`;

/** Parse a date or time as the node writes it, such as 2026-01-31 10:00:00.5+00. */
export const parsedTime = (text) => new Date(text.replace(" ", "T").replace(/(:[\d.]+[+-]\d\d)$/, "$1:00"));

export function ago(text) {
  if (text == null) return "–";
  const seconds = Math.max(0, (Date.now() - parsedTime(text)) / 1000);
  for (const [unit, size] of [["d", 86400], ["h", 3600], ["min", 60]]) if (seconds >= size) return `${Math.floor(seconds / size)} ${unit} ago`;
  return `${Math.floor(seconds)} s ago`;
}

export const time = (text) => h("time", { title: text }, ago(text));
export const pill = (text, kind = "") => h("span", { class: `pill ${kind}` }, text);

/** A bar whose length is a share from 0 to 1. */
export function bar(share) {
  const inner = h("i");
  inner.style.width = `${Math.min(100, Math.max(0, share * 100))}%`;
  return h("span", { class: "bar", "aria-hidden": "true" }, inner);
}

/** A table.  columns: [title, value of a row, whether it is a number]; onchoose: makes rows links. */
export function table(found, columns, { empty = "There is nothing here.", onchoose } = {}) {
  if (!found.length) return h("div", { class: "empty" }, empty);
  const choice = (row) => onchoose && {
    class: "link", tabindex: 0, onclick: (event) => event.target.closest("button") || onchoose(row),
    onkeydown: (event) => event.key === "Enter" && event.target.tagName === "TR" && onchoose(row),
  };
  return h("div", { class: "scroll" }, h("table", { class: "stacked" },
    h("thead", {}, h("tr", {}, columns.map(([title, , isNumber]) => h("th", { class: isNumber && "number", scope: "col" }, title)))),
    h("tbody", {}, found.map((row) => h("tr", choice(row) || {}, columns.map(([title, value, isNumber]) =>
      h("td", { class: isNumber && "number", "data-title": title }, h("div", {}, value(row) ?? "–"))))))));
}

export const card = (title, note, ...body) => h("section", { class: "card" }, h("div", { class: "head" }, h("h2", {}, title), note && h("span", { class: "note" }, note)), body);

/** The notices of a query's rows, which name the nodes that are missing. */
export const noticeBoxes = (found) => found.notices.map((text) => h("div", { class: "notice", role: "status" }, text));

/** Describe an error as psql does: message, place, detail, hint. */
export function errorBox(error, sql = "") {
  const lines = [`${error.sqlstate ? `${error.sqlstate}: ` : ""}${error.message}`];
  if (error.detail) lines.push(`\n${error.detail}`);
  if (error.hint) lines.push(`\n${error.hint}`);
  let place = null;
  if (error.position && sql) {
    const before = [...sql].slice(0, error.position - 1).join("");
    const line = sql.split("\n")[before.split("\n").length - 1] ?? "";
    place = h("pre", {}, `${line}\n${" ".repeat([...before.split("\n").at(-1)].length)}^`);
  }
  return h("div", { class: "error", role: "alert" }, lines, place);
}

/** Return a refresh that runs less often the longer it takes: thousands of ranges cost the nodes some tenths of a second. */
export function seldom(refresh) {
  let nextAt = 0;
  return async () => {
    if (performance.now() < nextAt) return;
    const began = performance.now();
    await refresh();
    nextAt = performance.now() + 20 * (performance.now() - began);
  };
}

/** Run a loader into a place.  If it fails, the place says so and keeps nothing old that could be taken for the present. */
export async function fill(place, load) {
  if (place.tagName === "DIV" && !place.hasChildNodes()) place.append(h("div", { class: "empty" }, "loading…"));
  try {
    place.replaceChildren(...[await load()].flat());
  } catch (error) {
    if (error instanceof TypeError || error.name === "AbortError") throw error;
    place.replaceChildren(errorBox(error));
  }
}
