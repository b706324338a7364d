// All ranges as a map in the order of their keys, the hottest ones, and the groups.

import { bar, bytes, card, fill, h, many, number, rows, seldom, table } from "./page.js";

const NODE_COLORS = ["#4f7cec", "#e08a2e", "#2fa37c", "#c2549d", "#8a6be0", "#c9a227", "#3aa5c9", "#d65a4a", "#7a9a3a", "#8d7b6c"];
const NOBODY = "#c4342b";
const RANGES = `
SELECT range_id, database_name, table_name, start_key, leaseholder, replicas, quarantined, bytes, requests_per_s,
  group_id, cpu_percent, why_not_split FROM system.ranges`;
const BANDS_MAX = 40;
const HOT_MAX = 15;
const GROUPS_MAX = 50;
const MAP_HEIGHT_MIN = 300;
const OTHER_HEIGHT = 320; // of the heads and what is chosen
const dark = matchMedia("(prefers-color-scheme: dark)");

const nodeColor = (node) => node == null ? NOBODY : NODE_COLORS[(node - 1) % NODE_COLORS.length];

// What the colour of a range shows.
const SHADES = {
  leaseholder: ["Leaseholder", (row) => nodeColor(row.leaseholder)],
  bytes: ["Size", (row, most) => shade(Math.sqrt((row.bytes ?? 0) / (most.bytes || 1)))],
  requests_per_s: ["Load", (row, most) => shade(Math.sqrt((row.requests_per_s ?? 0) / (most.requests_per_s || 1)))],
};

const shade = (share) => `hsl(${250 + share * 130} ${25 + share * 65}% ${dark.matches ? 28 + share * 32 : 90 - share * 42}%)`;

/** Cut the ranges into bands of one table each.  Neighbouring small tables share a band if there are many. */
function bandsOf(found) {
  const bands = [];
  for (const row of found) {
    const name = row.table_name ? `${row.database_name}.${row.table_name}` : row.range_id === 1 ? "system" : "shared by several tables";
    if (bands.at(-1)?.name !== name) bands.push({ name, ranges: [] });
    bands.at(-1).ranges.push(row);
  }
  if (bands.length <= BANDS_MAX) return bands;
  const merged = [];
  for (const band of bands) {
    const last = merged.at(-1);
    if (last?.tables && band.ranges.length < 8) {
      last.ranges.push(...band.ranges);
      last.tables += 1;
      last.name = `${last.tables} small tables, ${last.first} to ${band.name}`;
    } else {
      merged.push({ ...band, first: band.name, tables: band.ranges.length < 8 ? 1 : 0 });
    }
  }
  return merged;
}

/** Sum up the ranges of each group, the busiest group first. */
function groupsOf(found) {
  const groups = new Map();
  for (const row of found.filter((row) => row.group_id != null)) {
    if (!groups.has(row.group_id)) groups.set(row.group_id, { first: row, ranges: 0, bytes: 0, cpu_percent: 0, leaders: new Set() });
    const group = groups.get(row.group_id);
    group.ranges += 1;
    group.bytes += row.bytes ?? 0;
    group.cpu_percent += row.cpu_percent ?? 0;
    group.leaders.add(row.leaseholder == null ? "nobody" : `node ${row.leaseholder}`);
  }
  return [...groups.values()].sort((a, b) => b.cpu_percent - a.cpu_percent).slice(0, GROUPS_MAX);
}

function draw(canvas, ranges, size, color, chosen) {
  const width = canvas.clientWidth || canvas.parentElement.clientWidth;
  const perLine = Math.max(1, Math.floor(width / size));
  const height = Math.ceil(ranges.length / perLine) * size;
  const scale = devicePixelRatio || 1;
  canvas.width = width * scale;
  canvas.height = height * scale;
  canvas.style.height = `${height}px`;
  const context = canvas.getContext("2d");
  context.scale(scale, scale);
  const gap = size > 12 ? 2 : size > 6 ? 1 : 0.5;
  ranges.forEach((row, at) => {
    const [x, y] = [(at % perLine) * size, Math.floor(at / perLine) * size];
    context.fillStyle = color(row);
    context.fillRect(x, y, size - gap, size - gap);
    if (row.range_id === chosen) {
      context.lineWidth = 2;
      context.strokeStyle = dark.matches ? "#fff" : "#000";
      context.strokeRect(x + 1, y + 1, size - gap - 2, size - gap - 2);
    }
  });
  return perLine;
}

export function rangesPage(place) {
  const [map, hot, legend, summary] = [h("div"), h("div"), h("div", { class: "legend" }), h("span", { class: "note" })];
  const chosen = h("div", { class: "chosen soft" }, "Point at a range to see its keys.");
  const groups = h("div");
  let by = "leaseholder";
  let chosenId = null;
  let found = [];
  const switches = h("span", { class: "switch", role: "group", "aria-label": "Colour" }, Object.entries(SHADES).map(([key, [title]]) =>
    h("button", { "aria-pressed": String(key === by), onclick: (event) => {
      by = key;
      for (const button of switches.children) button.setAttribute("aria-pressed", String(button === event.target));
      paint();
    } }, title)));
  place.append(h("h1", {}, "Ranges"),
    h("section", { class: "card" }, h("div", { class: "head" }, h("h2", {}, "Map of keys"), switches, legend, summary), map, chosen),
    card("Hot ranges", "requests per second, over 20 seconds", hot),
    card("Groups", "ranges of the same tenants, which stay on the same nodes", groups));

  function tell(row) {
    chosenId = row.range_id;
    chosen.classList.remove("soft");
    chosen.replaceChildren(h("b", {}, `Range ${row.range_id}`), ` ${row.start_key} … ${row.end_key}`, h("div", { class: "soft" },
      [`${row.leaseholder == null ? "led by nobody" : `led by node ${row.leaseholder}`}`, `replicas on ${row.replicas.slice(1, -1)}`,
        row.bytes == null ? "size unknown" : bytes(row.bytes), row.requests_per_s == null ? "load unknown" : `${number(row.requests_per_s, 1)} requests/s`,
        row.group_id != null && `group ${row.group_id}`, row.why_not_split && `not split: ${row.why_not_split}`,
        row.quarantined !== "{}" && `quarantined on ${row.quarantined.slice(1, -1)}`].filter(Boolean).join(" · ")));
  }

  function paint() {
    const most = { bytes: 0, requests_per_s: 0 };
    for (const row of found) for (const key in most) most[key] = Math.max(most[key], row[key] ?? 0);
    const color = (row) => SHADES[by][1](row, most);
    // The whole map should fit into the window.
    const height = Math.max(MAP_HEIGHT_MIN, innerHeight - OTHER_HEIGHT);
    const size = Math.max(3, Math.min(24, Math.floor(Math.sqrt(place.clientWidth * height / found.length))));
    const leaders = [...new Set(found.map((row) => row.leaseholder))].sort((a, b) => (a ?? 1e9) - (b ?? 1e9));
    legend.replaceChildren(...(by === "leaseholder" ? leaders.map((node) => [nodeColor(node), node == null ? "nobody leads" : `node ${node}`])
      : [[shade(0), "0"], [shade(1), by === "bytes" ? bytes(most.bytes) : `${number(most.requests_per_s, 1)}/s`]]).map(([fill_, text]) => {
      const dot = h("i");
      dot.style.background = fill_;
      return h("span", {}, dot, text);
    }));
    const bands = bandsOf(found).map(({ name, ranges }) => {
      const canvas = h("canvas", { role: "img", "aria-label": `${many(ranges.length, "range")} of ${name}` });
      const point = (event) => {
        const row = ranges[Math.floor(event.offsetY / size) * canvas.perLine + Math.floor(event.offsetX / size)];
        if (row && event.offsetX < canvas.perLine * size && row.range_id !== chosenId) {
          tell(row);
          canvas.perLine = draw(canvas, ranges, size, color, chosenId);
        }
      };
      canvas.addEventListener("pointermove", point);
      canvas.addEventListener("pointerdown", point);
      canvas.paint = () => { canvas.perLine = draw(canvas, ranges, size, color, chosenId); };
      const total = ranges.reduce((sum, row) => sum + (row.bytes ?? 0), 0);
      return h("div", { class: "band" }, h("div", {}, h("span", { class: "name" }, name), h("span", { class: "soft" }, `${many(ranges.length, "range")}, ${bytes(total)}`)), canvas);
    });
    map.replaceChildren(...bands);
    for (const canvas of map.querySelectorAll("canvas")) canvas.paint();
  }

  new ResizeObserver(() => { for (const canvas of map.querySelectorAll("canvas")) canvas.paint(); }).observe(place);

  return seldom(() => fill(hot, async () => {
    found = await rows(RANGES, { timeout_ms: 60000 });
    found.forEach((row, at) => { row.end_key = found[at + 1]?.start_key ?? "/max"; });
    paint();
    const lost = found.filter((row) => row.leaseholder == null).length;
    summary.textContent = `${many(found.length, "range")}${lost ? `, ${number(lost)} without a leader` : ""}`;
    groups.replaceChildren(table(groupsOf(found), [
      ["Group", (group) => h("b", {}, String(group.first.group_id))],
      ["Ranges", (group) => number(group.ranges), true],
      ["CPU", (group) => `${number(group.cpu_percent, 1)} %`, true],
      ["Size", (group) => bytes(group.bytes), true],
      ["Leads", (group) => [...group.leaders].join(", ")],
      ["From", (group) => h("code", {}, group.first.start_key)],
    ], { empty: "No tables are split at the same tenants.", onchoose: (group) => { tell(group.first); paint(); } }));
    const hottest = found.filter((row) => row.requests_per_s > 0).sort((a, b) => b.requests_per_s - a.requests_per_s).slice(0, HOT_MAX);
    return table(hottest, [
      ["Range", (row) => h("b", {}, String(row.range_id))],
      ["Table", (row) => row.table_name ? `${row.database_name}.${row.table_name}` : "–"],
      ["Requests/s", (row) => [number(row.requests_per_s, 1), bar(row.requests_per_s / hottest[0].requests_per_s)], true],
      ["CPU", (row) => row.cpu_percent == null ? "–" : `${number(row.cpu_percent, 1)} %`, true],
      ["Group", (row) => String(row.group_id ?? "–")],
      ["Size", (row) => bytes(row.bytes), true],
      ["Leads", (row) => row.leaseholder == null ? "nobody" : `node ${row.leaseholder}`],
      ["From", (row) => h("code", {}, row.start_key)],
      ["Not split because", (row) => row.why_not_split ?? "–"],
    ], { empty: "No range had requests in the last 20 seconds.", onchoose: (row) => { tell(row); paint(); } });
  }));
}
