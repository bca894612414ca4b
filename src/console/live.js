// The page "Live": changes below a prefix as they happen.

import { events } from "./api.js";
import { button, clock, h, number, row } from "./dom.js";

const ROWS = 500;
const VALUE_CHARACTERS = 200;
const AGAIN_MS = 1000;

/** Shows the page until `signal` is aborted. `address` is the encoded prefix. */
export async function show(page, address, signal) {
  const prefix = h("input", { value: decodeURIComponent(address), "aria-label": "Prefix", placeholder: "all keys", spellcheck: "false" });
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "filter", spellcheck: "false" });
  const pause = button("Pause", () => {
    paused = !paused;
    pause.textContent = paused ? "Resume" : "Pause";
    draw();
  });
  const about = h("span", { class: "small", role: "status" });
  const table = h("table", { class: "live" });
  const form = h("form", { class: "bar", onsubmit: (event) => event.preventDefault() }, prefix, filter, pause, about);
  page.append(h("h1", { class: "hidden" }, "Live"), form, h("div", { class: "frame" }, table));
  prefix.addEventListener("change", () => (location.hash = `#/live/${encodeURIComponent(prefix.value)}`));
  filter.addEventListener("input", () => draw());

  let changes = []; // the newest first
  let arrived = []; // since the last frame
  let paused = false;
  let total = 0;
  let problem = "";

  const line = ({ time, kind, key, value }) =>
    row([["small", clock(time)], [kind === "put" ? "put" : "del", kind], key, value]);

  function draw() {
    if (!paused) {
      changes = arrived.reverse().concat(changes).slice(0, ROWS);
      arrived = [];
    }
    const wanted = filter.value;
    const shown = wanted ? changes.filter(({ key, value }) => key.includes(wanted) || value.includes(wanted)) : changes;
    table.replaceChildren(...shown.map(line));
  }

  let before = 0;
  const count = () => {
    const rate = total - before;
    before = total;
    about.textContent = problem || `${number(rate)} changes per second · ${number(total)} so far${paused ? " · paused" : ""}`;
  };
  const counting = setInterval(count, 1000);
  const drawing = setInterval(() => !paused && arrived.length > 0 && draw(), 200);
  signal.addEventListener("abort", () => [counting, drawing].forEach(clearInterval));
  count();

  let last = null; // the revision up to which all changes were seen
  while (!signal.aborted) {
    try {
      const from = last == null ? "" : `&from_revision=${last + 1}`;
      for await (const event of events(`/v1/watch?prefix=${encodeURIComponent(prefix.value)}${from}`, signal)) {
        problem = "";
        if (event.id) last = Number(event.id);
        if (event.event === "compacted") last = null;
        if (event.event !== "put" && event.event !== "delete") continue;
        const { k, k_base64, v, v_base64 } = JSON.parse(event.data);
        total++;
        arrived.push({ time: new Date(), kind: event.event, key: k ?? `base64 ${k_base64}`, value: (v ?? (v_base64 ? `base64 ${v_base64}` : "")).slice(0, VALUE_CHARACTERS) });
        if (arrived.length > ROWS) arrived.shift();
      }
    } catch (error) {
      if (signal.aborted) return;
      problem = error.message;
    }
    await new Promise((resolve) => setTimeout(resolve, AGAIN_MS));
  }
}
