// The dialogs that change keys. Each shows what will happen, and has writes.js do exactly that. `seen` is a result of readKey().

import { decode, encode, toBase64 } from "./api.js";
import { ask, closeDialog } from "./dialog.js";
import { difference, lineEndsOf, merge, withLineFeeds } from "./difference.js";
import { button, duration, h, keyText, keyTitle, number, plural } from "./dom.js";
import { mayUseGateway } from "./permissions.js";
import { valueView } from "./values.js";
import { Conflict, atomicKeysMax, countKeys, deleteAllKeys, deleteKeys, leaseSeconds, readKey, writeKey } from "./writes.js";

const note = (text) => text && h("p", { class: "small" }, text);

/** Returns why a text field can't hold the value without changing it, or null if it can. */
export function whyNotEditable(data) {
  const text = decode(data);
  if (text == null || text.includes("\0")) return "This value is binary, so it can't be edited here.";
  return lineEndsOf(text).length > 1 ? "This value mixes kinds of line ends, which an edit here would change." : null;
}

/** Says what a write means for the key's expiry. `hadLease` is about the version that the new value comes from. */
async function expiryNote({ version }, hadLease) {
  if (!version?.lease) return note(hadLease && "The key is written without its former lease, so it never expires.");
  const seconds = await leaseSeconds(version.lease);
  if (seconds === null) return null;
  const keeps = `The key keeps its lease, so it expires in ${duration(seconds)} unless the lease is renewed.`;
  if (mayUseGateway()) return note(keeps);
  // No response says which kind of lease a key has.
  const signIn = () => dispatchEvent(new CustomEvent("credentials-needed", { detail: { isQuiet: false } }));
  return note([keeps, " If it was written with ttl, a certificate can't keep that lease, and you must first ", button("sign in with a password", signIn, { class: "link" }), "."]);
}

/** Like writeKey(), and says how to go on after a failure. `advice` is for a conflict. */
async function writeOrAdvise(seen, data, task, advice) {
  try {
    await writeKey(seen, data, task);
  } catch (error) {
    if (error instanceof Conflict) error.message += ` ${advice}`;
    if (error.message.includes('made by "ttl"')) error.message = "Nothing was saved, because this key was written with ttl. Sign in with a password, and try again.";
    throw error;
  }
}

/** Returns {data, views}: what saving a draft of `base` over `version` writes, and the review of that. If another client has changed the
 *  value, its change and its line ends are kept where that is possible. */
async function planEdit(base, draft, version) {
  const current = version && !whyNotEditable(version.data) ? decode(version.data) : null;
  // A text field normalizes line ends, so they are restored.
  const [lineEnd = "\n"] = [...lineEndsOf(current ?? ""), ...lineEndsOf(base)];
  const dataOf = (text) => encode(text.replaceAll("\n", lineEnd));
  if (!version || current === base) return { data: dataOf(draft), views: await difference(version?.data, dataOf(draft)) };

  const merged = current === null ? null : await merge(withLineFeeds(base), draft, withLineFeeds(current));
  const data = dataOf(merged ?? draft);
  const views = [
    h("h3", {}, "The other client's change"),
    await difference(encode(base), version.data),
    h("h3", {}, "What Save changes in the current value"),
    merged === null ? h("p", { class: "left" }, "The two changes can't be combined, so your draft replaces the other client's value.") : note("The other client's change is kept."),
    await difference(version.data, data),
  ];
  return { data, views };
}

export function editKey(opened) {
  let seen = opened;
  let base = decode(opened.version.data); // the text that the draft began with
  const field = h("textarea", { rows: 16, spellcheck: "false", "aria-label": "New value" });
  field.value = withLineFeeds(base);
  const isDraft = () => field.value !== withLineFeeds(base);
  const say = (text) => (editor.querySelector(".problem").textContent = text);

  async function save(reviewed, draft, data, task) {
    try {
      await writeOrAdvise(reviewed, data, task, "Your draft isn't saved.");
    } catch (error) {
      if (!(error instanceof Conflict) || !editor.open) throw error;
      seen = error.current;
      say(`${error.message} Review it again to ${seen.version ? "see both changes" : "create the key again"}.`);
      return false;
    }
    if (field.value === draft || !editor.open) return true;

    // The user has gone back, and typed more. If this read fails, the next save finds the new version by its conflict.
    seen = await readKey(seen.key).catch(() => seen);
    base = draft.replaceAll("\n", lineEndsOf(decode(data))[0] ?? "\n");
    say("What you had reviewed is saved. What you have typed since isn't.");
    return false;
  }

  const review = async ({ signal }) => {
    const [reviewed, draft] = [seen, field.value];
    if (reviewed.version && !isDraft()) throw new Error("Nothing has changed yet.");
    const { data, views } = await planEdit(base, draft, reviewed.version);
    if (reviewed.version && toBase64(data) === toBase64(reviewed.version.data)) throw new Error("The key already has this value.");
    const expiry = await expiryNote(reviewed, opened.version.lease);
    signal.throwIfAborted();
    const submit = async (task) => {
      if (await save(reviewed, draft, data, task)) return () => closeDialog(editor);
      closeDialog(dialog);
      return false;
    };
    const dialog = ask(reviewed.version ? "Save this change?" : "Create the key again?", [views, expiry], { action: ["Save", submit, "The change was saved"], leave: "Back" });
    return false;
  };
  const editor = ask(`Edit ${keyTitle(opened.key)}`, field, { action: ["Review the change", review], isDraft });
}

/** Calls `done` with the new key. */
export function createKey(prefix, done) {
  // A field would drop a line end, and can't hold other bytes than text. Such a prefix stays outside of it.
  const isTypable = /^\P{Cc}*$/u.test(decode(prefix) ?? "\0");
  const name = h("input", { required: true, value: isTypable && decode(prefix), spellcheck: "false", autocomplete: "off" });
  const value = h("textarea", { rows: 8, spellcheck: "false" });
  const original = name.value;
  let seen = null;
  const create = async (task) => {
    const key = Uint8Array.from([...(isTypable ? [] : prefix), ...encode(name.value)]);
    // A second click must repeat the first attempt, whose response may have been lost.
    if (!seen || toBase64(seen.key) !== toBase64(key)) seen = { ...(await readKey(key, task)), version: null };
    await writeOrAdvise(seen, encode(value.value), task, "Choose another name.").catch((error) => {
      if (error instanceof Conflict) seen = null;
      throw error;
    });
    return () => task.signal.aborted || done(key);
  };
  const isDraft = () => value.value !== "" || name.value !== original;
  const fields = [h("label", {}, isTypable ? "Key" : h("span", {}, "Key, after ", h("code", {}, keyText(prefix))), name), h("label", {}, "Value", value)];
  ask("New key", fields, { action: ["Create", create, "The key was created"], isDraft });
  name.setSelectionRange(original.length, original.length);
}

export function deleteKey(seen) {
  const submit = (task) => writeOrAdvise(seen, null, task, "You have deleted nothing. Cancel to see its current state.");
  const text = h("p", {}, "The history of ", h("code", {}, keyText(seen.key)), " stays readable until it is compacted.");
  ask(`Delete ${keyTitle(seen.key)}?`, text, { action: ["Delete", submit, "The key was deleted"] });
}

/** Offers to write the value of an older version. `signal` is the page's. */
export async function revertKey(seen, older, signal) {
  const change = seen.version ? await difference(seen.version.data, older.data) : valueView(older.data);
  const expiry = await expiryNote(seen, older.lease);
  signal.throwIfAborted();
  const [title, verb, outcome] = seen.version
    ? ["Revert to this value?", "Revert", "The key was reverted"]
    : ["Recreate the key with this value?", "Recreate", "The key was recreated"];
  const submit = (task) => writeOrAdvise(seen, older.data, task, "You have changed nothing. Cancel to see its current state.");
  ask(title, [change, expiry], { action: [verb, submit, outcome] });
}

export async function deleteFolder(folder, signal) {
  confirmDeletion(await countKeys(folder, signal), { prefix: folder, count: 0 });
}

/** Asks whether to delete the keys that were counted. After a conflict, it asks again, with the new count and with `reason`. A folder that is
 *  written all the time would never pass, so then it also offers to delete without a condition. */
function confirmDeletion(seen, deletion, reason = "") {
  const name = h("input", { spellcheck: "false", autocomplete: "off" });
  const regardless = h("input", { type: "checkbox" });
  const submit = async (task) => {
    if (![decode(seen.prefix), keyText(seen.prefix)].includes(name.value)) throw new Error("The prefix doesn't match.");
    try {
      await (regardless.checked ? deleteAllKeys(deletion) : deleteKeys(seen, deletion, task));
    } catch (error) {
      if (!(error instanceof Conflict) || task.signal.aborted) throw error;
      closeDialog(dialog);
      confirmDeletion(error.current, deletion, `${error.message} To go on, confirm again. If the writes continue, check the box.`);
      return false;
    }
  };
  const fields = [
    h("p", {}, "All keys that begin with ", h("code", {}, keyText(seen.prefix)), " will be deleted."),
    note(seen.count > atomicKeysMax() && `More than ${number(atomicKeysMax())} keys are deleted in several steps, and other clients see the states in between.`),
    h("label", {}, "Type this prefix to confirm", name),
    reason && h("label", { class: "choice" }, regardless, "Also delete keys written since this count"),
  ];
  const dialog = ask(`Delete ${plural(seen.count, "key")}?`, fields, { action: [`Delete ${plural(seen.count, "key")}`, submit, "The folder was deleted"] });
  dialog.querySelector(".problem").textContent = reason;
}
