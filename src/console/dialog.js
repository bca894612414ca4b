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
 * `action` is the [text, function] of the main button. The function gets {signal, progress}: the signal is aborted when the dialog closes,
 * and progress(text) shows what it is doing. If it returns false or throws, the dialog stays open, and shows the error. `leave` is the text
 * of the button that closes the dialog. `isDraft` returns whether closing would discard something that the user has typed.
 */
export function ask(title, fields, { action, leave = "Cancel", isDraft = () => false }) {
  const status = h("p", { class: "progress small", role: "status" });
  const problem = h("p", { class: "problem", role: "alert" });
  const main = action && h("button", { type: "submit", class: "first" }, action[0]);
  const closed = new AbortController();

  const onsubmit = async (event) => {
    event.preventDefault();
    if (!main || main.ariaDisabled) return; // the action is in progress; "disabled" would take the focus away
    main.ariaDisabled = "true";
    problem.textContent = "";
    try {
      if ((await action[1]({ signal: closed.signal, progress: (text) => (status.textContent = text) })) !== false) closeDialog(dialog);
    } catch (error) {
      if (dialog.open) problem.textContent = error.message;
      else if (error.name !== "AbortError") tell(title, h("p", { class: "problem" }, error.message));
    }
    main.ariaDisabled = null;
    status.textContent = "";
  };
  const tryToLeave = async () => {
    if (!isDraft() || (await confirmDiscard())) closeDialog(dialog);
  };
  // Browsers let a page prevent only the first "cancel" of a series, but each key press.
  const onkeydown = (event) => {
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
