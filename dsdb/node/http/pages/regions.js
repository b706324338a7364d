// Whether each database would outlive the loss of each region; the rules of placement.

import { card, fill, h, many, pill, rows, table } from "./page.js";

function verdict(row) {
  if (row.survives === "t") return pill("survives", "good");
  return [pill("stops", "bad"), h("div", { class: "soft" }, row.why_not, row.ranges_lost > 1 && `; ${many(row.ranges_lost, "range")} in all`)];
}

function survivalTable(found) {
  const distinct = (name) => [...new Set(found.map((row) => row[name]))];
  const databases = distinct("database_name").map((name) => found.filter((row) => row.database_name === name));
  return table(databases, [
    ["Database", (own) => h("b", {}, own[0].database_name)],
    ...distinct("region").map((region) => [`Without ${region}`, (own) => verdict(own.find((row) => row.region === region))]),
  ], { empty: "No node has a region. Start nodes with --locality region=NAME." });
}

export function regionsPage(place) {
  const [survival, rules] = [h("div"), h("div")];
  place.append(h("h1", {}, "Regions"), card("Loss of a region", "with the replicas that serve now", survival), card("Placements", "– is inherited", rules));
  return () => Promise.all([
    fill(survival, async () => survivalTable(await rows("SELECT * FROM system.region_survival WHERE region IS NOT NULL ORDER BY database_name, region"))),
    fill(rules, async () => table(await rows("SELECT * FROM system.placements"), [
      ["Object", (row) => [h("span", { class: "soft" }, row.kind), " ", h("b", {}, row.name ?? "")]],
      ["Database", (row) => row.database_name ?? "all"],
      ["Replicas", (row) => row.replicas ?? "–", true],
      ["Constraints", (row) => (row.constraints ?? "–") || "none"],
      ["Lease preference", (row) => (row.lease_preference ?? "–") || "none"],
    ], { empty: "No rules: each range has three replicas, as far apart as possible." })),
  ]);
}
