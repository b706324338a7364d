// Draws a result as bars or lines: the first column is the x axis, the numeric ones after it are the values.

import { h, number, parsedTime } from "./page.js";

export const COLORS = ["#4f7cec", "#e08a2e", "#2fa37c", "#c2549d", "#8a6be0", "#c9a227"];
const [HEIGHT, LEFT, BOTTOM, TOP] = [360, 56, 40, 12];
const POINTS_MAX = 2000;
const BARS_MAX = 60;
const TIME = /^(date|timestamp)/;

export function svg(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

/** Choose round steps for an axis. */
export function steps(least, most, count) {
  const raw = (most - least) / count || 1;
  const power = 10 ** Math.floor(Math.log10(raw));
  const step = [1, 2, 5, 10].find((factor) => factor * power >= raw) * power;
  const found = [];
  for (let value = Math.ceil(least / step) * step; value <= most + step / 1e6; value += step) found.push(Number(value.toPrecision(12)));
  return found;
}

/** Return the chart of a result, or a sentence why it has none. */
export function chart({ columns, rows }) {
  const isX = (column) => !column.is_numeric;
  const xAt = columns.findIndex(isX) >= 0 ? columns.findIndex(isX) : columns.length > 1 ? 0 : -1;
  const series = columns.map((column, at) => ({ ...column, at })).filter((column) => column.is_numeric && column.at !== xAt).slice(0, COLORS.length);
  if (!series.length || !rows.length) return h("div", { class: "empty" }, "A chart needs rows and a numeric column, best after a column of names, numbers or times.");
  // One unit is about one pixel, so that texts are readable on every screen.
  const width = Math.max(300, Math.min(1340, document.documentElement.clientWidth - 80));
  const shown = rows.slice(0, POINTS_MAX);
  const isScale = xAt >= 0 && (columns[xAt].is_numeric || TIME.test(columns[xAt].type));
  const place = (row, at) => !isScale ? at : columns[xAt].is_numeric ? Number(row[xAt]) : parsedTime(row[xAt]).getTime();
  const isLine = isScale || shown.length > BARS_MAX;
  const points = shown.map((row, at) => ({ row, x: xAt >= 0 && row[xAt] == null ? NaN : place(row, at) })).filter(({ x }) => Number.isFinite(x));
  if (isLine) points.sort((a, b) => a.x - b.x);
  const values = points.flatMap(({ row }) => series.map(({ at }) => row[at] == null ? NaN : Number(row[at]))).filter(Number.isFinite);
  if (!values.length) return h("div", { class: "empty" }, "There is no number to draw.");
  const bounds = values.reduce(([least, most], value) => [Math.min(least, value), Math.max(most, value)], [isLine ? Infinity : 0, isLine ? -Infinity : 0]);
  const [low, high] = bounds[0] === bounds[1] ? [bounds[0] - 1, bounds[1] + 1] : bounds;
  const [first, last] = [points[0].x, points.at(-1).x];
  const y = (value) => TOP + (HEIGHT - TOP - BOTTOM) * (1 - (value - low) / (high - low));
  const slot = (width - LEFT) / (isLine ? 1 : points.length);
  const x = (value) => isLine ? LEFT + 4 + (width - LEFT - 14) * (last === first ? 0.5 : (value - first) / (last - first)) : LEFT + slot * (value + 0.5);
  const image = svg("svg", { class: "chart", viewBox: `0 0 ${width} ${HEIGHT}`, role: "img", "aria-label": `Chart of ${series.map(({ name }) => name).join(", ")}` });
  for (const value of steps(low, high, 6)) {
    image.append(svg("line", { class: "grid", x1: LEFT, x2: width, y1: y(value), y2: y(value) }),
      svg("text", { x: LEFT - 8, y: y(value) + 4, "text-anchor": "end" }, value.toLocaleString("en", { notation: Math.abs(value) >= 1e5 ? "compact" : "standard" })));
  }
  const every = Math.ceil(points.length / Math.max(3, Math.floor(width / 110)));
  points.forEach((point, at) => {
    if (at % every) return;
    const text = xAt < 0 ? String(at + 1) : point.row[xAt] ?? "NULL";
    image.append(svg("text", { x: x(isLine ? point.x : at), y: HEIGHT - BOTTOM + 20, "text-anchor": "middle" }, text.length > 16 ? `${text.slice(0, 15)}…` : text));
  });
  series.forEach(({ at, name }, number_) => {
    const color = COLORS[number_];
    const title = (row) => svg("title", {}, `${xAt >= 0 ? `${row[xAt]}: ` : ""}${name} ${number(Number(row[at]), 6)}`);
    const drawn = points.map((point, position) => ({ ...point, position })).filter(({ row }) => row[at] != null && Number.isFinite(Number(row[at])));
    if (isLine) {
      image.append(svg("polyline", { fill: "none", stroke: color, "stroke-width": 2, "stroke-linejoin": "round", points: drawn.map(({ row, x: value }) => `${x(value)},${y(Number(row[at]))}`).join(" ") }));
      if (drawn.length <= 200) for (const { row, x: value } of drawn) image.append(svg("circle", { cx: x(value), cy: y(Number(row[at])), r: 3.5, fill: color }, title(row)));
      return;
    }
    const thick = Math.min(64, slot * 0.76 / series.length);
    for (const { row, position } of drawn) {
      const [top, zero] = [y(Number(row[at])), y(0)];
      image.append(svg("rect", { x: x(position) + (number_ - series.length / 2) * thick, y: Math.min(top, zero), width: thick - 1, height: Math.max(1, Math.abs(zero - top)), rx: 2, fill: color }, title(row)));
    }
  });
  const legend = h("div", { class: "legend" }, series.map(({ name }, at) => {
    const dot = h("i");
    dot.style.background = COLORS[at];
    return h("span", {}, dot, name);
  }));
  return h("div", { class: "body" }, legend, h("div", { class: "scroll" }, image), rows.length > POINTS_MAX && h("div", { class: "soft" }, `The first ${POINTS_MAX} rows.`));
}
