// The difference between two texts, by their longest common subsequence of lines.

/** Beyond this product of the lengths, all lines between the common start and end count as changed. */
const CELLS_MAX = 4_000_000;

/**
 * @param {string} before
 * @param {string} after
 * @returns {[sign: " " | "+" | "-", line: string][]}
 */
export function diff(before, after) {
  const [a, b] = [before.split("\n"), after.split("\n")];
  let [head, tail] = [0, 0];
  while (head < Math.min(a.length, b.length) && a[head] === b[head]) head++;
  while (head + tail < Math.min(a.length, b.length) && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const same = (/** @type {string} */ line) => /** @type {[" ", string]} */ ([" ", line]);
  const middle = align(a.slice(head, a.length - tail), b.slice(head, b.length - tail));
  return [...a.slice(0, head).map(same), ...middle, ...a.slice(a.length - tail).map(same)];
}

/**
 * @param {string[]} a
 * @param {string[]} b
 */
function align(a, b) {
  const width = b.length + 1;
  const isSmall = a.length * b.length <= CELLS_MAX;
  const common = new Uint32Array(isSmall ? (a.length + 1) * width : 0);
  const length = (/** @type {number} */ i, /** @type {number} */ j) => common[i * width + j] ?? 0;
  for (let i = a.length - 1; isSmall && i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i * width + j] = a[i] === b[j] ? length(i + 1, j + 1) + 1 : Math.max(length(i + 1, j), length(i, j + 1));
    }
  }
  /** @type {[" " | "+" | "-", string][]} */
  const lines = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (a[i] === b[j]) lines.push([" ", (j++, a[i++])]);
    else if (j === b.length || (i < a.length && length(i + 1, j) >= length(i, j + 1))) lines.push(["-", a[i++]]);
    else lines.push(["+", b[j++]]);
  }
  return lines;
}
