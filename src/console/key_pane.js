// The selected key of the page "Keys": its value, what the user may do with it, and its history.

import { decode, get, toAddress, toBase64 } from "./api.js";
import { reportingFailure, tell } from "./dialog.js";
import { difference } from "./difference.js";
import { button, bytes, copyButton, duration, formatTime, h, keyText, number, visible } from "./dom.js";
import { deleteKey, editKey, revertKey, whyNotEditable } from "./key_dialogs.js";
import { mayChangeKey } from "./permissions.js";
import { redraw } from "./redraw.js";
import { undo } from "./undo.js";
import { SHOWN_BYTES, drawValue, valueView } from "./values.js";
import { leaseSeconds, readKey, readVersion } from "./writes.js";

const HISTORY_PAGE = 10;
const CATCH_UP_ROWS = 100;
const KEPT_ROWS = 1000;
const PREVIEW_CHARACTERS = 60;

const fact = (name, value, kind) => h("div", { "data-id": name }, h("dt", {}, name), h("dd", { class: kind }, value));

/** Shows the key in `pane` until `signal` is aborted. Returns a function that brings it up to date. `toList` moves the focus back. */
export function openKey(pane, key, signal, toList) {
  const facts = h("dl", {});
  const value = h("div", {});
  const actions = h("div", { class: "line" });
  const versions = h("ul", { class: "history", "aria-label": "Older versions" });
  pane.replaceChildren(facts, value, actions, versions);

  let seen = null;
  let history = null; // the last page that was read, with the changes of all pages
  let hasOlder = false; // whether the user has loaded older versions
  const previews = new Map(); // by revision

  const versionAt = (change) => readVersion(key, Math.max(change.revision, history.oldest_revision), signal);

  function loadPreview(change) {
    previews.set(change.revision, bytes(change.size));
    if (change.size > SHOWN_BYTES) return;
    versionAt(change).then((version) => {
      previews.set(change.revision, visible(decode(version.data)?.slice(0, PREVIEW_CHARACTERS) || bytes(change.size)));
      drawHistory();
    }, () => {}); // the size stays in its place
  }

  function historyLine(change) {
    const line = (...parts) => h("li", { "data-id": change.revision },
      h("time", { datetime: change.time }, formatTime(change.time)),
      h("span", { class: "revision wide" }, `revision ${number(change.revision)}`),
      parts,
    );
    if (change.op === "delete") return line(h("span", { class: "del" }, "deleted"));
    if (!previews.has(change.revision)) loadPreview(change);
    const now = seen.version;
    const compare = async () => {
      const { data } = await versionAt(change);
      const view = now ? await difference(data, now.data) : valueView(data);
      signal.throwIfAborted();
      tell(`Revision ${number(change.revision)}${now ? " and the current value" : ""}`, view);
    };
    const revert = async () => revertKey(seen, await versionAt(change), signal);
    return line(
      h("span", {}, previews.get(change.revision)),
      button(now ? "Compare" : "Show", reportingFailure(compare), { class: "link" }),
      mayChangeKey(key) && button(now ? "Revert" : "Recreate", reportingFailure(revert), { class: "link" }),
    );
  }

  async function addOlderVersions() {
    const { next } = history;
    const page = await get(next, { signal });
    if (history.next !== next) return;
    history = { ...page, changes: [...history.changes, ...page.changes] };
    hasOlder = true;
    drawHistory();
  }

  /** Reads the newest changes. The older versions that the user has loaded stay, unless there would be a gap or too many rows. */
  async function addNewerVersions(revision) {
    const limit = hasOlder ? Math.min(Math.max(history.changes.length, CATCH_UP_ROWS), KEPT_ROWS) : HISTORY_PAGE;
    const page = await get(`/v1/history?key=${toAddress(key)}&limit=${limit}&revision=${revision}`, { signal });
    const newerCount = page.changes.findIndex((change) => change.revision === history?.changes[0]?.revision);
    const continues = newerCount === 0 || (hasOlder && newerCount > 0 && history.changes.length < KEPT_ROWS);
    const isIntact = continues && page.oldest_revision === history.oldest_revision;
    history = isIntact ? { ...history, changes: [...page.changes.slice(0, newerCount), ...history.changes] } : page;
  }

  function historyEnd() {
    const last = history.changes.at(-1);
    if (history.next) return button("Older versions", reportingFailure(addOlderVersions), { class: "link" });
    if (history.oldest_revision > 1) return h("span", {}, `The history goes back to ${formatTime(history.oldest_time) ?? `revision ${number(history.oldest_revision)}`}.`);
    return last && h("span", {}, `First written at ${formatTime(last.time) ?? `revision ${number(last.revision)}`}.`);
  }

  function drawHistory() {
    const older = history.changes.filter((change) => !seen.version || change.revision < seen.version.revision);
    const end = historyEnd();
    redraw(versions, older.map(historyLine), end && h("li", {}, end));
  }

  function drawActions() {
    const { version } = seen;
    const mayChange = mayChangeKey(key);
    const obstacle = version && (mayChange ? whyNotEditable(version.data) : "You may read this key, but not change it.");
    const text = version && decode(version.data);
    const action = (label, onclick) => button(label, onclick, { "data-id": label });
    redraw(actions,
      !version && h("span", {}, `Key ${keyText(key)} not found.`),
      version && !obstacle && action("Edit", () => editKey(seen)),
      version && copyButton(text === null ? "Copy as base64" : "Copy", () => text ?? toBase64(version.data), { "data-id": "copy" }),
      version && mayChange && action("Delete", () => deleteKey(seen)),
      !version && mayChange && history.changes.length > 0 && action("Undo…", reportingFailure(() => undo({ name: key, isKey: true }, signal))),
      button("To the list", toList, { class: "link next", "data-id": "list" }),
      obstacle && h("p", { class: "small reason" }, obstacle),
    );
  }

  function drawFacts(secondsLeft) {
    const { version } = seen;
    const changed = version && formatTime(history.changes.find((change) => change.revision === version.revision)?.time);
    redraw(facts, version && [
      fact("Key", keyText(key), "mono"),
      fact("Revision", number(version.revision)),
      changed && fact("Changed", changed),
      fact("Value size", bytes(version.data.length)),
      fact("Expires", version.lease ? `in ${duration(secondsLeft ?? 0)}` : "never"),
    ]);
  }

  return async () => {
    const now = await readKey(key, { known: seen, signal });
    if (!now.version || now.version !== seen?.version) { // a missing key may have come and gone
      await addNewerVersions(now.seenAt);
      seen = now;
      if (seen.version) drawValue(value, seen.version.data);
      else redraw(value);
    }
    drawFacts(seen.version?.lease && (await leaseSeconds(seen.version.lease, signal)));
    drawActions();
    drawHistory();
  };
}
