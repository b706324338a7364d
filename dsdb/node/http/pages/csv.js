// Writes a result as a csv file for spreadsheets.

// A spreadsheet computes a cell that begins like this, also behind a semicolon or tab at which it may split a line.
const FORMULA = /(^|[;\t\r\n])(?=[ "]*[=+\-@＝＋－＠])/g;

// An apostrophe keeps such a text from being computed.
function field(text, isNumber) {
  if (text == null) return "";
  const safe = isNumber ? text : text.replace(FORMULA, "$1'");
  return /[",;\t\r\n]/.test(safe) || safe === "" ? `"${safe.replaceAll('"', '""')}"` : safe;
}

export function csvText({ columns, rows }) {
  const header = columns.map((column) => field(column.name, false));
  const lines = [header, ...rows.map((row) => row.map((text, at) => field(text, columns[at].is_numeric)))];
  return lines.map((line) => `${line.join(",")}\r\n`).join("");
}
