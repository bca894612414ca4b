// Updates a part of the page in place. Replacing its elements would lose the keyboard's focus, selected text and scroll positions.

import { flatten, listeners } from "./dom.js";

/** Makes the children of `parent` equal to `children`, which are as for h(), and must be new. Existing elements are kept where possible,
 *  so callers must not hold on to the new ones. An element with `data-id` only ever stands for one with the same id. Give one to each item
 *  of a list that changes, or the focus might end up on another item's button. */
export function redraw(parent, ...children) {
  const hadFocus = parent.contains(document.activeElement);
  patchChildren(parent, flatten(children).map((child) => (child instanceof Node ? child : new Text(child))));
  if (hadFocus && !parent.contains(document.activeElement)) {
    parent.tabIndex = -1;
    parent.focus({ preventScroll: true });
  }
}

const identityOf = (node) => `${node.nodeName} ${node.dataset?.id ?? ""}`;
const isInUse = (node) => [document.activeElement, getSelection().anchorNode].some((used) => node.contains(used));

function patchChildren(parent, wanted) {
  const spare = Map.groupBy([...parent.childNodes].reverse(), identityOf);
  const nodes = wanted.map((node) => {
    const old = spare.get(identityOf(node))?.pop();
    if (old) patch(old, node);
    return old ?? node;
  });
  for (const node of [...spare.values()].flat()) node.remove();

  // A node loses its focus and selection when it is moved. So if it is in use, the nodes before it make way instead.
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node !== next && node.parentNode === parent && isInUse(node)) {
      while (next !== node) {
        next = next.nextSibling;
        next.previousSibling.remove();
      }
    }
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function patch(old, wanted) {
  if (old instanceof Text) {
    patchText(old, wanted.data);
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const name of listeners) old[name] = wanted[name];
  patchChildren(old, [...wanted.childNodes]);
}

/** Replaces only the characters between the first and the last difference, so that a selection of the others stays. */
function patchText(node, after) {
  const before = node.data;
  if (before === after) return;
  const shorter = Math.min(before.length, after.length);
  let from = 0;
  while (from < shorter && before[from] === after[from]) from++;
  let end = 0;
  while (end < shorter - from && before.at(-1 - end) === after.at(-1 - end)) end++;
  node.replaceData(from, before.length - from - end, after.slice(from, after.length - end));
}
