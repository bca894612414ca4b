// The page "Live": changes below a prefix as they happen.
//
// The address is "PREFIX?after=REVISION&cluster=ID". Links to other members have the parameters, so that the list continues there.

import { decode, encode, fromAddress, keyOf, toAddress, user } from "./api.js";
import { followChanges } from "./change_feed.js";
import { button, clock, h, keyText, number, plural, row, visible } from "./dom.js";
import { handOver } from "./members.js";
import { mayReadPrefix, readableRanges } from "./permissions.js";
import { redraw } from "./redraw.js";

const ROWS = 500;
const KEPT_CHARACTERS = 32e6; // the filter searches entire values, so fewer rows are kept if they are large
const VALUE_CHARACTERS = 200;
const CONTEXT_CHARACTERS = 20; // before a match of the filter
const DRAW_MS = 200;

const addressOf = (prefix) => `#/live/${toAddress(prefix)}`;
const readablePrefixes = () => readableRanges().map(({ key }) => key).filter(mayReadPrefix);

/** Returns an empty list of the changes that an address asks for. Its `position` is as in change_feed.js. */
function newList(address) {
  const [, after, clusterId] = /\?after=(\d{1,15})&cluster=(\w+)$/.exec(address) ?? [];
  return {
    address,
    prefix: fromAddress(address.split("?")[0]),
    position: clusterId ? { clusterId, revision: Number(after), extraCount: 0 } : {},
    changes: [], // the oldest first
    keptCharacters: 0,
    total: 0,
    hasDropped: false,
    denial: null,
  };
}

function keep(list, change) {
  list.changes.push(change);
  list.keptCharacters += change.value.length;
  while (list.changes.length > ROWS || list.keptCharacters > KEPT_CHARACTERS) {
    list.keptCharacters -= list.changes.shift().value.length;
    list.hasDropped = true;
  }
  if (!change.remark) list.total++;
}

/** Says where the list begins, or why it has stopped. */
function footView({ denial, hasDropped, position }, retry) {
  if (!denial) return hasDropped ? "Older changes are no longer shown." : position.first !== undefined && `The list begins after revision ${number(position.first)}.`;
  const links = readablePrefixes().map((prefix) => h("a", { href: addressOf(prefix), class: "mono" }, keyText(prefix)));
  return [h("span", { class: "reason" }, denial), links.length > 0 ? [`${user()} may watch:`, links] : "Enter a prefix whose keys you may read.", button("Try again", retry, { class: "next" })];
}

const nameOf = ({ item }) => keyText(item.k ?? keyOf(item));

function line(change, wanted) {
  const { id, remark, time, kind, value } = change;
  if (remark) return row([["remark", remark]], { "data-id": id, class: "gap" });
  const from = Math.max(0, value.indexOf(wanted) - CONTEXT_CHARACTERS);
  const excerpt = `${from > 0 ? "…" : ""}${visible(value.slice(from, from + VALUE_CHARACTERS))}`;
  return row([["small", time instanceof Date ? clock(time) : time], [kind === "put" ? "put" : "del", kind], nameOf(change), ["value", excerpt]], { "data-id": id });
}

const matches = (change, wanted) => change.remark || [change.value, change.item.k ?? "", nameOf(change)].some((text) => text.includes(wanted));

export function open(page) {
  const prefix = h("input", { "aria-label": "Prefix", placeholder: "all keys", spellcheck: "false" });
  const filter = h("input", { type: "search", "aria-label": "Filter", placeholder: "filter", spellcheck: "false", oninput: draw });
  const pauseButton = button("Pause", () => {
    frozen = frozen ? null : [...list.changes];
    redraw(pauseButton, frozen ? "Resume" : "Pause");
    draw();
  });
  const about = h("span", { class: "small", role: "status" });
  const table = h("table", {});
  const foot = h("p", { class: "line small" });
  const form = h("form", { class: "bar", onsubmit: (event) => event.preventDefault() }, prefix, filter, pauseButton, about);
  page.append(h("h1", { class: "hidden" }, "Live"), form, h("div", { class: "frame" }, table, foot));
  prefix.onchange = () => (location.hash = addressOf(encode(prefix.value)));

  let list = null; // it stays across a new login
  let frozen = null; // what is shown during a pause
  let lastId = 0;

  function draw() {
    const shown = (frozen ?? list.changes).filter((change) => !filter.value || matches(change, filter.value)).reverse();
    const nothing = filter.value ? "No change matches the filter." : "Changes appear here as they happen.";
    redraw(table, shown.length > 0 ? shown.map((change) => line(change, filter.value)) : !list.denial && row([["remark", nothing]]));
  }

  return (address, signal, account) => {
    if (list?.address !== address) {
      list = newList(address);
      prefix.value = decode(list.prefix) ?? keyText(list.prefix);
      frozen &&= [];
    }
    const { position } = list;
    let isFollowing = false;
    let recent = { count: 0, since: performance.now() };
    let rate = 0;
    let drawnId = lastId;

    // A user who may not read all keys gets the first prefix that she may read.
    const ready = account.then(() => {
      const [first] = readablePrefixes();
      if (signal.aborted || list.prefix.length > 0 || mayReadPrefix(list.prefix) || !first) return null;
      location.replace(addressOf(first));
      return new Promise((resolve) => signal.addEventListener("abort", resolve));
    });
    const add = (change) => {
      keep(list, { value: "", ...change, id: ++lastId });
      if (!change.remark && !change.isMissed) recent.count++;
    };
    const follow = async () => {
      if (isFollowing) return;
      isFollowing = true;
      list.denial = null;
      draw();
      const denial = await followChanges({ prefix: list.prefix, position, add, ready }, signal);
      if (signal.aborted) return;
      isFollowing = false;
      list.denial = denial;
      draw();
    };
    const tick = () => {
      const now = performance.now();
      if (now - recent.since >= 1000) {
        rate = Math.round((1000 * recent.count) / (now - recent.since));
        recent = { count: 0, since: now };
      }
      const isReceiving = isFollowing && position.clusterId && !document.body.matches(".old");
      redraw(about, `${isReceiving ? `${plural(rate, "change")} per second` : "Not receiving changes"} · ${number(list.total)} so far${frozen ? " · paused" : ""}`);
      redraw(foot, footView(list, follow));
      if (!frozen && drawnId !== lastId) draw();
      drawnId = lastId;
    };
    const timer = setInterval(tick, DRAW_MS);
    signal.addEventListener("abort", () => clearInterval(timer));
    handOver(() => addressOf(list.prefix) + (position.clusterId ? `?after=${position.revision}&cluster=${position.clusterId}` : ""), signal);
    follow();
  };
}
