// The page "Keys": one level of the tree, a field that finds keys, and beside them the selected key or the folder's usage.
//
// The address is "PREFIX?key=KEY&after=KEY". A prefix that doesn't end with "/" lists the items of its folder that begin with it.

import { call, decode, encode, fromAddress, get, keyOf, prefixRange, toAddress, user } from "./api.js";
import { reportingFailure } from "./dialog.js";
import { button, bytes, formatTime, h, keyText, plural } from "./dom.js";
import { poll } from "./freshness.js";
import { createKey, deleteFolder } from "./key_dialogs.js";
import { openKey } from "./key_pane.js";
import { mayChangePrefix, mayUseGateway, mayWriteBelow, readableRanges } from "./permissions.js";
import { redraw } from "./redraw.js";
import { deletionView, undo } from "./undo.js";
import { usageView } from "./usage.js";
import { writeCount } from "./writes.js";

const PAGE_KEYS = 100;
const DELETED_ROWS = 20;
const REFRESH_MS = 3000;
const SCAN_PAUSE_FACTOR = 30; // a scan of millions of keys takes a second, and must not keep the node busy
const TYPING_MS = 150;
const SLASH = 47;

const folderOf = (key) => key.slice(0, key.lastIndexOf(SLASH) + 1);
const isSame = (a, b) => Boolean(a && b) && toAddress(a) === toAddress(b);
const withKey = (item) => ({ ...item, key: keyOf(item) });

function addressOf(prefix, options = {}) {
  const query = Object.entries(options).filter(([, key]) => key).map(([name, key]) => `${name}=${toAddress(key)}`);
  return `#/keys/${toAddress(prefix)}${query.length > 0 ? "?" : ""}${query.join("&")}`;
}

function parameter(address, name) {
  const [, value] = new RegExp(`[?&]${name}=([^&]+)`).exec(address) ?? [];
  return value && fromAddress(value);
}

function breadcrumbs(folder) {
  const parts = [h("a", { href: "#/keys" }, "all keys")];
  for (let at = 0, next; (next = folder.indexOf(SLASH, at)) >= 0; at = next + 1) {
    parts.push(h("i", {}, "/"), h("a", { href: addressOf(folder.slice(0, next + 1)) }, keyText(folder.slice(at, next)) || "(empty)"));
  }
  return parts;
}

/** Returns {items, next, revision} or, if the user may not list the prefix, {items, denial}. `next` is the `after` of the next page. */
async function readPage(prefix, after, signal) {
  try {
    const page = await get(`/v1/data?prefix=${toAddress(prefix)}&separator=/&keys_only=true&limit=${PAGE_KEYS}${after ? `&after=${toAddress(after)}` : ""}`, { signal });
    const items = page.data.map(withKey);
    const folders = items.filter((item) => item.folder);
    if (folders.length > 0 && mayUseGateway()) { // REST can count only with the scan of the folder's usage
      const success = folders.map(({ key }) => ({ request_range: { ...prefixRange(key), count_only: true } }));
      const { responses } = await call("kv/txn", { success }, { signal });
      folders.forEach((folder, i) => (folder.count = responses[i].response_range.count ?? 0));
    }
    return { items, revision: page.revision, next: page.next && parameter(page.next, "after") };
  } catch (error) {
    if (error.status !== 403) throw error;
    return { items: [], denial: error.message };
  }
}

/** Returns whether the key has existed within the history that the user may read. */
async function hasHistory(key, signal) {
  try {
    return (await get(`/v1/history?key=${toAddress(key)}&limit=1`, { signal })).changes.length > 0;
  } catch (error) {
    if (error.status !== 403) throw error;
    return false;
  }
}

/** Makes the list one stop for Tab, within which the arrow keys move. Returns a function to call after each redraw. */
function useArrowKeys(list) {
  const links = () => [...list.querySelectorAll("a")];
  const markStop = () => {
    const stop = list.querySelector("a:focus") ?? list.querySelector("[aria-current]") ?? links()[0];
    for (const link of links()) link.tabIndex = link === stop ? 0 : -1;
  };
  list.addEventListener("focusin", markStop);
  list.addEventListener("keydown", (event) => {
    const all = links();
    const at = all.indexOf(event.target);
    const next = all[{ ArrowUp: at - 1, ArrowDown: at + 1, Home: 0, End: all.length - 1 }[event.key]];
    if (!next || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    next.focus();
  });
  return markStop;
}

const remark = (text) => h("li", { class: "empty" }, text);

function denialView(denial) {
  const link = ({ key, isOneKey }) => h("li", {}, h("a", { href: addressOf(key, { key: isOneKey && key }) }, keyText(key)));
  return [remark(denial), readableRanges().length > 0 && [remark(`${user()} may read:`), readableRanges().map(link)]];
}

export function open(page) {
  const field = h("input", { type: "search", placeholder: "its name, or the beginning of it", spellcheck: "false", autocomplete: "off", autocapitalize: "off" });
  const finder = h("form", { class: "finder", role: "search" }, h("label", {}, "Find a key", field));
  const path = h("nav", { class: "path", "aria-label": "Parent folders" });
  const list = h("ul", { class: "items" });
  const markTabStop = useArrowKeys(list);
  const foot = h("div", {});
  const pane = h("section", { class: "frame pane", tabindex: -1, "aria-label": "Details" });
  page.append(h("h1", { class: "hidden" }, "Keys"), finder, h("div", { class: "keys" }, h("div", { class: "frame" }, path, list, foot), pane));

  // The API lists keys only forward, so this has the address of the previous page for each page that was reached.
  const previousPages = new Map();
  let usage = null; // the folder's last scan
  let shownPage = null;
  let typing; // a timer
  let searched = null; // the prefix that typing has just put into the URL
  let isSearchEntry = false; // whether typing has made the present entry of the browser's history

  // A search adds one entry to the history, however many characters it has.
  function showResult(address) {
    if (!field.isConnected || address === location.hash) return;
    if (isSearchEntry) location.replace(address);
    else location.assign(address);
    isSearchEntry = true;
  }

  const typed = () => encode(field.value);
  field.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(() => {
      searched = typed();
      showResult(addressOf(searched));
    }, TYPING_MS);
  };
  // Enter opens the key with that name, or else the first match. If nothing matches, the name may still have a history.
  finder.onsubmit = (event) => {
    event.preventDefault();
    clearTimeout(typing);
    reportingFailure(async () => {
      const prefix = typed();
      const isFolder = isSame(prefix, folderOf(prefix));
      const [first = { key: prefix }] = isFolder ? [{ key: prefix, folder: true }] : (await readPage(prefix)).items;
      searched = null;
      showResult(first.folder ? addressOf(first.key) : addressOf(prefix, { key: first.key }));
    })();
  };

  const selectedLink = () => list.querySelector("[aria-current]");
  const toList = () => (selectedLink() ?? list.querySelector("a") ?? field).focus();

  return (address, signal, account) => {
    const prefix = fromAddress(address.split("?")[0]);
    const folder = folderOf(prefix);
    const isFolder = prefix.length === folder.length;
    const after = parameter(address, "after");
    const thisPage = addressOf(prefix, { after });
    let selected = parameter(address, "key");
    let listing = null;
    let updateKey = null;

    if (!isFolder || !isSame(usage?.folder, folder)) usage = null;
    let needsScan = !usage || !selected;
    let isScanning = false;
    const isTyped = isSame(prefix, searched); // the user may have typed more since
    searched = null;
    isSearchEntry = isTyped;
    if (!isTyped) field.value = decode(prefix) ?? "";

    const link = (item, about) => {
      const href = item.folder ? addressOf(item.key) : addressOf(prefix, { key: item.key, after });
      return h("a", { href, "aria-current": !item.folder && isSame(selected, item.key) && "true" }, keyText(item.key.slice(folder.length)) || "(this folder's own key)", about);
    };
    const line = (item, about) => h("li", { class: item.folder && "folder", "data-id": toAddress(item.key) }, link(item, about));

    function drawList() {
      const { items, next, denial } = listing;
      const sizes = new Map(usage?.largest?.map((item) => [toAddress(item.key), item]));
      const lines = items.map((item) => {
        const size = item.folder && sizes.get(toAddress(item.key));
        sizes.delete(toAddress(item.key));
        const count = item.count ?? size?.keys;
        return line(item, h("span", {}, item.folder ? count !== undefined && plural(count, "key") : bytes(item.key.length + item.v_bytes), size && h("b", {}, bytes(size.bytes))));
      });
      const deleted = after ? [] : [...sizes.values()].filter((item) => item.keys === 0).slice(0, DELETED_ROWS);
      // Only a complete list proves that a key is still missing.
      const gone = () => h("span", { class: "gone" }, next ? `deleted, as of ${formatTime(usage.time)}` : "deleted");
      const nothing = after ? "There are no more keys." : !isFolder ? `No key begins with ${keyText(prefix)}.` : folder.length > 0 ? "This folder is empty." : "There are no keys yet.";
      redraw(list, denial ? denialView(denial) : items.length === 0 && remark(nothing), lines, deleted.map((item) => line(item, gone())));
      markTabStop();
    }

    function drawFoot() {
      const { items, next, denial } = listing;
      const pageLink = (text, href, kind) => h("a", { href, class: kind, "data-id": kind }, text);
      const action = (text, onclick) => button(text, onclick, { "data-id": text });
      const mayChange = isFolder && !denial && mayChangePrefix(folder);
      const pages = [
        after && (previousPages.has(thisPage) ? pageLink("Previous page", previousPages.get(thisPage), "previous") : pageLink("First page", addressOf(prefix), "previous")),
        next && pageLink("Next page", addressOf(prefix, { after: next }), "next"),
      ];
      const actions = [
        mayWriteBelow(folder) && action("New key", () => createKey(prefix, (key) => (location.hash = addressOf(folderOf(key), { key })))),
        mayChange && folder.length > 0 && items.length > 0 && action("Delete folder", reportingFailure(() => deleteFolder(folder, signal))),
        mayChange && action("Undo…", reportingFailure(() => undo({ name: folder }, signal))),
      ];
      const totals = usage?.problem ?? (usage?.keys > 0 && `${plural(usage.keys, "key")} · ${bytes(usage.bytes)} of names and values, as of ${formatTime(usage.time)}`);
      const deleted = isFolder && items.length === 0 && deletionView(folder);
      redraw(foot, Object.entries({ deleted: [deleted], pages, totals: [totals], actions }).map(([id, parts]) => parts.some(Boolean) && h("div", { class: `line ${id}`, "data-id": id }, parts)));
    }

    function draw() {
      redraw(path, breadcrumbs(folder));
      drawList();
      drawFoot();
      if (!selected) redraw(pane, usage?.items > 0 ? usageView(usage, link) : h("p", { class: "line" }, "Choose a key to see its value."));
    }

    /** The user's own change is scanned at once, and those of other clients after a pause. */
    const isScanDue = () => needsScan || usage.writeCount !== writeCount() || ((usage.problem || usage.revision !== listing.revision) && performance.now() > usage.pausedUntil);

    async function scanUsage() {
      const scan = { folder, time: new Date(), writeCount: writeCount(), revision: listing.revision };
      const began = performance.now();
      [isScanning, needsScan] = [true, false];
      try {
        const found = await get(`/v1/usage?prefix=${toAddress(folder)}&limit=1000`, { signal });
        usage = { ...found, ...scan, largest: found.largest.map(withKey) };
      } catch (error) {
        if (signal.aborted) return;
        usage = { ...scan, problem: `Can't load the sizes: ${error.message}` };
      }
      usage.pausedUntil = began + SCAN_PAUSE_FACTOR * (performance.now() - began);
      isScanning = false;
      draw();
    }

    /** Returns true if the key has just been opened. */
    async function showKey() {
      const isNew = !updateKey;
      updateKey ??= openKey(pane, selected, signal, toList);
      try {
        await updateKey();
      } catch (error) {
        if (error.status !== 403) throw error;
        pane.replaceChildren(h("p", { class: "line" }, error.message));
        updateKey = null;
      }
      return isNew && updateKey;
    }

    async function update() {
      await account;
      const isFirst = !listing;
      const page = await readPage(prefix, after, signal);
      if (isFirst && !isFolder && !selected) {
        const [first] = page.items;
        if ((!first?.folder && isSame(first?.key, prefix)) || (!isTyped && (await hasHistory(prefix, signal)))) selected = prefix;
      }
      signal.throwIfAborted();
      listing = page;
      if (listing.next) previousPages.set(addressOf(prefix, { after: listing.next }), thisPage);
      draw();
      if (isFirst && shownPage !== thisPage) list.scrollTop = Math.max(0, (selectedLink()?.offsetTop ?? 0) - list.clientHeight / 2);
      shownPage = thisPage;

      if (isFolder && !listing.denial && !isScanning && isScanDue()) scanUsage();
      if (selected && (await showKey()) && !isTyped && !document.querySelector("dialog[open]")) {
        pane.focus({ preventScroll: true });
        pane.scrollIntoView({ block: pane.offsetHeight > innerHeight ? "start" : "nearest" });
      }
    }

    poll(update, REFRESH_MS, signal);
  };
}
