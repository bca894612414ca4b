// Previews what reverting a folder to an earlier time would change, and shows the `coracle undo` command that does it. This page
// writes nothing.

import { call, fromBase64, get, prefixEnd, toAddress, toBase64 } from "./api.js";
import { ask, datesOfLocal, h, keyText, formatTime, number, plural } from "./dom.js";

// The plan is in the page's memory. Larger folders get no preview.
const KEYS_MAX = 10000;
const BYTES_MAX = 32e6;
const OFFERED_CHANGES = 5;
const COUNTED_KEYS = 100;
const SEARCHED_PAGES = 30;

// For each action: its color and its name. Destructive ones come first.
const ACTIONS = {
  leased: ["left", "has a lease"],
  expired: ["left", "lease expired"],
  delete: ["del", "delete"],
  overwrite: ["", "overwrite"],
  recreate: ["put", "recreate"],
};

const nameOf = (change) => formatTime(change.time) ?? `revision ${number(change.revision)}`;
const countOf = (steps, action) => steps.filter((step) => step.action === action).length;
const sizeOf = (kv) => (kv ? Math.floor(kv.key.replaceAll("=", "").length * 0.75) + Math.floor((kv.value ?? "").replaceAll("=", "").length * 0.75) : 0);

/** Returns the folder's last changes, one for each revision, and how far back the history reaches. */
async function lastChanges(address) {
  const found = [];
  let page;
  for (let next = address, i = 0; next && found.length < OFFERED_CHANGES && i < SEARCHED_PAGES; i++) {
    page = await get(next);
    next = page.next;
    if (page.changes.length === 0) continue;
    const [{ revision, time, op, k, k_base64 }] = page.changes;
    if (revision <= page.oldest_revision) break;
    const together = page.changes.filter((change) => change.revision === revision);
    const keys = together.length > 1 ? plural(together.length, "key") + (together.length === COUNTED_KEYS ? " or more" : "") : keyText(k ?? fromBase64(k_base64));
    found.push({ revision, time, what: `${keys} ${together.every((change) => change.op === op) ? op : "change"}d` });
    next = `${address}&revision=${revision - 1}`;
  }
  return { found, oldest: page.oldest_time };
}

/** Returns the keys at a revision by their names in base64, or null if they are too large. */
async function readAll(range, revision, limit) {
  const all = new Map();
  for (let { key } = range, size = 0; size < BYTES_MAX; ) {
    const { kvs = [], more } = await call("kv/range", { ...range, key, revision, limit });
    for (const kv of kvs) {
      all.set(kv.key, kv);
      size += sizeOf(kv);
    }
    if (!more) return all;
    key = btoa(atob(kvs.at(-1).key) + "\0");
  }
  return null;
}

/** Returns the steps and the number of keys that stay, or null if the folder is too large. */
async function makePlan(folder, revision, onlyDeleted) {
  const range = { key: toBase64(folder), range_end: toBase64(prefixEnd(folder)) };
  const counts = await Promise.all([0, revision].map((revision) => call("kv/range", { ...range, revision, count_only: true })));
  if (counts.some(({ count }) => count > KEYS_MAX)) return null;
  const usage = await get(`/v1/usage?prefix=${toAddress(folder)}&limit=1`);
  const limit = usage.bytes_with_history > BYTES_MAX ? 16 : 1000;
  const then = await readAll(range, revision, limit);
  const now = then && (await readAll(range, counts[0].header.revision, limit));
  if (!now) return null;
  const keys = new Set([...then.keys(), ...now.keys()]);
  const steps = [];
  const leases = new Map();
  for (const key of keys) {
    const [old, present] = [then.get(key), now.get(key)];
    if (present && (onlyDeleted || (old && old.value === present.value && old.lease === present.lease))) continue;
    const lease = old?.lease;
    if (lease && !leases.has(lease)) leases.set(lease, (await call("lease/timetolive", { ID: lease })).TTL !== "-1");
    // A key with a lease may be a lock, which must be neither revived nor taken from its holder.
    const action = present?.lease || leases.get(lease) ? "leased" : lease ? "expired" : !present ? "recreate" : old ? "overwrite" : "delete";
    steps.push({ action, key });
  }
  return { steps, unchanged: keys.size - steps.length };
}

function listOf(steps) {
  const groups = Object.entries(ACTIONS).map(([action, [kind, word]]) => {
    const names = steps.filter((step) => step.action === action).map((step) => keyText(fromBase64(step.key)).slice(0, 300).replaceAll("\n", "␊"));
    return h("div", { class: kind }, names.map((name) => `${word.padEnd(13)}  ${name}`).join("\n"));
  });
  return steps.length > 0 ? h("pre", { tabindex: 0, "aria-label": "Keys" }, groups) : "";
}

/** Quotes bytes as one word of a shell command. Bytes other than printable ASCII are escaped, so that they survive being copied. */
function shellWord(data) {
  const text = String.fromCharCode(...data);
  if (/^[\w.:/-]+$/.test(text)) return text;
  if (/^[ -~]+$/.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  return `$'${toAddress(data).replaceAll("%", "\\x")}'`;
}

function commandFor(folder, revision, onlyDeleted) {
  // The shell would end the argument at that byte, and the command would revert a shorter prefix, with other keys.
  if (folder.includes(0)) return h("p", {}, "This folder's name contains a zero byte, so it can't be passed to coracle undo.");
  const word = shellWord(folder);
  const endOfFlags = folder[0] === "-".charCodeAt(0) ? "-- " : "";
  return [
    h("p", {}, "To undo, run this command with this cluster's endpoints and your credentials. It prints its own plan, and asks for confirmation:"),
    h("pre", { tabindex: 0, class: "command" }, `coracle undo --rev=${revision}${onlyDeleted ? " --only-deleted" : ""} ${endOfFlags}${word}`),
  ];
}

function showPlan({ steps, unchanged }, when, command) {
  const stats = [["Recreate", "recreate"], ["Overwrite", "overwrite"], ["Delete", "delete"], ["Lease expired", "expired"]].map(([name, action]) => [name, countOf(steps, action)]);
  const facts = h("dl", {}, [...stats, ["Unchanged", unchanged]].map(([name, count]) => h("div", {}, h("dt", {}, name), h("dd", {}, number(count)))));
  const note = countOf(steps, "expired") > 0 && h("p", { class: "small" }, "Keys whose lease has expired or was revoked are skipped. To recreate them, add --drop-leases.");
  const leasedNote = countOf(steps, "leased") > 0 && h("p", { class: "small" }, "Keys with a lease may be locks, so they are skipped. To revert them, add --include-leased.");
  const fields = [facts, listOf(steps), steps.length > 0 && command, note, leasedNote];
  ask(steps.length > 0 ? `Reverting to ${when}` : "There is nothing to undo", fields, [["Back", () => {}]]);
}

/** Asks for the time to revert the folder to, and previews the changes. */
export async function undo(folder) {
  const address = `/v1/history?prefix=${toAddress(folder)}&limit=${COUNTED_KEYS}`;
  const { found, oldest } = await lastChanges(address);
  const radio = (value, checked) => h("input", { type: "radio", name: "to", value, checked });
  const other = radio("", found.length === 0);
  const which = h("select", { hidden: true, "aria-label": "Which of the two times" });
  const time = h("input", { type: "datetime-local", step: 1, "aria-label": "Time", oninput: () => (other.checked = which.hidden = true) });
  time.valueAsNumber = Math.floor(Date.now() / 60000 - 10 - new Date().getTimezoneOffset()) * 60000;
  const onlyDeleted = h("input", { type: "checkbox" });
  const choice = (...parts) => h("label", { class: "choice" }, parts);
  const choices = found.map((change, i) => choice(radio(i, i === 0), `before ${nameOf(change)}`, h("span", {}, change.time ? `${change.what} (revision ${number(change.revision)})` : change.what)));
  const fields = [
    h("fieldset", {}, h("legend", {}, "Revert this folder to its state"), choices, choice(other, "at", time, which)),
    choice(onlyDeleted, "Only recreate deleted keys"),
    oldest && h("p", { class: "small" }, `The history goes back to ${formatTime(oldest)}. To keep more, raise --auto-compaction-retention, or add what coracle doctor says is short.`),
  ];
  const chosenTime = () => {
    const dates = datesOfLocal(time.value);
    if (dates.length === 0) throw new Error("This time doesn't exist in your time zone, because the clocks were set forward.");
    if (dates.length > 1 && which.hidden) {
      which.replaceChildren(h("option", { value: "" }, "Choose…"), ...dates.map((date, i) => h("option", { value: String(i) }, formatTime(date))));
      which.hidden = false;
    }
    const date = dates.length > 1 ? dates[which.value] : dates[0];
    if (!date) throw new Error(`This time exists twice in your time zone. Choose ${dates.map(formatTime).join(" or ")}.`);
    return date.toISOString().replace(".000", "");
  };
  const review = async () => {
    const change = found[chooser.querySelector("[name=to]:checked").value];
    if (!change && !time.value) throw new Error("Choose a time.");
    const at = !change && chosenTime();
    const revision = change ? change.revision - 1 : (await get(`${address}&at=${at}`)).revision;
    const plan = await makePlan(folder, revision, onlyDeleted.checked);
    if (!chooser.open) return false;
    const command = commandFor(folder, revision, onlyDeleted.checked);
    if (plan) showPlan(plan, change ? `before ${nameOf(change)}` : formatTime(at), command);
    else ask("This folder is too large for a preview", [command], [["Back", () => {}]]);
    return false;
  };
  const chooser = ask(`Undo changes in ${keyText(folder)}`, fields, [["Show what would change", review], ["Cancel", () => {}]]);
}
