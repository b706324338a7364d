// Chooses the page by the address, refreshes it, and says how the node is.

import { h, leavePage, logIn } from "./page.js";
import { jobsPage, nodesPage } from "./cluster.js";
import { graphsPage } from "./graphs.js";
import { rangesPage } from "./ranges.js";
import { regionsPage } from "./regions.js";
import { replicationPage } from "./replication.js";
import { sqlPage } from "./sql.js";
import { statementsPage } from "./statements.js";
import { tablesPage } from "./tables.js";

const REFRESH_MS = 5000;

// A page makes its elements once, and returns a function that refreshes them, or nothing.
const PAGES = {
  nodes: ["Nodes", nodesPage],
  graphs: ["Graphs", graphsPage],
  ranges: ["Ranges", rangesPage],
  statements: ["Statements", statementsPage],
  regions: ["Regions", regionsPage],
  jobs: ["Jobs & events", jobsPage],
  replication: ["Replication", replicationPage],
  tables: ["Tables", tablesPage],
  sql: ["SQL", sqlPage],
};

const [main, nav, banner, state] = ["main", "nav", "banner", "state"].map((id) => document.getElementById(id));
const leave = h("button", { class: "small", hidden: true, onclick: logOut });
let refresh = null;
let shown = 0;
let refreshing = 0;
let answeredAt = new Date();

function tell(kind, text, hint = "") {
  banner.hidden = !text;
  banner.className = kind;
  banner.replaceChildren(text, hint && h("small", {}, hint));
}

async function checkHealth() {
  try {
    const response = await fetch("/health", { signal: AbortSignal.timeout(4000) });
    const health = await response.json();
    answeredAt = new Date();
    main.classList.remove("stale");
    state.className = `pill ${response.ok ? "good" : "warn"}`;
    state.textContent = health.node ? `node ${health.node} · ${response.ok ? "serves" : "unavailable"}` : "starting";
    state.title = `dsdb ${health.version}, cluster ${health.cluster ?? "–"}`;
    if (response.ok) tell("", "");
    else tell("warn", `This node cannot serve statements: ${health.reason}.`, health.hint ?? "What is shown may be incomplete or as last known.");
    return true;
  } catch {
    main.classList.add("stale");
    state.className = "pill bad";
    state.textContent = "no answer";
    tell("bad", `The node at ${location.host} does not answer.`, `What you see is from ${answeredAt.toLocaleTimeString()}. Another node may serve the cluster: open its console.`);
    return false;
  }
}

async function refreshPage() {
  if (document.hidden || refreshing === shown) return;
  const page = refreshing = shown;
  try {
    await Promise.all([checkHealth(), refresh?.()]);
  } catch (error) {
    if (error instanceof TypeError) await checkHealth();
    else if (error.name !== "AbortError") throw error;
  } finally {
    if (refreshing === page) refreshing = 0;
  }
}

async function show() {
  const [name, ...rest] = location.hash.slice(1).split("/").map((part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  });
  const key = name in PAGES ? name : "nodes";
  const page = (shown += 1);
  leavePage();
  for (const link of nav.children) {
    link.toggleAttribute("aria-current", link.hash === `#${key}`);
    if (link.hash === `#${key}`) nav.scrollTo({ left: link.offsetLeft - nav.offsetLeft - 60 });
  }
  leave.hidden = !localStorage.getItem("user");
  leave.textContent = `Log out ${localStorage.getItem("user")}`;
  document.title = `${PAGES[key][0]} · dsdb`;
  const place = h("div");
  main.replaceChildren(place);
  refresh = null;
  const found = PAGES[key][1](place, ...rest);
  if (page === shown) refresh = found;
  await refreshPage();
}

// The node asks for a log-in: show the form instead of the page.
function askToLogIn() {
  if (document.getElementById("log-in")) return;
  leavePage();
  refresh = null;
  const [user, password] = [["text", "username"], ["password", "current-password"]].map(([type, autocomplete]) =>
    h("input", { type, autocomplete, required: true }));
  const problem = h("p", { class: "error", role: "alert", hidden: true });
  const send = async (event) => {
    event.preventDefault();
    try {
      await logIn(user.value, password.value);
      await show();
    } catch (error) {
      problem.hidden = false;
      problem.textContent = error.message;
    }
  };
  main.replaceChildren(h("form", { id: "log-in", onsubmit: send },
    h("h1", {}, "Log in"), h("label", {}, "User", user), h("label", {}, "Password", password), problem, h("button", { class: "main" }, "Log in")));
  user.focus();
}

async function logOut() {
  await logIn("", "");
  await show();
}

nav.append(...Object.entries(PAGES).map(([key, [title]]) => h("a", { href: `#${key}` }, title)));
state.before(leave);
addEventListener("hashchange", show);
addEventListener("log-in", askToLogIn);
document.addEventListener("visibilitychange", refreshPage);
show();
(async () => {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    await refreshPage().catch(console.error);
  }
})();
