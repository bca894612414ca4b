// Shows a value as JSON, text or bytes.

import { decode } from "./api.js";
import { button, bytes, h, visible } from "./dom.js";
import { redraw } from "./redraw.js";

export const SHOWN_BYTES = 65536;
const WIDE_PIXELS = 1100; // from here on, 16 bytes fit into a row of the page's pane

export function hex(data) {
  const rowBytes = innerWidth >= WIDE_PIXELS ? 16 : 8;
  const lines = [];
  for (let i = 0; i < data.length; i += rowBytes) {
    const part = Array.from(data.subarray(i, i + rowBytes));
    const digits = part.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const characters = part.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${i.toString(16).padStart(6, "0")}  ${digits.padEnd(3 * rowBytes - 1)}  ${characters}`);
  }
  return lines.join("\n");
}

/** Indents JSON. Works on the text, so that large numbers and the order of fields stay as they are. Returns null for other texts. */
function indented(text) {
  if (!/^\s*[[{]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let depth = 0;
  const line = () => "\n" + "  ".repeat(depth);
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[^\s"[\]{},:]+|[[\]{},:]/g);
  return tokens.reduce((out, token, i) => {
    const opens = token === "{" || token === "[";
    const closes = token === "}" || token === "]";
    const empty = (opens && "]}".includes(tokens[i + 1])) || (closes && "[{".includes(tokens[i - 1]));
    if (opens) depth++;
    if (closes) depth--;
    if (empty) return out + token;
    if (opens || token === ",") return out + token + line();
    if (closes) return out + line() + token;
    return out + token + (token === ":" ? " " : "");
  }, "");
}

/** Shows a value in `box` as JSON, text or bytes, and returns the box. Long values are truncated until the user expands them. */
export function drawValue(box, data, limit = SHOWN_BYTES) {
  const text = decode(data);
  const isComplete = data.length <= limit;
  const shown = text == null ? hex(data.subarray(0, limit)) : visible((isComplete && indented(text)) || text.slice(0, limit)) || " ";
  const more = !isComplete && h("div", { class: "line" }, button(`Show all ${bytes(data.length)}`, () => drawValue(box, data, Infinity)));
  redraw(box, h("pre", { class: text == null && "hex", tabindex: 0, "aria-label": "Value" }, shown), more);
  return box;
}

export const valueView = (data) => drawValue(h("div", {}), data);
