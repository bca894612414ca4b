// The page "Cluster": health, diagnostics, the members, and charts of metrics that this page samples itself.

import { get, getText, sleep } from "./api.js";
import { bytes, commandView, duration, h, milliseconds, number, row, svg } from "./dom.js";
import { isNodeServing, nodeState, poll } from "./freshness.js";
import { consoleOf, reachesMembers, readCluster } from "./members.js";
import { redraw } from "./redraw.js";

const STATE_MS = 1000;
const METRICS_MS = 5000;
const CHART_S = 15 * 60;

let samples = []; // the oldest first; they stay while other pages are shown
let metrics = new Map();

/** Reads Prometheus' text format: the value of each `name{labels}`. */
function parse(text) {
  const values = new Map();
  for (const line of text.split("\n")) {
    const space = line.lastIndexOf(" ");
    if (line[0] !== "#" && space > 0) values.set(line.slice(0, space), Number(line.slice(space + 1)));
  }
  return values;
}

/** Adds up the buckets of a histogram over all its labels. */
function buckets(name) {
  const sums = new Map();
  for (const [key, value] of metrics) {
    if (!key.startsWith(`${name}_bucket`)) continue;
    const limit = Number(/le="([^"]+)"/.exec(key)[1].replace("+Inf", "Infinity"));
    sums.set(limit, (sums.get(limit) ?? 0) + value);
  }
  return sums;
}

/** Returns a quantile, in seconds, of the durations observed between two samples. */
function quantile(before, after, part) {
  const limits = [...after.keys()].sort((a, b) => a - b);
  const count = (limit) => after.get(limit) - (before.get(limit) ?? 0);
  const wanted = part * count(Infinity);
  if (!(wanted > 0)) return null;
  let low = 0;
  let below = 0;
  for (const limit of limits) {
    if (count(limit) >= wanted) {
      return limit === Infinity ? low : low + ((limit - low) * (wanted - below)) / (count(limit) - below);
    }
    [low, below] = [limit, count(limit)];
  }
  return null;
}

function addSample(text) {
  metrics = parse(text);
  const total = (name) => [...metrics].reduce((sum, [key, value]) => (key.split("{")[0] === name ? sum + value : sum), 0);
  const sample = {
    time: Date.now() / 1000,
    requests: total("coracle_requests_total"),
    calls: buckets("grpc_server_handling_seconds"),
    syncs: buckets("etcd_disk_wal_fsync_duration_seconds"),
  };
  const before = samples.at(-1);
  if (before && sample.requests >= before.requests) {
    sample.since = before.time;
    sample.rate = (sample.requests - before.requests) / (sample.time - before.time);
    sample.latency = quantile(before.calls, sample.calls, 0.99);
    sample.sync = quantile(before.syncs, sample.syncs, 0.5);
  }
  keepSample(sample);
}

function keepSample(sample) {
  samples = [...samples.filter(({ time }) => time > sample.time - CHART_S), sample];
}

/** A sample is drawn across the time that it covers, which is long if another page was shown meanwhile. Missing samples leave a gap. */
function curve(name, field, format) {
  const known = samples.filter((sample) => sample[field] != null);
  const highest = Math.max(...known.map((sample) => sample[field]), 1e-9);
  const x = (time) => Math.max(0, 100 - (100 * (samples.at(-1).time - time)) / CHART_S).toFixed(2);
  const y = (sample) => (28 - (24 * sample[field]) / highest).toFixed(2);
  const line = known.map((sample, i) => `${known[i - 1]?.time === sample.since ? "L" : "M"}${x(sample.since)} ${y(sample)}H${x(sample.time)}`);
  const area = known.map((sample) => `M${x(sample.since)} 30V${y(sample)}H${x(sample.time)}V30z`);
  const paths = known.length > 0 && [svg("path", { d: area.join(""), class: "area" }), svg("path", { d: line.join(""), class: "line" })];
  const picture = svg("svg", { viewBox: "0 0 100 30", preserveAspectRatio: "none", "aria-hidden": "true" }, paths);
  const last = samples.at(-1)?.[field];
  return h("div", { class: "frame curve" }, h("strong", {}, last == null ? "–" : format(last)), " ", h("span", {}, name), picture);
}

function diagnosticView({ level, what, why, command }) {
  return h("div", { class: `diagnostic ${level}` }, h("strong", {}, what), h("p", {}, why), command && commandView(command));
}

function memberRow(member, cluster, isOld) {
  const role = !member.reachable ? "unreachable" : member.witness ? "witness" : member.is_leader ? "leader" : member.joining ? "joining" : member.learner ? "learner" : "follower";
  const self = member.member_id === cluster.member_id;
  const tone = member.slow ? " slow" : "";
  const dash = (value, format) => (value == null ? "–" : format(value));
  return row(
    [
      ["name", member.node_id || "not started yet"],
      [`role${tone}`, `${isOld ? "was " : ""}${role}${member.slow ? `, slow (${member.slow.cause})` : ""}`],
      ["mono wide", self || member.witness || !reachesMembers() ? member.api_address : h("a", { href: consoleOf(member) }, member.api_address)],
      ["n wide", dash(member.reachable ? member.round_trip_us : null, (us) => milliseconds(us / 1e6))],
      ["n", dash(member.entries_behind, number)],
      [`n${member.slow?.cause === "disk" ? tone : ""}`, dash(member.log_sync_us || null, (us) => milliseconds(us / 1e6))],
      ["n wide", dash(member.data_bytes, bytes)],
      ["wide", member.version ?? "–"],
    ],
    { "data-id": member.member_id, class: member.is_leader && !isOld ? "lead" : member.reachable ? null : "down" },
  );
}

function facts(cluster) {
  const quota = metrics.get("etcd_server_quota_backend_bytes");
  const used = metrics.get("etcd_mvcc_db_total_size_in_bytes") - metrics.get("coracle_store_history_bytes");
  const days = [...metrics].filter(([key]) => key.startsWith("coracle_certificate_days_left")).map(([, value]) => value);
  const list = [
    ["Alarms", cluster.alarms.join(", ") || "none"],
    ["Space used", quota > 0 ? `${((100 * used) / quota).toFixed(1)} % of ${bytes(quota)}` : "–"],
    ["Other machines can connect without TLS", cluster.unencrypted_ports?.length > 0 ? "yes, to the client port" : "no"],
    ["Certificate expiry", days.length > 0 ? `in ${duration(86400 * Math.max(0, Math.min(...days)))}` : "no certificates"],
  ];
  return h("dl", { class: "frame" }, list.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

const heading = () => row(
  ["Name", "Role", ["wide", "Address"], ["n wide", "Round trip"], ["n", "Log entries behind"], ["n", "WAL fsync"], ["n wide", "Data"], ["wide", "Version"]],
  {},
  "th",
);

function summaryOf(cluster, isOld) {
  const leader = cluster.leader ? `${cluster.leader} ${isOld ? "led" : "leads"} term ${number(cluster.term)}` : `no leader in term ${number(cluster.term)}`;
  return `${leader} · revision ${number(cluster.revision)} · reported by ${cluster.node_id}`;
}

export function open(page) {
  const sentence = h("h1", { role: "status" });
  const under = h("p", { class: "under" });
  const toDo = h("div", { class: "advice" });
  const members = h("table", {});
  const state = h("div", {});
  const curves = h("div", { class: "curves" });
  page.append(sentence, under, toDo, h("h2", {}, "Members"), h("div", { class: "frame members" }, members), state, h("h2", {}, "This node, since you opened the console (at most 15 minutes)"), curves);
  let health = null;
  let cluster = null;
  let failure = null;

  function draw() {
    // A node without a quorum still knows what is wrong, but it takes a while to notice. Until then, it says that all is well.
    const isKnown = health && !failure && (isNodeServing() || (nodeState() === "no-quorum" && health.level === "bad"));
    const isOld = failure !== null || !isNodeServing();
    redraw(sentence, isKnown ? health.sentence : failure?.status === 401 ? "Sign in to see the cluster." : isOld && "The cluster's state is unknown.");
    sentence.className = isKnown ? health.level : "";
    redraw(toDo, isKnown && health.findings.length > 0 && [h("h2", {}, health.level === "note" ? "Notes" : "What to do"), h("div", { class: "frame" }, health.findings.map(diagnosticView))]);
    if (!cluster) return;
    redraw(under, summaryOf(cluster, isOld));
    redraw(members, heading(), cluster.members.map((member) => memberRow(member, cluster, isOld)));
    redraw(state, facts(cluster));
  }

  async function update(signal) {
    try {
      health = await get("/v1/findings", { signal });
      // A node that isn't in a cluster yet can only say why.
      cluster = await readCluster({ signal }).catch((error) => (health.obstacle && error.status === 503 ? cluster : Promise.reject(error)));
      failure = null;
    } catch (error) {
      if (!signal.aborted) failure = error;
      throw error;
    } finally {
      draw();
    }
  }

  async function sampleMetrics(signal) {
    while (!signal.aborted) {
      // An empty sample keeps the last numbers from looking current. The notice at the top says why they are missing.
      await getText("/metrics", { signal }).then(addSample, () => signal.aborted || keepSample({ time: Date.now() / 1000 }));
      redraw(curves,
        curve("requests/s", "rate", (value) => number(Math.round(value))),
        curve("p99 latency of gRPC", "latency", milliseconds),
        curve("WAL fsync", "sync", milliseconds),
      );
      await sleep(METRICS_MS, signal);
    }
  }

  return (_, signal) => {
    addEventListener("freshness", draw, { signal });
    sampleMetrics(signal);
    poll(() => update(signal), STATE_MS, signal);
  };
}
