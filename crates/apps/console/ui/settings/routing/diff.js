// Line differences and three-way merges.

/** Replaces the old lines from `start` up to `end` with `lines`. @typedef {{start: number, end: number, lines: string[]}} Hunk */
/** @typedef {{kind: "same" | "added" | "removed" | "gap", text: string, before?: number, after?: number}} DiffRow */

/** Texts that differ in more lines count as replaced entirely, which bounds time and memory. */
const DISTANCE_MAX = 3_000;
const CONTEXT_LINES = 3;

/** @param {string} text */
const toLines = (text) => (text === "" ? [] : text.replace(/\r?\n$/, "").split(/\r?\n/));

/**
 * Returns the shortest edit from `a` to `b`, by Myers' algorithm. `rounds[d][i]` is how far into `a` a path gets with
 * `d` edits, of which `i` are removals.
 * @param {string[]} a @param {string[]} b @returns {Hunk[]}
 */
function hunksBetween(a, b) {
  const rounds = /** @type {Int32Array[]} */ ([]);
  /** Returns the path's position before its last edit, and whether that edit is a removal. @param {number} d @param {number} i */
  function origin(d, i) {
    const [beforeRemoval, beforeInsertion] = [rounds[d - 1]?.[i - 1] ?? -1, rounds[d - 1]?.[i] ?? -1];
    return { x: Math.max(beforeRemoval, beforeInsertion, 0), isRemoval: d > 0 && beforeRemoval >= beforeInsertion };
  }
  /** @param {number} distance @param {number} i */
  function trace(distance, i) {
    const hunks = /** @type {Hunk[]} */ ([]);
    for (let d = distance; d > 0; d--) {
      const { x, isRemoval } = origin(d, i);
      if (isRemoval) i--;
      const y = x - 2 * i + d - 1;
      const hunk = isRemoval ? { start: x, end: x + 1, lines: [] } : { start: x, end: x, lines: b.slice(y, y + 1) };
      const next = hunks.at(-1);
      if (next?.start === hunk.end) Object.assign(next, { start: hunk.start, lines: [...hunk.lines, ...next.lines] });
      else hunks.push(hunk);
    }
    return hunks.reverse();
  }
  for (let d = 0; d <= DISTANCE_MAX; d++) {
    const reach = new Int32Array(d + 1);
    rounds[d] = reach;
    for (let i = 0; i <= d; i++) {
      const from = origin(d, i);
      let x = from.x + Number(from.isRemoval);
      const shift = d - 2 * i;
      while (x < a.length && a[x] === b[x + shift]) x++;
      reach[i] = x;
      if (x === a.length && x + shift === b.length) return trace(d, i);
    }
  }
  return [{ start: 0, end: a.length, lines: b }];
}

/** Returns the changed lines with their context and line numbers. @param {string} before @param {string} after */
export function diffRows(before, after) {
  const old = toLines(before);
  const rows = /** @type {DiffRow[]} */ ([]);
  let [at, shift] = [0, 0];
  /** @param {number} end */
  function keepUntil(end) {
    for (; at < end; at++) rows.push({ kind: "same", text: old[at] ?? "", before: at + 1, after: at + shift + 1 });
  }
  const hunks = hunksBetween(old, toLines(after));
  hunks.forEach(({ start, end, lines }, index) => {
    if (start - CONTEXT_LINES > at) {
      if (index > 0) rows.push({ kind: "gap", text: "" });
      at = start - CONTEXT_LINES;
    }
    keepUntil(start);
    for (; at < end; at++) rows.push({ kind: "removed", text: old[at] ?? "", before: at + 1 });
    for (const [offset, text] of lines.entries()) rows.push({ kind: "added", text, after: start + shift + offset + 1 });
    shift += lines.length - (end - start);
    keepUntil(Math.min(end + CONTEXT_LINES, hunks[index + 1]?.start ?? old.length));
  });
  return rows;
}

/**
 * Combines two edits of `base`. Where they differ on the same or adjacent lines, the result has both versions between
 * conflict markers. Those are not valid TOML, so the result cannot be applied until a person has chosen.
 * @param {string} base @param {string} mine @param {string} theirs @param {{mine: string, theirs: string}} labels
 */
export function merge(base, mine, theirs, labels) {
  const old = toLines(base);
  const sides = [hunksBetween(old, toLines(mine)), hunksBetween(old, toLines(theirs))];
  const regions = /** @type {{start: number, end: number}[]} */ ([]);
  for (const { start, end } of sides.flat().sort((a, b) => a.start - b.start)) {
    const last = regions.at(-1);
    if (last && start <= last.end) last.end = Math.max(last.end, end);
    else regions.push({ start, end });
  }
  /** Returns a part of `base` with the hunks in it applied. @param {Hunk[]} hunks */
  function patch(hunks, start = 0, end = old.length) {
    const inside = hunks.filter((hunk) => hunk.start >= start && hunk.end <= end);
    const parts = inside.flatMap((hunk, at) => [...old.slice(inside[at - 1]?.end ?? start, hunk.start), ...hunk.lines]);
    return [...parts, ...old.slice(inside.at(-1)?.end ?? start, end)];
  }
  const merged = regions.map(({ start, end }) => {
    const [ours = [], others = []] = sides.map((hunks) => patch(hunks, start, end));
    const equal = (/** @type {string[]} */ a, /** @type {string[]} */ b) => JSON.stringify(a) === JSON.stringify(b);
    if (equal(ours, old.slice(start, end))) return { start, end, lines: others };
    if (equal(others, old.slice(start, end)) || equal(ours, others)) return { start, end, lines: ours };
    return { start, end, lines: [`<<<<<<< ${labels.mine}`, ...ours, "=======", ...others, `>>>>>>> ${labels.theirs}`] };
  });
  return patch(merged)
    .map((line) => `${line}\n`)
    .join("");
}
