// Remembers the folders that were deleted in this tab, for an undo. A deletion may take many transactions, and the history doesn't say which
// of them belong together.
//
// A deletion is {prefix, count, time, before, last}: `before` is the revision before its first step, and `last` that of its last step.

import { ROOT, fromBase64, toBase64 } from "./api.js";

const STORAGE = `coracle-deletions:${ROOT}`;
const KEPT_COUNT = 50;

const stored = () => JSON.parse(sessionStorage.getItem(STORAGE) ?? "[]");

/** Returns the deletions, the newest first. */
export const deletions = () => stored().map((deletion) => ({ ...deletion, prefix: fromBase64(deletion.prefix) }));

/** Adds a step to the deletion, which begins as {prefix, count: 0}. The step has deleted `count` keys after the revision `before`. */
export function recordStep(deletion, before, count) {
  deletion.time ??= Date.now();
  deletion.before ??= before;
  deletion.last = before + 1;
  deletion.count += count;
  const others = stored().filter(({ time }) => time !== deletion.time);
  sessionStorage.setItem(STORAGE, JSON.stringify([{ ...deletion, prefix: toBase64(deletion.prefix) }, ...others].slice(0, KEPT_COUNT)));
}
