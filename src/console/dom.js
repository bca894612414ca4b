// Creates DOM elements, and formats numbers and times. Texts from the cluster only ever become text nodes, so markup in a key or
// value stays text.

import { decode } from "./api.js";

/** Creates an element. Properties that begin with "on" are listeners; `class`, `aria-…` and the like are attributes. */
export const h = (tag, properties, ...children) => fill(document.createElement(tag), properties, children);
export const svg = (tag, properties, ...children) => fill(document.createElementNS("http://www.w3.org/2000/svg", tag), properties, children);

/** The names of all listeners that were ever set, which redraw() copies. */
export const listeners = new Set();

export const flatten = (children) => children.flat(Infinity).filter((child) => child != null && child !== false && child !== "");

function fill(element, properties, children) {
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (name.startsWith("on")) {
      listeners.add(name);
      element[name] = value;
    } else if (value !== false && value != null) {
      element.setAttribute(name, value === true ? "" : value);
    }
  }
  element.append(...flatten(children));
  return element;
}

/** Creates a table row. A cell is a text, an element, or [class, content]. */
export function row(cells, properties, tag = "td") {
  const make = (cell) => (Array.isArray(cell) ? h(tag, { class: cell[0] }, cell[1]) : h(tag, {}, cell));
  return h("tr", properties, cells.map(make));
}

export function button(text, action, properties) {
  return h("button", { type: "button", onclick: action, ...properties }, text);
}

/** Browsers have navigator.clipboard only for HTTPS and localhost. Elsewhere, a page may fill the clipboard in the event of a copy command. */
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const provide = (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", provide);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", provide);
  if (!isCopied) throw new Error("the browser denies access to the clipboard");
}

const COPIED_MS = 1500;

/** Creates a button that copies what textOf() returns, and says for a moment whether that has worked. */
export function copyButton(label, textOf, properties) {
  const onclick = async ({ currentTarget }) => {
    const outcome = await copy(textOf()).then(() => "Copied", () => "Can't copy");
    currentTarget.textContent = outcome;
    setTimeout(() => currentTarget.textContent === outcome && (currentTarget.textContent = label), COPIED_MS);
  };
  return button(label, onclick, { "aria-live": "polite", ...properties });
}

/** Shows a shell command, with a button that copies it. All pages show their commands with this. */
export const commandView = (command) => h("div", { class: "copyable" }, h("code", { class: "command" }, command), copyButton("Copy", () => command));

export const number = (value) => Number(value).toLocaleString("en");

export const plural = (count, noun) => `${number(count)} ${noun}${Number(count) === 1 ? "" : "s"}`;

export function bytes(count) {
  const units = ["B", "KB", "MB", "GB", "TB"];
  let unit = 0;
  while (count >= 1000 && unit < units.length - 1) {
    count /= 1000;
    unit++;
  }
  return `${unit === 0 || count >= 100 ? Math.round(count) : count.toFixed(1)} ${units[unit]}`;
}

export function milliseconds(seconds) {
  if (seconds == null || !Number.isFinite(seconds)) return "–";
  const value = seconds * 1000;
  return `${value >= 100 ? Math.round(value) : value >= 10 ? value.toFixed(0) : value.toFixed(1)} ms`;
}

export function duration(seconds) {
  const steps = [[86400, "day"], [3600, "hour"], [60, "minute"], [1, "second"]];
  const [size, noun] = steps.find(([size]) => seconds >= size) ?? steps[3];
  return plural(Math.floor(seconds / size), noun);
}

const twoDigits = (value) => String(value).padStart(2, "0");
const timeOfDay = (date) => [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(":");

function offset(date) {
  const west = date.getTimezoneOffset();
  return (west > 0 ? "-" : "+") + [Math.floor(Math.abs(west) / 60), Math.abs(west) % 60].map(twoDigits).join(":");
}

export const clock = (date) => `${timeOfDay(date)}.${String(date.getMilliseconds()).padStart(3, "0")}${offset(date)}`;

/** Formats a time as "14:02:17+01:00", with the date unless it is today, as --at reads it. Returns null if there is none. */
export function formatTime(time) {
  if (!time) return null;
  const date = new Date(time);
  const isToday = date.toDateString() === new Date().toDateString();
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(twoDigits).join("-");
  return (isToday ? "" : day + "T") + timeOfDay(date) + offset(date);
}

/** Returns the dates at which the browser's zone shows this "2026-12-24T14:02:17": two if its clocks were set back, none if forward. */
export function datesOfLocal(text) {
  const wall = Date.parse(text + "Z");
  const offsets = new Set([-2, 0, 2].map((days) => new Date(wall + days * 86400000).getTimezoneOffset()));
  return [...offsets].map((west) => new Date(wall + west * 60000)).filter((date) => date - wall === date.getTimezoneOffset() * 60000);
}

// In a key's text, a byte that isn't UTF-8 is this plus its value: a lone surrogate, which no valid text has.
const RAW_BYTE = 0xdc00;
const UTF8_SEQUENCE = /[^\x80-\xff]+|[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/g;
const TITLE_CHARACTERS = 48;

function decodeLeniently(key) {
  const characters = (data, base) => Array.from(data, (byte) => String.fromCharCode(base + byte)).join("");
  return characters(key, 0).replace(UTF8_SEQUENCE, (sequence, at) => {
    const data = key.subarray(at, at + sequence.length);
    return decode(data) ?? characters(data, RAW_BYTE);
  });
}

function escape(character) {
  const code = character.codePointAt(0);
  const digits = (value) => value.toString(16).toUpperCase();
  if (code >= RAW_BYTE + 0x80 && code <= RAW_BYTE + 0xff) return `⟨0x${digits(code - RAW_BYTE)}⟩`;
  return code < 32 ? String.fromCharCode(0x2400 + code) : code === 127 ? "␡" : `⟨U+${digits(code)}⟩`;
}

/** Escapes invisible characters and bidirectional controls. The selector that gives an emoji its colors stays. */
export const visible = (text) => text.replace(/(?![\t\n]|(?<=\p{Extended_Pictographic})\ufe0f)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu, escape);

/** Formats a key, given as bytes or as a string, so that different keys look different. It spells out white space that is easy to overlook,
 *  bytes that aren't UTF-8, and the signs with which it spells. */
export function keyText(key) {
  const text = typeof key === "string" ? key : decode(key) ?? decodeLeniently(key);
  return visible(text.replace(/[^\S ]|[\p{Cs}⟨␀-␣]/gu, escape))
    .replace(/ {2,}|(?<=^|\/) | (?=$|\/)/g, (spaces) => "␣".repeat(spaces.length));
}

/** Like keyText(), but leaves out the middle of a long key. */
export function keyTitle(key) {
  const characters = [...keyText(key)];
  if (characters.length > TITLE_CHARACTERS) characters.splice(TITLE_CHARACTERS / 2, characters.length - TITLE_CHARACTERS, "…");
  return characters.join("");
}
