// Graphs of the last hours, for the cluster and its nodes.

import { COLORS, steps, svg } from "./chart.js";
import { bytes, card, fill, h, noticeBoxes, number, parsedTime, rows, seldom } from "./page.js";
import { pointsOf, quantile, remember, timeAxis, together } from "./series.js";

const [HEIGHT, LEFT, RIGHT, BOTTOM, TOP] = [190, 66, 8, 24, 10];
/** By the name in the address: title, seconds, and seconds between labels. */
const SPANS = { "10m": ["10 min", 600, 120], "1h": ["1 h", 3600, 600], "6h": ["6 h", 21600, 3600], "12h": ["12 h", 43200, 7200] };

const rounded = (value) => value.toLocaleString("en", { maximumSignificantDigits: value < 1000 ? 3 : 6, notation: value >= 1e5 ? "compact" : "standard" });
const duration = (ms) => ms >= 1000 ? `${rounded(ms / 1000)} s` : `${rounded(ms)} ms`;
const rate = (value) => number(value, value < 10 ? 2 : 0);

// lines: values of a point by name, of which the first is drawn when nodes are compared; least: the lowest top of the axis.
const GRAPHS = [
  { title: "Statements", note: "per second", text: rate, least: 1, lines: { statements: (point) => point.statements } },
  { title: "Latency", note: "of statements", text: duration, isLogarithmic: true, least: 1, none: "No statement ran in this time.",
    lines: { "99th percentile": (point) => quantile(point.latencies, 0.99), median: (point) => quantile(point.latencies, 0.5) } },
  { title: "Conflicts", note: "per second", text: rate, least: 1,
    lines: { "errors for clients": (point) => point.conflicts, "failed commits": (point) => point.restarts } },
  { title: "Processor", note: "100% is one core", text: (value) => `${number(value, value < 10 ? 1 : 0)}%`, least: 10, lines: { used: (point) => 100 * point.processor } },
  { title: "Memory", note: "resident", text: bytes, isBytes: true, least: 1024, lines: { used: (point) => point.memory } },
  { title: "Disk", note: "files of the stores", text: bytes, isBytes: true, least: 1024, none: "A store in memory has no files.", lines: { used: (point) => point.disk } },
];

/** Samples by node.  They outlast the page, so that a node that dies stays in the graphs. */
const known = new Map();

const clock = (seconds, options = {}) => new Date(seconds * 1000).toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit", ...options });
const colorOf = (at) => COLORS[at] ?? `hsl(${at * 137 % 360} 45% 55%)`;

/** Return round values for an axis that has room for all values. */
function ticksOf(values, { least, isBytes, isLogarithmic }) {
  const most = Math.max(least, ...values);
  if (isLogarithmic) {
    const top = Math.ceil(Math.log10(most));
    const bottom = Math.min(top - 1, Math.floor(Math.log10(Math.min(...values))));
    return Array.from({ length: top - bottom + 1 }, (_, at) => 10 ** (bottom + at));
  }
  const unit = isBytes ? 1024 ** Math.floor(Math.log2(most) / 10) : 1;
  const found = steps(0, most / unit, 5).map((value) => value * unit);
  return found.at(-1) < most ? [...found, found.at(-1) + found[1]] : found;
}

/** Draw lines of {name, color, values} into a place.  Return a function that marks a step, or with null shows the latest values. */
function draw(place, graph, lines, axis, [, span, labelEvery], onpoint) {
  const all = lines.flatMap(({ values }) => values).filter((value) => value != null);
  if (!all.length) {
    place.replaceChildren(h("div", { class: "empty" }, graph.none ?? "There are no samples of this time."));
    return () => {};
  }
  const width = Math.max(240, place.clientWidth - 32);
  const ticks = ticksOf(all, graph);
  const x = (time) => LEFT + (width - LEFT - RIGHT) * Math.min(1, Math.max(0, 1 - (axis.now - time) / span));
  const scale = graph.isLogarithmic ? (value) => Math.log(value / ticks[0]) : (value) => value;
  const y = (value) => TOP + (HEIGHT - TOP - BOTTOM) * (1 - scale(value) / scale(ticks.at(-1)));
  const timeOf = (at) => Math.min(axis.now, axis.first + (at + 0.5) * axis.step);
  const image = svg("svg", { class: "chart", viewBox: `0 0 ${width} ${HEIGHT}`, role: "img", "aria-label": `${graph.title} over time` });
  for (const value of ticks) {
    image.append(svg("line", { class: "grid", x1: LEFT, x2: width - RIGHT, y1: y(value), y2: y(value) }),
      svg("text", { x: LEFT - 8, y: y(value) + 4, "text-anchor": "end" }, graph.text(value)));
  }
  const every = labelEvery * (width < 400 ? 2 : 1);
  for (let time = Math.ceil((axis.now - span) / every) * every; x(time) < width - 18; time += every) {
    image.append(svg("text", { x: x(time), y: HEIGHT - 6, "text-anchor": "middle" }, clock(time)));
  }
  for (const { color, values } of lines) {
    // A gap ends the line, and "h0" makes a lone point visible.
    const path = values.map((value, at) => value == null ? "" : values[at - 1] == null ? `M${x(timeOf(at))},${y(value)}h0` : `L${x(timeOf(at))},${y(value)}`);
    image.append(svg("path", { class: "series", stroke: color, d: path.join("") }));
  }
  const marker = svg("line", { class: "marker", y1: TOP, y2: HEIGHT - BOTTOM });
  const legend = h("div", { class: lines.length > 2 ? "legend columns" : "legend" });
  image.append(marker);
  image.addEventListener("pointerleave", () => onpoint(null));
  image.addEventListener("pointermove", (event) => {
    const box = image.getBoundingClientRect();
    const time = axis.now - span * (1 - ((event.clientX - box.left) * width / box.width - LEFT) / (width - LEFT - RIGHT));
    onpoint(Math.min(axis.now, Math.max(axis.now - span, time)));
  });
  place.replaceChildren(image, legend);
  return (time) => {
    const at = time == null ? null : Math.max(0, Math.min(axis.count - 1, Math.floor((time - axis.first) / axis.step)));
    marker.setAttribute("visibility", at == null ? "hidden" : "visible");
    for (const end of ["x1", "x2"]) marker.setAttribute(end, x(timeOf(at ?? 0)));
    legend.replaceChildren(...lines.map(({ name, color, values }) => {
      const [dot, value] = [h("i"), values.at(at ?? -1)];
      dot.style.background = color;
      return h("span", {}, dot, `${name} `, h("b", {}, value == null ? "–" : graph.text(value)));
    }), h("span", { class: "when" }, at == null ? "latest" : clock(axis.first + at * axis.step, { second: "2-digit" })));
  };
}

/** Return the lines of a graph.  who: cluster, nodes, or a node's id; points: by node. */
function linesOf(graph, who, points, axis) {
  const line = (name, at, own, value) => ({ name, color: colorOf(at), values: own.map((point) => point && value(point)) });
  if (who === "nodes") return [...points].map(([node, own], at) => line(`node ${node}`, at, own, Object.values(graph.lines)[0]));
  const own = who === "cluster" ? together([...points.values()], axis) : points.get(Number(who)) ?? [];
  return Object.entries(graph.lines).map(([name, value], at) => line(name, at, own, value));
}

/** Return the note of a graph.  latest: the last samples of the nodes that are shown. */
function noteOf(graph, who, latest) {
  const [first, second] = Object.keys(graph.lines);
  if (second && who === "nodes") return `${first} ${graph.note}`;
  const free = latest.map((sample) => sample.free_bytes).filter((count) => count != null);
  if (graph.title === "Disk" && free.length) return `${graph.note}; ${bytes(Math.min(...free))} free${free.length > 1 ? " on the fullest disk" : ""}`;
  return graph.note;
}

export function graphsPage(place, who = "cluster", span = "1h") {
  if (!Object.hasOwn(SPANS, span)) span = "1h";
  if (who !== "nodes" && !/^\d+$/.test(who)) who = "cluster";
  const [problems, choice] = [h("div"), h("select", { "aria-label": "Nodes", onchange: () => { location.hash = `graphs/${choice.value}/${span}`; } })];
  const spans = h("span", { class: "switch", role: "group", "aria-label": "Time" }, Object.entries(SPANS).map(([name, [title]]) =>
    h("button", { "aria-pressed": String(name === span), onclick: () => { location.hash = `graphs/${who}/${name}`; } }, title)));
  const [bodies, notes] = [GRAPHS.map(() => h("div", { class: "body graph" })), GRAPHS.map(({ note }) => h("span", {}, note))];
  const grid = h("div", { class: "halves", hidden: true }, GRAPHS.map(({ title }, at) => card(title, notes[at], bodies[at])));
  place.append(h("div", { class: "title" }, h("h1", {}, "Graphs"), choice, spans), problems, grid);

  let [marks, pointed] = [[], null];
  const point = (time) => {
    pointed = time;
    for (const mark of marks) mark(time);
  };
  const offer = (nodes) => {
    const titles = new Map([["cluster", "Whole cluster"], ["nodes", "Compare nodes"], ...nodes.map((node) => [String(node), `Node ${node}`])]);
    if (!titles.has(who)) titles.set(who, `Node ${who}`);
    if (choice.length !== titles.size) choice.replaceChildren(...[...titles].map(([value, title]) => h("option", { value, selected: value === who }, title)));
  };
  offer([]);
  return seldom(() => fill(problems, async () => {
    const found = await rows("SELECT * FROM system.node_history").catch((error) => {
      if (!(error instanceof TypeError)) grid.hidden = true;
      throw error;
    });
    const now = Date.now() / 1000;
    remember(known, found.map((row) => ({ ...row, ended: parsedTime(row.ended_at) / 1000, latencies: JSON.parse(row.latencies) })), now);
    const [axis, nodes] = [timeAxis(now, SPANS[span][1]), [...known.keys()].sort((a, b) => a - b)];
    const points = new Map(nodes.map((node) => [node, pointsOf(known.get(node), axis)]));
    const latest = nodes.filter((node) => !/^\d/.test(who) || node === Number(who)).map((node) => known.get(node).at(-1));
    offer(nodes);
    grid.hidden = false;
    marks = GRAPHS.map((graph, at) => {
      notes[at].textContent = noteOf(graph, who, latest);
      return draw(bodies[at], graph, linesOf(graph, who, points, axis), axis, SPANS[span], point);
    });
    point(pointed);
    return [...noticeBoxes(found), h("span")];
  }));
}
