// Shows what takes the space in a folder, from a response of /v1/usage.

import { bytes, duration, formatTime, h, number, plural, row } from "./dom.js";

const LARGEST_ROWS = 10;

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
export function usageView(usage, link) {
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
    h("p", { class: "line small" }, h("span", {},
      `As of ${formatTime(usage.time)}. Sizes include the keys' names. `,
      h("span", { class: "wide" }, `Changes are counted over the last ${duration(usage.changes_seconds)}.`),
    )),
  ];
}
