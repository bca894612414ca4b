// Follows the changes below a prefix across outages, logins and members. Wherever changes may be missing, it adds a remark.
//
// A position says how far the feed has got. It belongs to the caller, and so outlasts a watch:
//
//   clusterId   whose revisions these are; undefined before the first response
//   first       the revision after which the feed began
//   revision    all changes up to this one were seen
//   extraCount  so many changes of the next revision were seen, too; a resumed watch sends them again
//   currentAt   when the feed last heard from the node

import { events, get, toAddress } from "./api.js";
import { formatTime, number } from "./dom.js";
import { congestionSignal, isNodeServing, pause, reportPoll } from "./freshness.js";
import { readCluster } from "./members.js";

const TIMES_MAX = 500;
const HISTORY_PAGES = 10;
const SILENCE_MS = 40000; // a node sends something every 15 s, so a longer silence means that the connection is lost
const AGAIN_MS = 1000;

/** Returns {revision, oldest, times}: the current and the oldest revision, and the times of the newest changes after `last`, by revision. */
async function readHistory(prefix, last, signal) {
  const times = new Map();
  let page = await get(`/v1/history?prefix=${toAddress(prefix)}&limit=${TIMES_MAX}`, { signal });
  const { revision, oldest_revision: oldest } = page;
  for (let count = 1; ; count++) {
    for (const change of page.changes) times.set(change.revision, change.time);
    const hasAll = !page.next || (page.changes.at(-1)?.revision ?? revision) <= last;
    if (hasAll || times.size >= TIMES_MAX || count === HISTORY_PAGES) return { revision, oldest, times };
    page = await get(page.next, { signal });
  }
}

/** Returns a signal that is aborted when the stream should give up its connection. The watch resumes later, and misses nothing. */
function streamSignal(signal) {
  const unwanted = new AbortController();
  const check = () => (document.hidden || !isNodeServing()) && unwanted.abort();
  const merged = AbortSignal.any([signal, congestionSignal(), unwanted.signal]);
  document.addEventListener("visibilitychange", check, { signal: merged });
  addEventListener("freshness", check, { signal: merged });
  check();
  return { stream: merged, close: () => unwanted.abort() };
}

/** Returns why the node can't continue from the position, or null if it can. The history was read linearizably, so it doesn't merely lag. */
function findGap(position, clusterId, { revision, oldest }) {
  if (clusterId !== position.clusterId || revision < position.revision) {
    return "The cluster was recreated or restored. The changes above are from its new history, and some of the old one may be missing.";
  }
  if (position.revision + 1 >= oldest) return null;
  return `Changes may be missing here: those before revision ${number(oldest)} were compacted before this page could read them.`;
}

function changeOf({ event, data }, history) {
  const item = JSON.parse(data);
  const isMissed = item.revision <= history.revision;
  const time = isMissed ? formatTime(history.times.get(item.revision)) ?? `revision ${number(item.revision)}` : new Date();
  return { time, isMissed, kind: event, item, value: item.v ?? (item.v_base64 ? `base64 ${item.v_base64}` : "") };
}

/** Watches from the position, or from the nearest one that the node has, until the stream ends. */
async function resume(prefix, position, add, signal) {
  const { cluster_id: clusterId } = await readCluster({ signal });
  const history = await readHistory(prefix, position.revision, signal);
  signal.throwIfAborted();
  const remark = findGap(position, clusterId, history);
  if (remark) {
    add({ remark });
    Object.assign(position, { clusterId, revision: Math.max(history.oldest - 1, 0), extraCount: 0 });
  }

  let receivedCount = 0;
  for await (const event of events(`/v1/watch?prefix=${toAddress(prefix)}&from_revision=${position.revision + 1}`, signal, () => reportPoll(null))) {
    signal.throwIfAborted(); // another watch may own the position by now
    if (event.event === "compacted") return; // its id would skip the changes that are left
    if ((event.event === "put" || event.event === "delete") && ++receivedCount > position.extraCount) {
      add(changeOf(event, history));
      position.extraCount++;
    }
    if (!event.id) continue;
    Object.assign(position, { revision: Number(event.id), extraCount: 0, currentAt: new Date() });
    receivedCount = 0;
  }
  position.currentAt = new Date();
  throw new Error("the node has ended the watch");
}

/**
 * Calls `add` for each change after the position, and with a {remark} for each gap. An empty position is set to the last revision that the
 * node knows, even while it is cut off. No key is read before the promise `ready` resolves.
 *
 * Returns when `signal` is aborted, or the user has to sign in. If the user may not read the prefix, returns the node's message.
 */
export async function followChanges({ prefix, position, add, ready }, signal) {
  while (!signal.aborted) {
    const { stream, close } = streamSignal(signal);
    const openedAt = new Date();
    const watchdog = setInterval(() => Date.now() - Math.max(openedAt, position.currentAt ?? 0) > SILENCE_MS && close(), AGAIN_MS);
    try {
      if (!position.clusterId) {
        const { cluster_id: clusterId, revision } = await readCluster({ signal });
        Object.assign(position, { clusterId, revision, extraCount: 0 });
      }
      position.first ??= position.revision;
      await ready;
      await resume(prefix, position, add, stream);
    } catch (error) {
      if (signal.aborted) break;
      if (error.status === 403) {
        reportPoll(null);
        return error.message;
      }
      if (error.status === 401 || (!stream.aborted && error.status !== 410)) reportPoll(error, position.currentAt);
      if (error.status === 401) break;
    } finally {
      clearInterval(watchdog);
      close();
    }
    await pause(AGAIN_MS, signal);
  }
  return null;
}
