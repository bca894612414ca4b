// Shows the difference between two values, and combines two changes of one value.

import { decode } from "./api.js";
import { button, h, number, plural, visible } from "./dom.js";
import { hex } from "./values.js";

const LOAD_MS = 10000;
const PATIENCE_MS = 3000;
const SHOWN_CHARACTERS = 65536;
const CONTEXT_LINES = 2;
const CONTEXT_CHARACTERS = 60;
const LINE_END_NAMES = { "\n": "LF", "\r\n": "CRLF", "\r": "CR" };

export const lineEndsOf = (text) => [...new Set(text.match(/\r\n|\r|\n/g))];
export const withLineFeeds = (text) => text.replace(/\r\n?/g, "\n");

/** Returns the last result that diff_worker.js has posted in time, or null. */
function runWorker(job, ...texts) {
  return new Promise((resolve) => {
    const worker = new Worker(new URL("diff_worker.js", import.meta.url), { type: "module" });
    let result = null;
    const finish = () => {
      clearTimeout(timer);
      worker.terminate();
      resolve(result);
    };
    let timer = setTimeout(finish, LOAD_MS);
    worker.onerror = finish;
    worker.onmessage = ({ data }) => {
      result = data.result;
      clearTimeout(timer);
      timer = setTimeout(finish, data.isFinal ? 0 : PATIENCE_MS);
    };
    worker.postMessage({ job, texts });
  });
}

/** Returns the text with the changes from `base` to `mine` and to `theirs`, or null if they can't be combined. Lines end with LF. */
export const merge = (base, mine, theirs) => runWorker("merge", base, mine, theirs);

/** Leaves out the middle of each long line. */
function abridge(text) {
  const ends = (line) => `${line.slice(0, CONTEXT_CHARACTERS)}⟨${number(line.length - 2 * CONTEXT_CHARACTERS)} unchanged characters⟩${line.slice(-CONTEXT_CHARACTERS)}`;
  return text.split("\n").map((line) => (line.length > 3 * CONTEXT_CHARACTERS ? ends(line) : line)).join("\n");
}

/** Returns the blocks that show a part of the difference, as {kind, sign, words}. */
function blocksOf({ lines, added, removed, words }, i, parts) {
  if (added || removed) return { kind: added ? "put" : "del", sign: added ? "+" : "−", words: words ?? [{ text: lines.join("\n"), isWhole: true }] };
  const context = (some, kind) => (some.length > 0 ? { kind, sign: " ", words: [{ text: some.join("\n") }] } : []);
  const [head, tail] = [i > 0 ? CONTEXT_LINES : 0, i < parts.length - 1 ? CONTEXT_LINES : 0];
  const hiddenCount = lines.length - head - tail;
  if (hiddenCount <= 1) return context(lines);
  return [context(lines.slice(0, head)), context([`⋯ ${plural(hiddenCount, "unchanged line")}`], "gap"), context(lines.slice(lines.length - tail))].flat();
}

/** Shows the first `limit` characters of the blocks in `box`, and returns the box. */
function drawBlocks(box, blocks, limit) {
  const shown = h("pre", { class: "difference", tabindex: 0, "aria-label": "Difference" });
  let left = limit;
  for (const { kind, sign, words } of blocks) {
    if (left < 0) break;
    const pieces = words.map(({ text, isChanged, isWhole }) => {
      const complete = isChanged || isWhole ? text : abridge(text);
      const piece = visible(complete.slice(0, Math.max(left, 0))).replaceAll("\n", `\n${sign} `);
      left -= complete.length;
      return isChanged && piece ? h("mark", {}, piece) : piece;
    });
    shown.append(h("div", { class: kind }, `${sign} `, pieces));
  }
  const showAll = button("Show all of it", () => drawBlocks(box, blocks, Infinity), { class: "link" });
  box.replaceChildren(shown, left < 0 ? h("p", { class: "small" }, "This is only the beginning of the difference. ", showAll) : "");
  return box;
}

/** Shows what changes from one value to the other. Both are bytes; `before` is null for a key that doesn't exist. */
export async function difference(before, after) {
  const values = [before ?? new Uint8Array(), after];
  let texts = values.map(decode);
  if (texts.includes(null)) texts = values.map((data) => hex(data));

  // If all line ends change alike, one sentence says so. Otherwise each CR is shown.
  const [from, to] = texts.map(lineEndsOf);
  const isUniform = from.length <= 1 && to.length <= 1;
  const [oldEnd, newEnd] = [from[0] ?? "\n", to[0] ?? from[0] ?? "\n"];
  const lineEnds = isUniform && oldEnd !== newEnd && (from[0] ? `All line ends change from ${LINE_END_NAMES[oldEnd]} to ` : "The lines end with ") + `${LINE_END_NAMES[newEnd]}.`;
  if (isUniform) texts = texts.map(withLineFeeds);
  const remark = (text) => text && h("p", { class: "small" }, text);
  if (before && texts[0] === texts[1]) return h("div", {}, remark(lineEnds || "The value is the same."));

  const [removed, added] = [{ lines: texts[0].split("\n"), removed: true }, { lines: texts[1].split("\n"), added: true }];
  const parts = before ? await runWorker("compare", ...texts) : [added];
  return h("div", {},
    remark(lineEnds),
    remark(!parts && "The lines couldn't be matched in time, so this shows both complete values."),
    drawBlocks(h("div", {}), (parts ?? [removed, added]).flatMap(blocksOf), SHOWN_CHARACTERS),
  );
}
