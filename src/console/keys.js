// The page "Keys": one level of the tree, a key's value with its history, and edits that never overwrite a concurrent change.

import { call, decode, encode, fromAddress, fromBase64, get, prefixEnd, toAddress, toBase64, user } from "./api.js";
import { ask, button, bytes, duration, h, keyText, formatTime, number, plural, row, visible } from "./dom.js";
import { undo } from "./undo.js";

const PAGE_KEYS = 100;
const HISTORY_PAGE = 10;
const SHOWN_BYTES = 65536;
const LARGEST_ROWS = 10;
const DELETED_ROWS = 20;

const folderAddress = (folder) => `#/keys/${toAddress(folder)}`;
const keyAddress = (folder, key, after) => `${folderAddress(folder)}?key=${toAddress(key)}${after ? `&after=${after}` : ""}`;

function hex(data) {
  const lines = [];
  for (let i = 0; i < data.length; i += 16) {
    const part = Array.from(data.subarray(i, i + 16));
    const digits = part.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const characters = part.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${i.toString(16).padStart(6, "0")}  ${digits.padEnd(47)}  ${characters}`);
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

/** Shows a value as JSON, text or bytes. Long values are truncated until the user expands them. */
function valueView(data) {
  const text = decode(data);
  const pre = h("pre", { tabindex: 0, "aria-label": "Value" });
  const fill = (limit) => {
    const part = data.subarray(0, limit);
    const short = data.length <= limit;
    pre.textContent = text == null ? hex(part) : visible((short && indented(text)) || text.slice(0, limit)) || " ";
    return short;
  };
  const more = button(`Show all ${bytes(data.length)}`, () => {
    fill(Infinity);
    more.remove();
  });
  return fill(SHOWN_BYTES) ? [pre] : [pre, h("div", { class: "line" }, more)];
}

/** Shows which lines differ: those between the first and the last difference. */
function difference(before, after) {
  const [a, b] = [before.split("\n"), after.split("\n")];
  let from = 0;
  while (from < a.length && from < b.length && a[from] === b[from]) from++;
  let end = 0;
  while (end < a.length - from && end < b.length - from && a.at(-1 - end) === b.at(-1 - end)) end++;
  const lines = (all, kind, sign) => all.slice(from, all.length - end).map((line) => h("div", { class: kind }, `${sign} ${visible(line)}`));
  const around = from > 0 ? [h("div", {}, `  ${visible(a[from - 1])}`)] : [];
  return h("pre", { class: "difference" }, around, lines(a, "del", "−"), lines(b, "put", "+"));
}

/** Returns a function for a button that does `action`, and shows why if it fails. */
const tell = (action) => () => action().catch((error) => ask("The request failed", h("p", {}, error.message), [["Close", () => {}]]));

async function read(key, revision, signal) {
  const { kvs } = await call("kv/range", { key: toBase64(key), revision: revision ?? 0 }, { signal });
  return kvs && { ...kvs[0], data: fromBase64(kvs[0].value) };
}

/** Writes the key only if its modification revision is still this one; 0 means that it must not exist. */
async function write(key, data, { mod_revision = 0, lease = 0 } = {}) {
  const name = toBase64(key);
  const { succeeded } = await call("kv/txn", {
    compare: [{ key: name, target: "MOD", result: "EQUAL", mod_revision }],
    success: [{ request_put: { key: name, value: toBase64(data), lease } }],
  });
  if (succeeded) return;
  throw new Error(mod_revision === 0 ? "This key already exists." : "Another client has modified this key. Nothing was saved. Reload the page to see the current value, and try again.");
}

/** A text field normalizes line endings, so the original ones are restored. Returns null if the value can't be edited as a text. */
function editable(data) {
  const text = decode(data);
  const ends = text?.match(/\r\n|\r|\n/g) ?? [];
  return text == null || text.includes("\0") || new Set(ends).size > 1 ? null : { text, end: ends[0] ?? "\n" };
}

function edit(key, now, done) {
  const { text, end } = editable(now.data);
  const before = text.replaceAll(end, "\n");
  const field = h("textarea", { rows: 16, spellcheck: "false", "aria-label": "New value" });
  field.value = before;
  ask(`Edit ${keyText(key)}`, field, [
    ["Review the change", () => {
      if (field.value === before) throw new Error("Nothing has changed yet.");
      const save = async () => {
        await write(key, encode(field.value.replaceAll("\n", end)), now);
        done();
      };
      ask("Save this change?", difference(before, field.value), [["Save", () => save().then(() => field.closest("dialog").close())], ["Back", () => {}]]);
      return false;
    }],
    ["Cancel", () => {}],
  ]);
}

function create(folder, done) {
  const name = h("input", { required: true, value: decode(folder) ?? "", spellcheck: "false", autocomplete: "off" });
  const value = h("textarea", { rows: 8, spellcheck: "false" });
  ask("New key", [h("label", {}, "Key", name), h("label", {}, "Value", value)], [
    ["Create", async () => {
      await write(encode(name.value), encode(value.value));
      done(encode(name.value));
    }],
    ["Cancel", () => {}],
  ]);
}

function remove(key, now, done) {
  ask(`Delete ${keyText(key)}?`, h("p", {}, "Its history stays readable until it is compacted."), [
    ["Delete", async () => {
      const name = toBase64(key);
      const { succeeded } = await call("kv/txn", {
        compare: [{ key: name, target: "MOD", result: "EQUAL", mod_revision: now.mod_revision }],
        success: [{ request_delete_range: { key: name } }],
      });
      if (!succeeded) throw new Error("Another client has modified this key. Nothing was deleted.");
      done();
    }],
    ["Cancel", () => {}],
  ]);
}

async function removeFolder(folder, done) {
  const range = { key: toBase64(folder), range_end: toBase64(prefixEnd(folder)) };
  const { count = 0 } = await call("kv/range", { ...range, count_only: true });
  const name = h("input", { spellcheck: "false", autocomplete: "off" });
  ask(`Delete ${plural(count, "key")}?`, [h("p", {}, "All keys that begin with ", h("code", {}, keyText(folder)), " will be deleted."), h("label", {}, "Type this prefix to confirm", name)], [
    [`Delete ${plural(count, "key")}`, async () => {
      if (name.value !== keyText(folder)) throw new Error("The prefix doesn't match.");
      await call("kv/deleterange", range);
      done();
    }],
    ["Cancel", () => {}],
  ]);
}

/** Returns the line of an older version, or of a deletion. `now` is the present version, if the key exists. */
function historyLine(key, now, change, oldest, reload) {
  const when = h("time", { datetime: change.time }, formatTime(change.time) ?? "");
  const revision = h("span", { class: "revision wide" }, `revision ${number(change.revision)}`);
  if (change.op === "delete") return h("li", {}, when, revision, h("span", { class: "del" }, "deleted"));
  const load = async () => (await read(key, Math.max(change.revision, oldest))).data;
  const preview = h("span", {}, bytes(change.size));
  if (change.size <= SHOWN_BYTES) load().then((data) => (preview.textContent = visible(decode(data)?.slice(0, 60) || preview.textContent)), () => {});
  const compare = async () => {
    const data = await load();
    const texts = [decode(data), now ? decode(now.data) : null];
    ask(`Revision ${number(change.revision)}${now ? " and the current value" : ""}`, texts.includes(null) ? valueView(data) : difference(...texts), [["Close", () => {}]]);
  };
  const verb = now ? "Revert" : "Recreate";
  const revert = async () => {
    const data = await load();
    const note = !now && change.lease && h("p", { class: "small" }, "The key is recreated without its lease, so it never expires.");
    ask(now ? "Revert to this value?" : "Recreate the key with this value?", [valueView(data), note || null], [[verb, () => write(key, data, now).then(reload)], ["Cancel", () => {}]]);
  };
  return h("li", {}, when, revision, preview, button(now ? "Compare" : "Show", tell(compare), { class: "link" }), button(verb, tell(revert), { class: "link" }));
}

/** Adds a page of older versions, newest first. */
function addHistory(list, key, now, page, reload) {
  const older = page.changes.filter((change) => !now || change.revision < now.mod_revision);
  list.append(...older.map((change) => historyLine(key, now, change, page.oldest_revision, reload)));
  const last = page.changes.at(-1);
  if (page.next) {
    const more = h("li", {}, button("Older versions", tell(async () => {
      const next = await get(page.next);
      if (!more.isConnected) return;
      more.remove();
      addHistory(list, key, now, next, reload);
    }), { class: "link" }));
    list.append(more);
  } else if (page.oldest_revision > 1) {
    list.append(h("li", {}, h("span", {}, `The history goes back to ${formatTime(page.oldest_time) ?? `revision ${number(page.oldest_revision)}`}.`)));
  } else if (last) {
    list.append(h("li", {}, h("span", {}, `First written at ${formatTime(last.time) ?? `revision ${number(last.revision)}`}.`)));
  }
}

async function showKey(pane, folder, key, signal, refresh) {
  const [now, page] = await Promise.all([read(key, null, signal), get(`/v1/history?key=${toAddress(key)}&limit=${HISTORY_PAGE}`, { signal })]);
  const history = h("ul", { class: "history", "aria-label": "Older versions" });
  addHistory(history, key, now, page, refresh);
  if (!now) {
    pane.replaceChildren(h("p", { class: "line" }, `Key ${keyText(key)} not found.`), history);
    return;
  }
  let expires = "never";
  if (now.lease) {
    const lease = await call("lease/timetolive", { ID: now.lease }, { signal }).catch(() => null);
    expires = lease ? `in ${duration(Math.max(0, Number(lease.TTL)))}` : "with its lease";
  }
  const fact = (name, value, kind) => h("div", {}, h("dt", {}, name), h("dd", { class: kind }, value));
  const changed = formatTime(page.changes.find((change) => change.revision === Number(now.mod_revision))?.time);
  const canEdit = editable(now.data) != null;
  pane.replaceChildren(
    h("dl", {}, fact("Key", keyText(key), "mono"), fact("Revision", number(now.mod_revision)), changed && fact("Changed", changed), fact("Value size", bytes(now.data.length)), fact("Expires", expires)),
    ...valueView(now.data),
    h("div", { class: "line" },
      canEdit && button("Edit", () => edit(key, now, refresh)),
      button("Copy", () => navigator.clipboard.writeText(decode(now.data) ?? hex(now.data))),
      button("Delete", () => remove(key, now, refresh)),
    ),
    history,
  );
}

/** Formats a limit exactly, as `coracle quota list` does. */
function limitText(size) {
  const units = ["B", "KiB", "MiB", "GiB"];
  const isDecimal = size % 1e6 === 0 && size % 2 ** 20 !== 0;
  let unit = 0;
  for (; !isDecimal && size % 1024 === 0 && unit < units.length - 1; unit++) size /= 1024;
  return `${number(size)} ${units[unit]}`;
}

/** Shows how much of its quota a folder has used, if it has one. */
function quotaView({ quota, keys, bytes: size }) {
  if (!quota) return null;
  const percent = Math.floor(Math.max(quota.keys ? (100 * keys) / quota.keys : 0, quota.bytes ? (100 * size) / quota.bytes : 0));
  const limits = [quota.keys && plural(quota.keys, "key"), quota.bytes && limitText(quota.bytes)].filter(Boolean).join(", ");
  return h("div", { class: percent >= 80 ? "small del" : "small" }, `${percent} % of its quota: ${limits}`);
}

/** Shows the folder's storage usage. `link` makes the link to one of its items. */
function usageView(usage, link) {
  const top = usage.largest.slice(0, LARGEST_ROWS);
  const stats = (item) => [["n", number(item.keys)], ["n", bytes(item.bytes)], ["n wide", bytes(item.bytes_with_history)], ["n wide", number(item.changes)]];
  const share = (item) => h("meter", { max: usage.bytes_with_history, value: item.bytes_with_history, "aria-label": "Share, with history" });
  const more = usage.items > top.length ? `, including ${number(usage.items - top.length)} not shown` : "";
  return [
    h("table", { class: "usage" },
      row(["Largest", ["n", "Keys"], ["n", "Size"], ["n wide", "With history"], ["n wide", "Changes"]], {}, "th"),
      top.map((item) => row([h("div", {}, link(item), share(item), quotaView(item)), ...stats(item)])),
      row([h("div", {}, `Total${more}`, quotaView(usage)), ...stats(usage)], { class: "total" }),
    ),
    h("p", { class: "line small wide" }, `Sizes include the keys' names. Changes are counted over the last ${duration(usage.changes_seconds)}.`),
  ];
}

/** Lists the keys that the user may read, as links. */
async function permitted(signal) {
  const { roles = [] } = await call("auth/user/get", { name: user() }, { signal });
  const responses = await Promise.all(roles.map((role) => call("auth/role/get", { role }, { signal })));
  const readable = responses.flatMap(({ perm = [] }) => perm).filter(({ permType }) => permType !== "WRITE");
  return readable.map(({ key }) => h("li", {}, h("a", { href: folderAddress(fromBase64(key)) }, keyText(fromBase64(key)))));
}

/** Shows the parent folders as breadcrumb links. */
function path(folder) {
  const parts = [h("a", { href: "#/keys" }, "all keys")];
  for (let at = 0, next; (next = folder.indexOf(47, at)) >= 0; at = next + 1) {
    parts.push(h("i", {}, "/"), h("a", { href: folderAddress(folder.slice(0, next + 1)) }, keyText(folder.slice(at, next)) || "(empty)"));
  }
  return h("nav", { class: "path", "aria-label": "Parent folders" }, parts);
}

async function countFolders(folders, signal) {
  if (folders.length === 0) return [];
  const success = folders.map((folder) => ({ request_range: { key: toBase64(folder), range_end: toBase64(prefixEnd(folder)), count_only: true } }));
  const { responses } = await call("kv/txn", { success }, { signal });
  return responses.map(({ response_range }) => response_range.count ?? 0);
}

// Counting takes a second with millions of keys, so the stats are cached while the user browses keys.
let counted = {};

/** Shows the page until `signal` is aborted. `address` is what follows "#/keys/". */
export async function show(page, address, signal) {
  const [place, query = ""] = address.split("?");
  const options = Object.fromEntries(query.split("&").map((part) => part.split("=")));
  const folder = fromAddress(place);
  const selected = options.key && fromAddress(options.key);
  const list = h("ul", {});
  const foot = h("div", { class: "line" });
  const pane = h("div", { class: "frame" }, h("p", { class: "line" }, "Choose a key to see its value."));
  page.append(h("h1", { class: "hidden" }, "Keys"), h("div", { class: "keys" }, h("div", { class: "frame" }, path(folder), list, foot), pane));

  const refresh = () => {
    counted = {};
    dispatchEvent(new Event("hashchange"));
  };
  const open = (key) => {
    const parent = key.slice(0, key.lastIndexOf(47) + 1);
    counted = {};
    location.hash = keyAddress(parent, key);
  };
  const withKey = (item) => ({ ...item, key: item.k_base64 ? fromBase64(item.k_base64) : encode(item.k) });
  const link = (item, about) => {
    const address = item.folder ? folderAddress(item.key) : keyAddress(folder, item.key, options.after);
    const current = selected && toAddress(selected) === toAddress(item.key);
    return h("a", { href: address, "aria-current": current && "true" }, keyText(item.key.slice(folder.length)) || "(this folder's own key)", about);
  };
  const line = (item, about) => h("li", { class: item.folder && "folder" }, link(item, about));
  // Adds the sizes of folders, and the deleted items that still have history.
  const addUsage = async (items, abouts) => {
    if (counted.place !== place || !selected) counted = { place, usage: await get(`/v1/usage?prefix=${toAddress(folder)}&limit=1000`, { signal }) };
    const usage = { ...counted.usage, largest: counted.usage.largest.map(withKey) };
    const rest = new Map(usage.largest.map((item) => [toAddress(item.key), item]));
    items.forEach((item, i) => {
      const found = rest.get(toAddress(item.key));
      if (found?.folder) abouts[i].append(h("b", {}, bytes(found.bytes)));
      rest.delete(toAddress(item.key));
    });
    const deleted = options.after ? [] : [...rest.values()].filter((item) => item.keys === 0).slice(0, DELETED_ROWS);
    list.append(...deleted.map((item) => line(item, h("span", { class: "gone" }, "deleted"))));
    if (usage.keys > 0) foot.before(h("p", { class: "line small" }, `${plural(usage.keys, "key")} · ${bytes(usage.bytes)} of names and values`));
    if (!selected && usage.items > 0) pane.replaceChildren(...usageView(usage, link));
  };
  try {
    const after = options.after ? `&after=${options.after}` : "";
    const { data, next } = await get(`/v1/data?prefix=${toAddress(folder)}&separator=/&keys_only=true&limit=${PAGE_KEYS}${after}`, { signal });
    const items = data.map(withKey);
    const counts = await countFolders(items.filter((item) => item.folder).map((item) => item.key), signal);
    const abouts = items.map((item) => h("span", {}, item.folder ? plural(counts.shift(), "key") : bytes(item.key.length + item.v_bytes)));
    list.append(...items.map((item, i) => line(item, abouts[i])));
    addUsage(items, abouts).catch((error) => foot.before(h("p", { class: "line small" }, `Can't load the sizes: ${error.message}`)));
    if (items.length === 0) list.append(h("li", { class: "empty" }, folder.length > 0 ? "This folder is empty." : "There are no keys yet."));
    foot.append(
      button("New key", () => create(folder, open)),
      folder.length > 0 && items.length > 0 ? button("Delete folder", tell(() => removeFolder(folder, refresh))) : "",
      folder.length > 0 ? button("Undo…", tell(() => undo(folder))) : "",
      next ? h("a", { class: "next", href: `${folderAddress(folder)}?after=${/after=([^&]*)/.exec(next)[1]}` }, "Next page") : "",
    );
  } catch (error) {
    if (signal.aborted) return;
    list.append(h("li", { class: "empty" }, error.message));
    if (error.status === 403 && user()) list.append(h("li", { class: "empty" }, `${user()} may read:`), ...(await permitted(signal)));
  }
  if (selected) {
    await showKey(pane, folder, selected, signal, refresh).catch((error) => {
      if (!signal.aborted) pane.replaceChildren(h("p", { class: "line" }, error.message));
    });
  }
}
