// The page "Load": who causes the cluster's load, now and in the last 15 minutes.

import { get } from "./api.js";
import { bytes, duration, formatTime, h, milliseconds, number, row, svg } from "./dom.js";
import { STOP, poll } from "./freshness.js";
import { redraw } from "./redraw.js";

const REFRESH_MS = 2000;
const ROWS = 20;
const PERIODS = new Map([["20", "20 s"], ["60", "1 min"], ["300", "5 min"], ["900", "15 min"]]);
const DEFAULT_PERIOD = "20";

const percent = (part) => `${Number((100 * part).toPrecision(part < 1 ? 2 : 3))} %`;
const share = (part) => `${Math.round(100 * part)} %`;
const rate = (value) => (value > 0 && value < 0.05 ? "< 0.1" : number(value.toFixed(value < 10 ? 1 : 0)));
const clientName = ({ user, host, program }) => `${user && `${user}@`}${host} ${program}`.trim();
const small = (text) => h("div", { class: "small" }, text);

/** Returns a map from the ids of the charted clients to classes. A client keeps its color while it is in the chart. */
function assignColors(clients, before) {
  const kept = clients.map(({ id }) => before.get(id));
  const free = clients.map((_, i) => `color-${i}`).filter((color) => !kept.includes(color));
  return new Map(clients.map(({ id }, i) => [id, kept[i] ?? free.shift()]));
}

/** Draws a stacked bar for each step, in front of a gray one for the total. */
function chart({ timeline, clients }, period, colors) {
  const { total, end, step_seconds: step } = timeline;
  const slots = Math.max(total.length, Math.ceil(period / step));
  const peak = Math.max(...total, 0.001);
  const magnitude = 10 ** Math.floor(Math.log10(peak));
  const top = Math.ceil(peak / magnitude) * magnitude;
  const timeOf = (i) => formatTime(1000 * (end - (total.length - i) * step));
  const names = new Map(clients.map((client) => [client.id, clientName(client)]));

  const bar = (i, base, busy, color, name) => {
    const shape = { x: slots - total.length + i + 0.04, width: 0.92, y: 1 - (base + busy) / top, height: busy / top };
    return svg("rect", { ...shape, class: color }, svg("title", {}, `${name}: ${percent(busy)} at ${timeOf(i)}`));
  };
  const bars = total.flatMap((all, i) => {
    const stack = [bar(i, 0, all, "others", "CPU time of the members")];
    let base = 0;
    for (const { id, busy } of timeline.clients) {
      stack.push(bar(i, base, busy[i], colors.get(id), names.get(id)));
      base += busy[i];
    }
    return stack;
  });

  const labels = (kind, texts) => h("div", { class: kind }, texts.map((text) => h("span", {}, text)));
  const legend = [...colors, [null, "others"]].map(([id, color]) => [h("i", { class: `swatch ${color}` }), names.get(id) ?? "other clients and work"]);
  const picture = { viewBox: `0 0 ${slots} 1`, preserveAspectRatio: "none", role: "img", "aria-label": `Load by client; the peak is ${percent(peak)}` };
  return [
    h("h2", {}, "CPU time, in percent of one core"),
    h("div", { class: "frame chart small" },
      labels("scale", [top, top / 2, 0].map(percent)),
      svg("svg", picture, ...bars),
      labels("times", [timeOf(total.length - slots), timeOf(total.length)]),
      labels("legend", legend),
    ),
  ];
}

/** A column is [heading, class, a function that returns an item's cell]. */
function section(title, items, columns) {
  const heading = row(columns.map(([name, kind]) => [kind, name]), {}, "th");
  const rows = items.map((item) => row(columns.map(([, kind, cell]) => [kind, cell(item)]), { "data-id": item.id ?? item.prefix ?? `${item.request} ${item.time}` }));
  const table = rows.length > 0 ? h("table", {}, heading, rows) : h("p", { class: "line small" }, "None in this period.");
  return [h("h2", {}, title), h("section", { class: "frame", "aria-label": title }, table)];
}

function tables(load, period, colors) {
  const cell = (field, format, divisor = 1) => (item) => (item[field] ? format(item[field] / divisor) : "–");
  const perSecond = (field, format = rate) => cell(field, format, Math.max(load.seconds, 1));
  const time = (field) => cell(field, milliseconds, 1000);
  const counts = [
    ["Share", "n", (item) => [item.estimated && "~", share(item.share), h("meter", { value: item.share, "aria-hidden": "true" })]],
    ["Req/s", "n", perSecond("requests")],
    ["In/s", "n wide", perSecond("bytes_received", bytes)],
    ["Out/s", "n wide", perSecond("bytes_sent", bytes)],
    ["Keys/s", "n wide", perSecond("keys_visited")],
    ["Watches", "n wide", cell("watches", number)],
    ["Events/s", "n wide", perSecond("events")],
    ["Leases/s", "n wide", perSecond("leases")],
    ["Errors/s", "n wide", perSecond("errors")],
  ];
  const client = (item) => [
    h("i", { class: `swatch ${colors.get(item.id) ?? "others"}` }),
    h("a", { href: `#/load/${period}/${item.id}` }, clientName(item)),
    item.mostly && small(`mostly ${item.mostly}`),
  ];
  const slow = (item) => [
    item.failed && h("span", { class: "del" }, "failed "),
    item.request,
    small([clientName(item), item.key, item.node_id, formatTime(1000 * item.time)].filter(Boolean).join(" · ")),
  ];
  return [
    ...section("Clients", load.clients, [["Client", "", client], ...counts]),
    ...section("Prefixes", load.prefixes, [["Prefix", "", (item) => [h("code", {}, item.prefix), item.subtotal && " (all)"]], ...counts]),
    ...section("Requests", load.requests, [["Request", "", (item) => item.request], ...counts]),
    ...section("Slowest requests", load.slowest, [
      ["Request", "", slow],
      ["Total", "n", time("total_ms")],
      ["Queue", "n wide", time("queue_ms")],
      ["Consensus", "n wide", time("consensus_ms")],
      ["Work", "n wide", time("work_ms")],
      ["Sending", "n wide", time("sending_ms")],
      ["Keys", "n wide", cell("keys_visited", number)],
      ["Size", "n wide", cell("bytes", bytes)],
    ]),
  ];
}

/** The address is "SECONDS/CLIENT"; both parts are optional. */
export function open(page) {
  const choices = h("div", { class: "choices" });
  const about = h("span", { class: "small" });
  const problem = h("p", { class: "problem", role: "status" });
  const content = h("div", {});
  page.append(h("h1", { class: "hidden" }, "Load"), h("div", { class: "bar" }, choices, about), problem, content);
  let colors = new Map();

  function draw(load, period) {
    const busy = load.members.filter((member) => member.responded).map((member) => `${member.node_id} at ${share(member.busy)}`);
    const missing = load.members.filter((member) => !member.responded).map((member) => member.node_id);
    redraw(about, `${rate(load.total.requests / Math.max(load.seconds, 1))} requests/s over ${duration(load.seconds)} · busy: ${busy.join(", ")}; ${share(load.total.share)} of that is counted for clients`);
    redraw(problem, missing.length > 0 && `No response, so not counted: ${missing.join(", ")}`);
    colors = assignColors(load.timeline.clients, colors);
    redraw(content, chart(load, period, colors), tables(load, period, colors));
  }

  return (address, signal) => {
    const [wanted, client = ""] = address.split("/");
    const period = PERIODS.has(wanted) ? wanted : DEFAULT_PERIOD;
    const periods = [...PERIODS].map(([seconds, text]) => h("a", { href: `#/load/${seconds}/${client}`, "aria-current": seconds === period && "true" }, text));
    redraw(choices, h("nav", { class: "frame", "aria-label": "Period" }, periods), client && h("a", { href: `#/load/${period}` }, "Show all clients"));
    const update = async () => {
      try {
        draw(await get(`/v1/load?since=${period}&limit=${ROWS}${client && `&client=${encodeURIComponent(client)}`}`, { signal }), period);
      } catch (error) {
        const isDenied = error.status === 403;
        if (isDenied || (error.status === 401 && !content.querySelector(".chart"))) {
          [about, problem].forEach((part) => redraw(part));
          redraw(content, h("p", { class: "frame line" }, "Sign in with the role root to see the load."));
        }
        if (isDenied) return STOP; // the node logs each denial
        throw error;
      }
    };
    poll(update, REFRESH_MS, signal);
  };
}
