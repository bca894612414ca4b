// Previews what reverting a folder or a key to an earlier time would change, and shows the `coracle undo` command that does it. This
// page writes nothing. A target is {name, isKey}.

import { dataOf, fromBase64, get, keyOf, pagesOf, toAddress, toBase64 } from "./api.js";
import { deletions } from "./deletions.js";
import { ask, reportingFailure } from "./dialog.js";
import { button, commandView, datesOfLocal, h, keyText, keyTitle, formatTime, number, plural } from "./dom.js";
import { leaseSeconds, readKey, readVersion } from "./writes.js";

// The plan is in the page's memory. Larger folders get no preview.
const KEYS_MAX = 10000;
const BYTES_MAX = 32e6;
const OFFERED_CHANGES = 5;
const COUNTED_KEYS = 1000;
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

const beginsWith = (key, prefix) => prefix.every((byte, i) => key[i] === byte);
const historyOf = ({ name, isKey }) => `/v1/history?${isKey ? "key" : "prefix"}=${toAddress(name)}&limit=${COUNTED_KEYS}`;

/** Returns {found, next}: up to `count` changes from the path `next` on, one for each revision, and the path of the older changes, if there
 *  may be any. The steps of the deletions `known` are left out. */
async function readChanges(target, next, count, known, signal) {
  const found = [];
  for (let i = 0; next && found.length < count && i < SEARCHED_PAGES; i++) {
    const page = await get(next, { signal });
    next = page.next;
    if (page.changes.length === 0) continue;
    const [{ revision, time, op }] = page.changes;
    if (revision <= page.oldest_revision) return { found };
    const together = page.changes.filter((change) => change.revision === revision);
    const keys = together.length > 1 ? plural(together.length, "key") + (together.length === COUNTED_KEYS ? " or more" : "") : keyTitle(keyOf(together[0]));
    const kind = together.every((change) => change.op === op) ? op : "change";
    const deletion = kind === "delete" && known.find(({ prefix, before, last }) => revision > before && revision <= last && beginsWith(keyOf(together[0]), prefix));
    if (!deletion) found.push({ revision, time, kind, what: `${keys} ${kind}d` });
    const isLast = !next && together.length === page.changes.length;
    next = isLast ? null : `${historyOf(target)}&revision=${deletion ? deletion.before : revision - 1}`;
  }
  return { found, next };
}

/** Returns this tab's deletions that concern the target, and that the history, of which `page` is the first, still covers. */
function deletionsOf({ name, isKey }, page) {
  const concerns = ({ prefix }) => beginsWith(name, prefix) || (!isKey && beginsWith(prefix, name));
  return deletions().filter((deletion) => concerns(deletion) && deletion.before >= page.oldest_revision && deletion.last <= page.revision);
}

/** Warns if the change just before the undone ones was a deletion, too. Any client may have deleted a folder in several steps. */
async function partialNote(target, revision) {
  const { found: [previous] } = await readChanges(target, `${historyOf(target)}&revision=${revision}`, 1, []);
  return previous?.kind === "delete" && !target.isKey && h("p", { class: "left" },
    `This may cover only a part of a deletion. It doesn't undo the change before it: ${previous.what} at ${nameOf(previous)}. To include that, go back, and choose an older change.`);
}

/** Returns the {value, lease} of each key, now or at a revision, or null if that is too much. Names and values are in base64. */
async function readAll({ name, isKey }, revision) {
  if (isKey) {
    const version = revision ? await readVersion(name, revision) : (await readKey(name)).version;
    return new Map(version && [[toBase64(name), { value: toBase64(version.data), lease: version.lease }]]);
  }
  const all = new Map();
  let size = 0;
  for await (const { data } of pagesOf(`/v1/data?prefix=${toAddress(name)}${revision ? `&revision=${revision}` : ""}`)) {
    for (const record of data) {
      const [key, value] = [keyOf(record), dataOf(record)];
      all.set(toBase64(key), { value: toBase64(value), lease: record.lease });
      size += key.length + value.length;
    }
    if (all.size > KEYS_MAX || size > BYTES_MAX) return null;
  }
  return all;
}

/** Returns the steps and the number of keys that stay, or null if the folder is too large. */
async function makePlan(target, revision, onlyDeleted) {
  const then = await readAll(target, revision);
  const now = then && (await readAll(target));
  if (!now) return null;
  const keys = new Set([...then.keys(), ...now.keys()]);
  const steps = [];
  const leases = new Map();
  for (const key of keys) {
    const [old, present] = [then.get(key), now.get(key)];
    if (present && (onlyDeleted || (old && old.value === present.value && old.lease === present.lease))) continue;
    const lease = old?.lease;
    if (lease && !leases.has(lease)) leases.set(lease, (await leaseSeconds(lease)) !== null);
    // A key with a lease may be a lock, which must be neither revived nor taken from its holder.
    const action = present?.lease || leases.get(lease) ? "leased" : lease ? "expired" : !present ? "recreate" : old ? "overwrite" : "delete";
    steps.push({ action, key });
  }
  return { steps, unchanged: keys.size - steps.length };
}

function listOf(steps) {
  const groups = Object.entries(ACTIONS).map(([action, [kind, word]]) => {
    const names = steps.filter((step) => step.action === action).map((step) => keyText(fromBase64(step.key)).slice(0, 300));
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

function commandFor({ name, isKey }, revision, onlyDeleted) {
  // The shell would end the argument at that byte, and the command would revert a shorter prefix, with other keys.
  if (name.includes(0)) return h("p", {}, "This name contains a zero byte, so it can't be passed to coracle undo.");
  const words = [`--rev=${revision}`, onlyDeleted && "--only-deleted", isKey && "--exact", name[0] === "-".charCodeAt(0) && "--", name.length > 0 ? shellWord(name) : "--all"];
  return [
    h("p", {}, "To undo, run this command with this cluster's endpoints and your credentials. It prints its own plan, and asks for confirmation:"),
    commandView(`coracle undo ${words.filter(Boolean).join(" ")}`),
  ];
}

/** Shows how to undo the folder's last deletion, if the user has made one since the page was loaded. */
export function deletionView(folder) {
  const deletion = deletions().find(({ prefix, time }) => toBase64(prefix) === toBase64(folder) && time > performance.timeOrigin);
  return deletion && [h("strong", {}, `You deleted ${plural(deletion.count, "key")} at ${formatTime(deletion.time)}.`), commandFor({ name: folder }, deletion.before, true)];
}

function showPlan({ steps, unchanged }, when, command, partial) {
  const stats = [["Recreate", "recreate"], ["Overwrite", "overwrite"], ["Delete", "delete"], ["Lease expired", "expired"]].map(([name, action]) => [name, countOf(steps, action)]);
  const facts = h("dl", {}, [...stats, ["Unchanged", unchanged]].map(([name, count]) => h("div", {}, h("dt", {}, name), h("dd", {}, number(count)))));
  const note = countOf(steps, "expired") > 0 && h("p", { class: "small" }, "Keys whose lease has expired or was revoked are skipped. To recreate them, add --drop-leases.");
  const leasedNote = countOf(steps, "leased") > 0 && h("p", { class: "small" }, "Keys with a lease may be locks, so they are skipped. To revert them, add --include-leased.");
  const fields = [partial, facts, listOf(steps), steps.length > 0 && command, note, leasedNote];
  ask(steps.length > 0 ? `Reverting to ${when}` : "There is nothing to undo", fields, { leave: "Back" });
}

/** Asks for the time to revert the target to, and previews the changes. `signal` is the page's. */
export async function undo(target, signal) {
  const address = historyOf(target);
  const newest = await get(address, { signal });
  const known = deletionsOf(target, newest);
  let older = await readChanges(target, address, OFFERED_CHANGES, known, signal);
  const oldest = newest.oldest_time;

  // An offer is {target, revision, when, isDeletion}. The value of its radio button is its index.
  const offers = [];
  const onlyDeleted = h("input", { type: "checkbox", checked: known.length > 0 });
  const choice = (...parts) => h("label", { class: "choice" }, parts);
  const radio = (value, properties) => h("input", { type: "radio", name: "to", value: String(value), ...properties });
  const offer = (what, details) => {
    const i = offers.push({ target, ...details }) - 1;
    // Undoing a deletion shouldn't take back what was written since. Other choices would do little with that limit.
    const onchange = () => known.length > 0 && (onlyDeleted.checked = Boolean(details.isDeletion));
    return choice(radio(i, { checked: i === 0, onchange }), details.when, h("span", {}, what));
  };
  const deletionChoice = ({ prefix, count, time, before }) => offer(`you deleted ${plural(count, "key")} in ${keyTitle(prefix)} (after revision ${number(before)})`, {
    target: beginsWith(target.name, prefix) ? target : { name: prefix }, revision: before, when: `before ${formatTime(time)}`, isDeletion: true,
  });
  const changeChoice = (change) => offer(change.time ? `${change.what} (revision ${number(change.revision)})` : change.what, {
    revision: change.revision - 1, when: `before ${nameOf(change)}`,
  });
  const choices = h("div", {}, known.map(deletionChoice), older.found.map(changeChoice));
  const addOlder = async () => {
    const { next } = older;
    const more = await readChanges(target, next, 4 * OFFERED_CHANGES, known);
    if (older.next !== next) return;
    older = more;
    const added = older.found.map(changeChoice);
    choices.append(...added);
    olderButton.hidden = !older.next;
    (added[0]?.control ?? (older.next ? olderButton : other)).focus();
  };
  const olderButton = button("Older changes", reportingFailure(addOlder), { class: "link older", hidden: !older.next });
  const other = radio("", { checked: offers.length === 0 });
  const which = h("select", { hidden: true, "aria-label": "Which of the two times" });
  const time = h("input", { type: "datetime-local", step: 1, "aria-label": "Time", oninput: () => (other.checked = which.hidden = true) });
  time.valueAsNumber = Math.floor(Date.now() / 60000 - 10 - new Date().getTimezoneOffset()) * 60000;
  const fields = [
    h("fieldset", {}, h("legend", {}, `Revert this ${target.isKey ? "key" : "folder"} to its state`), choices, olderButton, choice(other, "at", time, which)),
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
    let chosen = offers[chooser.querySelector("[name=to]:checked").value];
    if (!chosen) {
      if (!time.value) throw new Error("Choose a time.");
      const at = chosenTime();
      chosen = { target, revision: (await get(`${address}&at=${at}`)).revision, when: formatTime(at) };
    }
    const isOnlyDeleted = onlyDeleted.checked;
    const plan = await makePlan(chosen.target, chosen.revision, isOnlyDeleted);
    const partial = !chosen.isDeletion && (await partialNote(target, chosen.revision));
    if (!chooser.open) return false;
    const command = commandFor(chosen.target, chosen.revision, isOnlyDeleted);
    if (plan) showPlan(plan, chosen.when, command, partial);
    else ask("This folder is too large for a preview", [partial, command], { leave: "Back" });
    return false;
  };
  const chooser = ask(`Undo changes ${target.isKey ? "of" : "in"} ${keyTitle(target.name) || "all keys"}`, fields, { action: ["Show what would change", review] });
}
