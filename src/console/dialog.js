// Modal dialogs. However the user leaves one (Cancel, Escape, Back, a reload), a draft is discarded only after a question.

import { button, h } from "./dom.js";
import { outageText } from "./freshness.js";

/** The open dialogs, from the bottom to the top, each with a function that returns whether it has a draft. */
const dialogs = new Map();

export const hasDraft = () => [...dialogs.values()].some((isDraft) => isDraft());

/** Closes a dialog without a question. Those above it close first, so that the focus returns to where it came from. */
export function closeDialog(dialog) {
  const all = [...dialogs.keys()];
  for (const open of dialogs.has(dialog) ? all.slice(all.indexOf(dialog)).reverse() : []) {
    dialogs.delete(open);
    open.close();
  }
}

function confirmDiscard() {
  return new Promise((resolve) => {
    const dialog = ask("Discard your draft?", h("p", {}, "What you have typed isn't saved."), { action: ["Discard", () => resolve(true)], leave: "Keep editing" });
    dialog.querySelector(".buttons :last-child").focus();
    dialog.addEventListener("close", () => resolve(false));
  });
}

/** Closes all dialogs, before another page is shown. Returns false if the user wants to keep a draft instead. */
export async function leaveDialogs() {
  if (hasDraft() && !(await confirmDiscard())) return false;
  closeDialog([...dialogs.keys()][0]);
  return true;
}

addEventListener("beforeunload", (event) => hasDraft() && event.preventDefault());

// A dialog covers the notice at the top of the page, so it repeats it.
addEventListener("freshness", () => {
  for (const dialog of dialogs.keys()) dialog.querySelector(".outage").textContent = outageText();
});

export const tell = (title, fields) => ask(title, fields, { leave: "Close" });

/** Returns a function for a button that does `action`, and shows why if it fails. */
export const reportingFailure = (action) => () => action().catch((error) => error.name === "AbortError" || tell("The request failed", h("p", {}, error.message)));

/**
 * Opens a dialog, and returns its element.
 *
 * `action` is the [text, function, outcome] of the main button. The function gets {signal, progress}: the signal is aborted when the dialog
 * closes, and progress(text) shows what it is doing. If it returns false or throws, the dialog stays open, and shows the error. If it returns
 * a function, that is called after the dialog has closed. A write can't be taken back once it is sent. So if the action succeeds although the
 * user has left, a message with the title `outcome` says so.
 *
 * `leave` is the text of the button that closes the dialog. `isDraft` returns whether closing would discard something that the user has typed.
 */
export function ask(title, fields, { action, leave = "Cancel", isDraft = () => false }) {
  const status = h("p", { class: "progress small", role: "status" });
  const problem = h("p", { class: "problem", role: "alert" });
  const main = action && h("button", { type: "submit", class: "first" }, action[0]);
  const closed = new AbortController();

  // Whatever is typed during the action would be lost when that closes the dialog.
  const setBusy = (isBusy) => {
    main.ariaDisabled = isBusy ? "true" : null;
    for (const field of form.querySelectorAll("input, textarea")) field.readOnly = isBusy;
  };
  const onsubmit = async (event) => {
    event.preventDefault();
    if (!main || main.ariaDisabled) return; // the action is in progress; "disabled" would take the focus away
    setBusy(true);
    problem.textContent = "";
    try {
      const result = await action[1]({ signal: closed.signal, progress: (text) => (status.textContent = text) });
      const wasLeft = !dialog.open;
      if (result !== false) closeDialog(dialog);
      if (typeof result === "function") result();
      if (result !== false && wasLeft && action[2]) tell(action[2], h("p", {}, "The request had already been sent when you left the dialog."));
    } catch (error) {
      if (dialog.open) problem.textContent = error.message;
      else if (error.name !== "AbortError") tell(title, h("p", { class: "problem" }, error.message));
    }
    setBusy(false);
    status.textContent = "";
  };
  const tryToLeave = async () => {
    if (!isDraft() || (await confirmDiscard())) closeDialog(dialog);
  };
  const onkeydown = (event) => {
    // The Enter that has opened this dialog may still be held.
    if (event.key === "Enter" && event.repeat && !event.target.matches("textarea")) event.preventDefault();
    // Browsers let a page prevent only the first "cancel" of a series, but each key press.
    if (event.key !== "Escape" || event.isComposing) return;
    event.preventDefault();
    if (!event.repeat) tryToLeave();
  };
  const onclose = () => {
    if (dialogs.has(dialog) && isDraft()) { // the browser has closed it, such as for a phone's Back gesture
      dialog.showModal();
      tryToLeave();
      return;
    }
    dialogs.delete(dialog);
    closed.abort();
    dialog.remove();
  };

  const buttons = h("div", { class: "buttons" }, main, button(leave, tryToLeave, { class: !main && "first" }));
  const form = h("form", { onsubmit }, h("h2", {}, title), h("p", { class: "outage" }, outageText()), fields, status, problem, buttons);
  const dialog = h("dialog", { "aria-label": title, onkeydown, onclose }, form);
  dialogs.set(dialog, isDraft);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
