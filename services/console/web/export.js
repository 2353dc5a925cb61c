// Saves tables as files.

import { h } from "./dom.js";

/**
 * A cell that a spreadsheet would take for a formula gets an apostrophe before it, unless it is a number.
 * @param {string} name
 * @param {(string | number | null)[][]} rows
 */
export function saveCsv(name, rows) {
  const cell = (/** @type {string | number | null} */ value) => {
    const text = String(value ?? "");
    const isFormula = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/.test(text) && !/^-\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text);
    return value === null ? "" : `"${isFormula ? "'" : ""}${text.replaceAll('"', '""')}"`;
  };
  // Excel reads UTF-8 only after a byte order mark.
  save(`${name}.csv`, `\ufeff${rows.map((row) => `${row.map(cell).join(",")}\r\n`).join("")}`);
}

/**
 * @param {string} name
 * @param {string[]} lines
 */
export function saveJsonLines(name, lines) {
  save(`${name}.jsonl`, lines.map((line) => `${line}\n`).join(""));
}

/**
 * @param {string} name
 * @param {string} text
 */
function save(name, text) {
  const url = URL.createObjectURL(new Blob([text], { type: "text/plain" }));
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
