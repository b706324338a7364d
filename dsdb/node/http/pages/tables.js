// Tables with their columns, indexes and sizes.

import { bytes, card, databaseChoice, fill, h, literal, number, pill, quoted, rows, seldom, table } from "./page.js";

const TABLES = `
SELECT t.table_schema, t.table_name, t.table_type, s.row_count, s.estimated_bytes
FROM information_schema.tables t
LEFT JOIN (SELECT table_name, max(row_count) AS row_count, max(row_count) * sum(average_bytes) AS estimated_bytes
           FROM system.table_statistics WHERE database_name = current_database() GROUP BY table_name) s
  ON s.table_name IN (t.table_name, t.table_schema || '.' || t.table_name)
WHERE t.table_schema NOT IN ('system', 'information_schema', 'pg_catalog') ORDER BY 1, 2`;
const RANGES = "SELECT * FROM system.table_ranges WHERE database_name = current_database()";

export function tablesPage(place, schema, name) {
  return name ? tablePage(place, schema, name) : listPage(place);
}

/** The size of a table's ranges if it shares none, else an estimate. */
function sizeText(row, found) {
  if (found && !found.shared_ranges) return bytes(found.bytes);
  const estimate = row.estimated_bytes ?? found?.bytes;
  return estimate == null ? "–" : `≈ ${bytes(Math.max(estimate, found?.bytes ?? 0))}`;
}

function listPage(place) {
  const list = h("div");
  const choice = h("span");
  let sizes = null;
  const sizeOf = (row) => sizes?.get(`${quoted(row.table_schema)}.${quoted(row.table_name)}`);
  const show = (found) => table(found, [
    ["Table", (row) => [row.table_schema === "public" ? "" : h("span", { class: "soft" }, `${row.table_schema}.`), h("b", {}, row.table_name), row.table_type === "VIEW" ? [" ", pill("view")] : ""]],
    ["Rows", (row) => row.row_count == null ? "–" : `≈ ${number(row.row_count)}`, true],
    ["Size", (row) => sizeText(row, sizeOf(row)), true],
    ["Ranges", (row) => !sizeOf(row) ? "–" : sizeOf(row).ranges === 1 && sizeOf(row).shared_ranges ? "shared" : number(sizeOf(row).ranges), true],
  ], {
    empty: "This database has no tables yet. Create one on the SQL page.",
    onchoose: (row) => { location.hash = `tables/${encodeURIComponent(row.table_schema)}/${encodeURIComponent(row.table_name)}`; },
  });
  const refresh = async () => {
    let found = [];
    await fill(list, async () => show(found = await rows(TABLES)));
    if (!found.length) return;
    await fill(list, async () => {
      // All nodes are asked for the sizes, so these come later.
      sizes = new Map((await rows(RANGES)).map((row) => [`${quoted(row.schema_name)}.${quoted(row.table_name)}`, row]));
      return show(found);
    });
  };
  place.append(h("h1", {}, "Tables"), h("section", { class: "card" }, h("div", { class: "head" }, h("h2", {}, "Database"), choice), list));
  fill(choice, () => databaseChoice(() => {
    sizes = null;
    return refresh();
  })).catch(() => {});
  return seldom(refresh);
}

function tablePage(place, schema, name) {
  const full = `${quoted(schema)}.${quoted(name)}`;
  const [columns, indexes, definition, statistics] = [h("div"), h("div"), h("div"), h("div")];
  place.append(
    h("h1", {}, h("a", { href: "#tables" }, "Tables"), ` / ${schema === "public" ? "" : `${schema}.`}${name}`),
    card("Columns", "", columns), card("Indexes", "", indexes), card("Statistics", "estimates", statistics), card("Definition", "", definition));
  const load = () => Promise.all([
    fill(columns, async () => table(await rows(`SHOW COLUMNS FROM ${full}`), [
      ["Column", (row) => [h("b", {}, row.column_name), row.is_primary_key === "t" && [" ", pill("key", "good")]]],
      ["Type", (row) => h("code", {}, row.data_type)],
      ["Default", (row) => row.column_default && h("code", {}, row.column_default)],
      ["NULL", (row) => row.is_nullable === "t" ? "allowed" : "–"],
    ])),
    fill(definition, async () => {
      const [found] = await rows(`SHOW CREATE TABLE ${full}`);
      return h("div", { class: "body scroll" }, h("pre", {}, found.create_statement));
    }),
    fill(indexes, async () => table(await rows(`SHOW INDEXES FROM ${full}`), [
      ["Index", (row) => h("b", {}, row.index_name)],
      ["Definition", (row) => h("code", {}, row.definition)],
      ["State", (row) => row.state === "public" ? pill("in use", "good") : pill(row.state, "warn")],
    ])),
    fill(statistics, async () => table(await rows(`
      SELECT * FROM system.table_statistics
      WHERE database_name = current_database() AND table_name IN (${literal(name)}, ${literal(`${schema}.${name}`)})`), [
      ["Column", (row) => row.column_name],
      ["Distinct", (row) => number(row.distinct_count), true],
      ["NULL", (row) => `${number(row.null_share * 100, 1)} %`, true],
      ["Width", (row) => bytes(row.average_bytes), true],
      ["Least", (row) => row.least],
      ["Greatest", (row) => row.greatest],
    ], { empty: "ANALYZE has not counted this table yet." })),
  ]);
  let isLoaded = false;
  return async () => {
    // A definition seldom changes, and its reader wants to select text.
    if (!isLoaded) await load();
    isLoaded = true;
  };
}
