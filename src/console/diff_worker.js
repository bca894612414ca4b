// Runs jsdiff for difference.js. Its time grows with the square of the number of changes, and it has no limit, so it runs in a worker that
// can be terminated. The build provides jsdiff.js.

import { applyPatch, createPatch, diffArrays } from "./jsdiff.js";

const wordsOf = (lines) => lines.join("\n").match(/[\p{L}\p{N}_]+|[^]/gu) ?? [];

/** Posts the parts of the difference as {lines, added, removed}. Then posts them again, with `words` where lines replace others. */
function compare(before, after) {
  const parts = diffArrays(before.split("\n"), after.split("\n")).map(({ value, added, removed }) => ({ lines: value, added, removed }));
  postMessage({ result: parts });

  parts.forEach((part, i) => {
    const next = parts[i + 1];
    if (!part.removed || !next?.added) return;
    const words = diffArrays(wordsOf(part.lines), wordsOf(next.lines));
    const without = (side) => words.filter((word) => !word[side]).map(({ value, added, removed }) => ({ text: value.join(""), isChanged: added || removed }));
    [part.words, next.words] = [without("added"), without("removed")];
  });
  return parts;
}

/** Returns the text with the changes of both sides, or null if they touch the same or adjacent lines. */
function merge(...texts) {
  // A patch can't hold every character, such as a form feed. So jsdiff gets a number for each line.
  const lines = [...new Set(texts.flatMap((text) => text.split("\n")))];
  const numbers = new Map(lines.map((line, i) => [line, i]));
  const [base, mine, theirs] = texts.map((text) => text.split("\n").map((line) => `${numbers.get(line)}\n`).join(""));

  // A patch whose lines are gone may fit similar ones elsewhere. Then the two orders give different results.
  const apply = (change, target) => applyPatch(target, createPatch("value", base, change, "", "", { context: 1 }));
  const merged = apply(mine, theirs);
  return merged && merged === apply(theirs, mine) ? merged.trimEnd().split("\n").map((number) => lines[number]).join("\n") : null;
}

onmessage = ({ data: { job, texts } }) => {
  postMessage({ result: null }); // the time limit begins
  postMessage({ result: { compare, merge }[job](...texts), isFinal: true });
};
