// The page "Live": changes below a prefix as they happen. The address is the prefix.

import { decode, encode, events, fromAddress, get, keyOf, toAddress } from "./api.js";
import { button, clock, formatTime, h, keyText, number, plural, row, visible } from "./dom.js";
import { congestionSignal, isNodeServing, pause, reportPoll } from "./freshness.js";
import { redraw } from "./redraw.js";

const ROWS = 500;
const KEPT_CHARACTERS = 32e6; // the filter searches entire values, so fewer rows are kept if they are large
const VALUE_CHARACTERS = 200;
const CONTEXT_CHARACTERS = 20; // before a match of the filter
const HISTORY_PAGES = 10;
const DRAW_MS = 200;
const SILENCE_MS = 40000; // a node sends something every 15 s, so a longer silence means that the connection is lost
const AGAIN_MS = 1000;

/** Returns {revision, times}: the current revision, and the times of the newest changes after `last`, by revision. */
async function readMissed(prefix, last, signal) {
  const times = new Map();
  let page = await get(`/v1/history?prefix=${toAddress(prefix)}&limit=${ROWS}`, { signal });
  const { revision } = page;
  for (let count = 1; ; count++) {
    for (const change of page.changes) times.set(change.revision, change.time);
    if (!page.next || times.size >= ROWS || count === HISTORY_PAGES || page.changes.at(-1)?.revision <= last) return { revision, times };
    page = await get(page.next, { signal });
  }
}

/** Returns a signal that is aborted when the stream should give up its connection. The watch resumes later, and misses nothing. */
function streamSignal(signal) {
  const unwanted = new AbortController();
  const check = () => (document.hidden || !isNodeServing()) && unwanted.abort();
  const merged = AbortSignal.any([signal, congestionSignal(), unwanted.signal]);
  document.addEventListener("visibilitychange", check, { signal: merged });
  addEventListener("freshness", check, { signal: merged });
  check();
  return { stream: merged, close: () => unwanted.abort() };
}

/** Calls `add` for each change, and with a {remark} for each gap, until `signal` is aborted or the user has to sign in. */
async function watch(prefix, add, signal) {
  let last = null; // the revision up to which all changes were seen
  let shownAt = null;
  let addedCount = 0; // the changes after `last` that were added; a resumed watch sends them again
  const skip = () => {
    add({ remark: "Changes are missing here, because they were compacted before this page could read them." });
    last = null;
    addedCount = 0;
  };
  while (!signal.aborted) {
    const { stream, close } = streamSignal(signal);
    const openedAt = new Date();
    const watchdog = setInterval(() => Date.now() - Math.max(openedAt, shownAt) > SILENCE_MS && close(), AGAIN_MS);
    try {
      const missed = last == null ? null : await readMissed(prefix, last, stream);
      const from = last == null ? "" : `&from_revision=${last + 1}`;
      let receivedCount = 0;
      for await (const event of events(`/v1/watch?prefix=${toAddress(prefix)}${from}`, stream, () => reportPoll(null))) {
        if ((event.event === "put" || event.event === "delete") && ++receivedCount > addedCount) {
          add(changeOf(event, missed));
          addedCount++;
        }
        if (event.event === "compacted") skip();
        if (!event.id) continue;
        last = Number(event.id);
        addedCount = receivedCount = 0;
        shownAt = new Date();
      }
      reportPoll(new Error("the node has ended the watch"), new Date());
    } catch (error) {
      if (error.status === 410) skip();
      else if (!stream.aborted) reportPoll(error, shownAt);
      if (error.status === 401) return;
    } finally {
      clearInterval(watchdog);
      close();
    }
    await pause(AGAIN_MS, signal);
  }
}

function changeOf({ event, data }, missed) {
  const item = JSON.parse(data);
  const isMissed = item.revision <= missed?.revision;
  const time = isMissed ? formatTime(missed.times.get(item.revision)) ?? `revision ${number(item.revision)}` : new Date();
  return { time, isMissed, kind: event, item, value: item.v ?? (item.v_base64 ? `base64 ${item.v_base64}` : "") };
}

const nameOf = ({ item }) => keyText(item.k ?? keyOf(item));

function line(change, wanted) {
  const { id, remark, time, kind, value } = change;
  if (remark) return row([["remark", remark]], { "data-id": id });
  const from = Math.max(0, value.indexOf(wanted) - CONTEXT_CHARACTERS);
  const excerpt = `${from > 0 ? "…" : ""}${visible(value.slice(from, from + VALUE_CHARACTERS))}`;
  return row([["small", time instanceof Date ? clock(time) : time], [kind === "put" ? "put" : "del", kind], nameOf(change), ["value", excerpt]], { "data-id": id });
}

const matches = (change, wanted) => change.remark || [change.value, change.item.k ?? "", nameOf(change)].some((text) => text.includes(wanted));

export function open(page) {
  const prefix = h("input", { "aria-label": "Prefix", placeholder: "all keys", spellcheck: "false" });
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "filter", spellcheck: "false", oninput: draw });
  const pauseButton = button("Pause", () => {
    frozen = frozen ? null : [...changes];
    redraw(pauseButton, frozen ? "Resume" : "Pause");
    draw();
  });
  const about = h("span", { class: "small", role: "status" });
  const table = h("table", {});
  const form = h("form", { class: "bar", onsubmit: (event) => event.preventDefault() }, prefix, filter, pauseButton, about);
  page.append(h("h1", { class: "hidden" }, "Live"), form, h("div", { class: "frame" }, table));
  prefix.onchange = () => (location.hash = `#/live/${toAddress(encode(prefix.value))}`);

  let changes = []; // the oldest first
  let frozen = null; // what is shown during a pause
  let lastId = 0;

  function draw() {
    const shown = (frozen ?? changes).filter((change) => !filter.value || matches(change, filter.value)).reverse();
    const nothing = filter.value ? "No change matches the filter." : "Changes appear here as they happen.";
    redraw(table, shown.length > 0 ? shown.map((change) => line(change, filter.value)) : row([["remark", nothing]]));
  }

  return (address, signal) => {
    const watched = fromAddress(address);
    prefix.value = decode(watched) ?? keyText(watched);
    changes = [];
    frozen &&= [];
    let keptCharacters = 0;
    let total = 0;
    let recent = { count: 0, since: performance.now() };
    let rate = 0;
    let drawnId = lastId;

    const add = (change) => {
      changes.push({ value: "", ...change, id: ++lastId });
      keptCharacters += changes.at(-1).value.length;
      while (changes.length > ROWS || keptCharacters > KEPT_CHARACTERS) keptCharacters -= changes.shift().value.length;
      if (change.remark) return;
      total++;
      if (!change.isMissed) recent.count++;
    };
    const tick = () => {
      const now = performance.now();
      if (now - recent.since >= 1000) {
        rate = Math.round((1000 * recent.count) / (now - recent.since));
        recent = { count: 0, since: now };
      }
      const speed = document.body.matches(".old") ? "Not receiving changes" : `${plural(rate, "change")} per second`;
      redraw(about, `${speed} · ${number(total)} so far${frozen ? " · paused" : ""}`);
      if (!frozen && drawnId !== lastId) draw();
      drawnId = lastId;
    };
    const timer = setInterval(tick, DRAW_MS);
    signal.addEventListener("abort", () => clearInterval(timer));
    draw();
    watch(watched, add, signal);
  };
}
