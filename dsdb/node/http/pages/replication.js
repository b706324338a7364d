// Logical replication: databases that move, subscriptions to PostgreSQL, and the slots that others read.

import { bar, bytes, card, fill, h, many, milliseconds, noticeBoxes, number, pill, rows, table, time } from "./page.js";

const KINDS = { following: "good", copying: "", incomplete: "bad", retrying: "warn", disabled: "warn", failed: "bad" };
const VERDICTS = { no: "bad", unknown: "warn", yes: "good" };
const YES_SHOWN_MS = 8000;
const SLOTS = `SELECT s.slot_name, s.database, s.active, s.wal_status, s.confirmed_flush_lsn::text AS confirmed, pg_current_wal_lsn()::text AS present,
  r.application_name, r.client_addr FROM pg_replication_slots s LEFT JOIN pg_stat_replication r ON r.pid = s.active_pid ORDER BY s.slot_name`;
const COUNTER_BITS = 18n;

/** The time of one of dsdb's positions, which are timestamps. */
function millisecondsOf(position) {
  const [high, low] = position.split("/").map((part) => BigInt(`0x${part}`));
  return Number((high << 32n | low) >> COUNTER_BITS);
}

const named = (name, database) => [h("b", {}, name), h("div", { class: "soft" }, database)];

/** One database's answer to "may I switch now?".  Its worst topic decides. */
function answer(points) {
  const verdict = Object.keys(VERDICTS).find((one) => points.some((point) => point.may_switch === one));
  const [{ database, leader }] = points;
  const question = [`May ${database} switch ${leader === "dsdb" ? "back to PostgreSQL" : "to dsdb"} now? `, pill(verdict, VERDICTS[verdict])];
  return card(question, `${leader} takes the writes`, table(points, [
    ["Topic", (row) => h("b", {}, row.topic)],
    ["Answer", (row) => pill(row.may_switch, VERDICTS[row.may_switch])],
    ["Finding", (row) => row.finding],
    ["Next step", (row) => row.next_step],
    ["Checked", (row) => row.checked_at && time(row.checked_at), true],
  ]));
}

async function migrations() {
  const found = await rows("SELECT * FROM system.migrations");
  const cards = [...new Set(found.map((row) => row.database))].sort().map((name) => answer(found.filter((row) => row.database === name)));
  // The page stops refreshing while it is hidden, or while the node does not answer.
  setTimeout(() => {
    for (const yes of cards.flatMap((one) => [...one.querySelectorAll(".pill.good")])) yes.replaceWith(pill("unknown", VERDICTS.unknown));
  }, YES_SHOWN_MS);
  return [...noticeBoxes(found), ...cards];
}

async function subscriptions() {
  const found = await rows("SELECT * FROM system.subscriptions ORDER BY database, name");
  return [...noticeBoxes(found), table(found, [
    ["Subscription", (row) => named(row.name, row.database)],
    ["State", (row) => [pill(row.state, KINDS[row.state] ?? ""), row.error && h("div", { class: "soft" }, row.error)]],
    ["First copy", (row) => [`${number(row.copied_tables)} of ${many(row.tables, "table")}`, bar(row.tables ? row.copied_tables / row.tables : 1),
      h("div", { class: "soft" }, many(row.copied_rows, "row"))], true],
    ["Lag", (row) => [milliseconds(row.lag_seconds == null ? null : 1000 * row.lag_seconds), h("div", { class: "soft" }, bytes(row.lag_bytes))], true],
    ["Applied", (row) => row.applied_lsn],
  ], { empty: "There is no subscription." })];
}

async function slots() {
  const found = await rows(SLOTS);
  const state = (row) => row.wal_status === "lost" ? pill("lost", "bad") : row.active === "t" ? pill("streaming", "good") : pill("no reader", "warn");
  return [...noticeBoxes(found), table(found, [
    ["Slot", (row) => named(row.slot_name, row.database)],
    ["State", state],
    ["Reader", (row) => row.application_name && [row.application_name, h("div", { class: "soft" }, row.client_addr)]],
    ["Lag", (row) => row.confirmed && milliseconds(Math.max(millisecondsOf(row.present) - millisecondsOf(row.confirmed), 0)), true],
    ["Confirmed", (row) => row.confirmed],
  ], { empty: "There is no slot." })];
}

export function replicationPage(place) {
  const [moving, inward, outward] = [h("section", { id: "migrations" }), h("div"), h("div")];
  place.append(h("h1", {}, "Replication"), moving, card("Subscriptions", "changes that come from PostgreSQL", inward),
    card("Slots", "changes that others read; old versions stay until the reader confirms them", outward));
  return () => Promise.all([fill(moving, migrations), fill(inward, subscriptions), fill(outward, slots)]);
}
