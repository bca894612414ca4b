// Knows whether the page shows current state, and says so at the top of every page if it doesn't.
//
// A probe asks the page's node for a linearizable read each second. That succeeds only if the node runs, and its leader has a quorum. The
// probe needs no credentials, so it works before a login, and doesn't keep an auth token alive.
//
// Patience is counted from the start of a request, never from the last response. So the slow timers of a background tab raise no alarm.

import { ROOT, sleep, user } from "./api.js";
import { duration, formatTime, h } from "./dom.js";
import { nodeName, otherMembersView } from "./members.js";
import { redraw } from "./redraw.js";

const PROBE_INTERVAL_MS = 1000;
const LATE_MS = 1000;
const PATIENCE_MS = 3000; // together with the interval, less than the five seconds that the manual promises
const PROBE_TIMEOUT_MS = 10000;

/** The states are "current", "slow" (probes succeed, but late), "no-quorum" and "silent". Without a quorum, `isOutside` says
 *  that the node has another reason than a lack of peers, such as its removal. */
let node = { state: "current" };
let confirmedAt = null; // when the last successful probe was sent
let failedPoll = null; // {reason, shownAt}, while the page's own requests fail
let awaitsLogin = false; // the page has shown nothing yet, so that is no failure
let congestion = new AbortController();
let usualMs = 0; // how long the last probe took, without any wait for a connection

export const nodeState = () => node.state;
export const isNodeServing = () => node.state === "current" || node.state === "slow";

/** Returns a signal that is aborted while a probe is late. A browser has only six HTTP/1.1 connections to a node, for all its tabs. So a
 *  stream must close on this signal, or six tabs with a stream would starve every probe. */
export const congestionSignal = () => congestion.signal;

// ---- The notice ----

/** Returns one sentence that says why the page isn't current, or "" if it is. */
export function outageText() {
  const name = nodeName() ?? "This node";
  if (node.state === "silent") return `${name} isn't responding.`;
  if (node.state === "no-quorum") return node.isOutside ? `${name} doesn't take part in the cluster.` : `${name} can't reach a quorum.`;
  if (failedPoll) return "This page isn't being updated.";
  return node.state === "slow" ? `${name} responds slowly.` : "";
}

const isOld = () => !isNodeServing() || failedPoll !== null;

function drawNotice() {
  const since = failedPoll && isNodeServing() ? failedPoll.shownAt : confirmedAt;
  const reason = isNodeServing() ? failedPoll?.reason ?? node.reason : node.reason;
  const age = isOld() && (since ? `What you see is old: it was last current at ${formatTime(since)}.` : "What you see may be old.");
  redraw(document.getElementById("outage"), outageText() && [
    h("p", {}, h("strong", {}, outageText()), " ", [reason, age].filter(Boolean).join(" ")),
    node.state !== "current" && otherMembersView(),
  ], awaitsLogin && h("p", {}, "Sign in to continue."));
}

addEventListener("members", drawNotice);

function announce() {
  document.body.classList.toggle("old", isOld());
  document.body.dataset.node = node.state;
  drawNotice();
  dispatchEvent(new Event("freshness"));
}

function setNode(next) {
  if (next.state === node.state && next.reason === node.reason) return;
  const wasServing = isNodeServing();
  node = next;
  announce();
  if (!wasServing && isNodeServing()) refresh();
}

// ---- The probe ----

/** Runs one of the node's health checks. Returns the state that the response shows. */
async function runCheck(path, signal) {
  try {
    const response = await fetch(ROOT + path, { cache: "no-store", signal });
    const text = await response.text();
    if (response.ok && text === "ok\n") return { state: "current" };
    const [, failure] = /^\[-\]\w+ failed: (.*)/.exec(text) ?? [];
    const [, code, obstacle] = /^reason: (\w+): (.*)/m.exec(text) ?? [];
    if (failure) return { state: "no-quorum", isOutside: Boolean(code) && code !== "no_quorum", reason: `It reports: ${obstacle ?? failure}.` };
    return { state: "silent", reason: `A request for ${ROOT}${path} got status ${response.status}, but not the node's health check.` };
  } catch {
    return { state: "silent" };
  }
}

async function probe() {
  const sentAt = new Date();
  const began = performance.now();
  const done = new AbortController();
  const signal = AbortSignal.any([done.signal, AbortSignal.timeout(PROBE_TIMEOUT_MS)]);

  // A node that is cut off holds the read, just like one that hangs. Only the former still responds to /livez.
  let overdue = { state: "silent" };
  const doubt = setTimeout(async () => {
    if ((await runCheck("livez", signal)).state === "current") overdue = { state: "no-quorum" };
  }, LATE_MS);
  // If the node is merely slow, closing the streams doesn't help, and must not happen at each probe.
  let connectedAt = began;
  const congested = setTimeout(() => {
    congestion.abort();
    connectedAt = performance.now();
  }, LATE_MS + 2 * usualMs);
  // While the notice says that the node is slow, it shouldn't alternate with an alarm.
  const patience = setTimeout(() => setNode(overdue), PATIENCE_MS + (node.delayMs ?? 0));

  const result = await runCheck("readyz/linearizable_read", signal);
  const timedOut = signal.aborted;
  const delayMs = performance.now() - began;
  usualMs = result.state === "current" ? performance.now() - connectedAt : 0;
  [doubt, congested, patience].forEach(clearTimeout);
  done.abort();
  if (congestion.signal.aborted) congestion = new AbortController();

  if (result.state !== "current") return setNode(timedOut ? overdue : result);
  confirmedAt = sentAt;
  if (delayMs < PATIENCE_MS) return setNode(result);
  return setNode({ state: "slow", delayMs, reason: `What you see may be ${duration(delayMs / 1000)} behind.` });
}

export async function probeForever() {
  for (;;) {
    await probe();
    await pause(PROBE_INTERVAL_MS);
  }
}

// ---- Polling ----

let wake = new AbortController();

/** Makes the probe and all polls run now, such as after a write. */
export function refresh() {
  wake.abort();
  wake = new AbortController();
}

document.addEventListener("visibilitychange", refresh);

/** Waits for that time, or until refresh() is called. */
export const pause = (ms, signal) => sleep(ms, signal ? AbortSignal.any([signal, wake.signal]) : wake.signal);

/** Marks the page as old because of this error, or as current again if it is null. `shownAt` is when its data was read, if ever. */
export function reportPoll(error, shownAt) {
  if (!error && !failedPoll && !awaitsLogin) return;
  // The content stays from one address of a page to the next, so a signed-in user may see some even without `shownAt`.
  awaitsLogin = error?.status === 401 && !shownAt && !user();
  failedPoll = error && !awaitsLogin ? { reason: error.status === 401 ? "Sign in to continue." : `The reason: ${error.message}.`, shownAt } : null;
  announce();
}

export const STOP = Symbol();

/** Calls `update` repeatedly until `signal` is aborted, and marks the page as old while that fails or hangs. Stops if the user has to
 *  sign in, or if `update` returns STOP. A hidden tab is updated when it is shown again. */
export async function poll(update, intervalMs, signal) {
  let shownAt = null;
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    const woken = wake.signal; // a write during the update may be missing from it
    if (isFirst || !document.hidden) {
      const sentAt = new Date();
      const report = (error) => signal.aborted || reportPoll(error, shownAt);
      const patience = setTimeout(() => shownAt && node.state === "current" && report(new Error("a response is overdue")), PATIENCE_MS + PROBE_INTERVAL_MS);
      try {
        const result = await update();
        shownAt = sentAt;
        report(null);
        if (result === STOP) return;
      } catch (error) {
        report(error);
        if (error.status === 401) return;
      } finally {
        clearTimeout(patience);
      }
    }
    await sleep(intervalMs, AbortSignal.any([signal, woken]));
  }
}
