// The dialogs that change keys. Each shows what will happen, and has writes.js do exactly that. `seen` is a result of readKey().

import { decode, encode } from "./api.js";
import { ask, closeDialog } from "./dialog.js";
import { duration, h, keyText, number, plural } from "./dom.js";
import { difference, hex, valueView } from "./values.js";
import { Conflict, atomicKeysMax, countKeys, deleteKeys, leaseSeconds, readKey, writeKey } from "./writes.js";

const lineEndsOf = (text) => [...new Set(text.match(/\r\n|\r|\n/g))];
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
  return note(seconds !== null && `The key keeps its lease, so it expires in ${duration(seconds)} unless the lease is renewed.`);
}

/** Like writeKey(), and adds `advice` to the message of a conflict. */
async function writeOrAdvise(seen, data, task, advice) {
  try {
    await writeKey(seen, data, task);
  } catch (error) {
    if (error instanceof Conflict) error.message += ` ${advice}`;
    throw error;
  }
}

export function editKey(opened) {
  // A text field normalizes line ends, so the original ones are restored.
  const [lineEnd = "\n"] = lineEndsOf(decode(opened.version.data));
  const textOf = ({ version }) => (version ? decode(version.data)?.replaceAll(lineEnd, "\n") ?? hex(version.data) : "");
  const field = h("textarea", { rows: 16, spellcheck: "false", "aria-label": "New value" });
  const original = textOf(opened);
  field.value = original;
  let seen = opened;

  const save = async (task) => {
    try {
      await writeKey(seen, encode(field.value.replaceAll("\n", lineEnd)), task);
      closeDialog(editor);
    } catch (error) {
      if (!(error instanceof Conflict) || !editor.open) throw error;
      seen = error.current;
      const next = seen.version ? "to compare it with the current value" : "to create the key again";
      editor.querySelector(".problem").textContent = `${error.message} Your draft isn't saved, but is still here. Review it ${next}.`;
    }
  };
  const review = async ({ signal }) => {
    if (seen.version && field.value === textOf(seen)) throw new Error(seen === opened ? "Nothing has changed yet." : "The key already has this value.");
    const expiry = await expiryNote(seen, opened.version.lease);
    signal.throwIfAborted();
    ask(seen.version ? "Save this change?" : "Create the key again?", [difference(textOf(seen), field.value), expiry], { action: ["Save", save], leave: "Back" });
    return false;
  };
  const editor = ask(`Edit ${keyText(opened.key)}`, field, { action: ["Review the change", review], isDraft: () => field.value !== original });
}

/** Calls `done` with the new key. */
export function createKey(prefix, done) {
  const name = h("input", { required: true, value: decode(prefix) ?? "", spellcheck: "false", autocomplete: "off" });
  const value = h("textarea", { rows: 8, spellcheck: "false" });
  const original = name.value;
  let seen = null;
  const create = async (task) => {
    // A second click must repeat the first attempt, whose response may have been lost.
    if (!seen || decode(seen.key) !== name.value) seen = { ...(await readKey(encode(name.value), task)), version: null };
    await writeOrAdvise(seen, encode(value.value), task, "Choose another name.").catch((error) => {
      if (error instanceof Conflict) seen = null;
      throw error;
    });
    closeDialog(dialog);
    done(seen.key);
  };
  const isDraft = () => value.value !== "" || name.value !== original;
  const dialog = ask("New key", [h("label", {}, "Key", name), h("label", {}, "Value", value)], { action: ["Create", create], isDraft });
}

export function deleteKey(seen) {
  const action = ["Delete", (task) => writeOrAdvise(seen, null, task, "You have deleted nothing. Cancel to see its current state.")];
  ask(`Delete ${keyText(seen.key)}?`, h("p", {}, "Its history stays readable until it is compacted."), { action });
}

/** Offers to write the value of an older version. `signal` is the page's. */
export async function revertKey(seen, older, signal) {
  const expiry = await expiryNote(seen, older.lease);
  signal.throwIfAborted();
  const [title, verb] = seen.version ? ["Revert to this value?", "Revert"] : ["Recreate the key with this value?", "Recreate"];
  const action = [verb, (task) => writeOrAdvise(seen, older.data, task, "You have changed nothing. Cancel to see its current state.")];
  ask(title, [valueView(older.data), expiry], { action });
}

export async function deleteFolder(folder, signal) {
  confirmDeletion(await countKeys(folder, signal));
}

/** Asks whether to delete the keys that were counted. After a conflict, it asks again, with the new count and with `reason`. */
function confirmDeletion(seen, reason = "") {
  const name = h("input", { spellcheck: "false", autocomplete: "off" });
  const submit = async (task) => {
    if (![decode(seen.prefix), keyText(seen.prefix)].includes(name.value)) throw new Error("The prefix doesn't match.");
    try {
      await deleteKeys(seen, task);
    } catch (error) {
      if (!(error instanceof Conflict) || task.signal.aborted) throw error;
      closeDialog(dialog);
      confirmDeletion(error.current, `${error.message} Confirm the new count to go on.`);
    }
  };
  const fields = [
    h("p", {}, "All keys that begin with ", h("code", {}, keyText(seen.prefix)), " will be deleted."),
    note(seen.count > atomicKeysMax() && `More than ${number(atomicKeysMax())} keys are deleted in several steps, and other clients see the states in between.`),
    h("label", {}, "Type this prefix to confirm", name),
  ];
  const dialog = ask(`Delete ${plural(seen.count, "key")}?`, fields, { action: [`Delete ${plural(seen.count, "key")}`, submit] });
  dialog.querySelector(".problem").textContent = reason;
}
