// All of the console's writes. Except for deleteAllKeys(), each is a transaction that applies only to the state that the user has confirmed.
//
// If a response is lost, the write may have been applied, or may still be. Its condition makes it safe to send again: once the cluster has
// responded to a repetition, the original can't be applied any more. What is left is to find out whether it has been.
//
// Requests use REST, which accepts client certificates, unless only etcd's gateway can do the job.
//
// `task` is the {signal, progress} of a dialog's action.

import { call, dataOf, get, keyOf, pagesOf, post, prefixRange, sleep, toAddress, toBase64 } from "./api.js";
import { recordStep } from "./deletions.js";
import { number, plural } from "./dom.js";
import { refresh } from "./freshness.js";
import { mayUseGateway } from "./permissions.js";

const WRITE_TIMEOUT_MS = 10000;
const RETRY_MS = 1000;
const HISTORY_PAGE = 1000;
const LIST_PAGE = 10000;
const REST_BATCH_KEYS = 128; // the default of --max-txn-ops

const ATOMIC_KEYS_MAX = 100000; // a transaction may visit only 200,000 keys

/** Returns how many keys one transaction can delete. Only the gateway has conditions on a range of keys. */
export const atomicKeysMax = () => (mayUseGateway() ? ATOMIC_KEYS_MAX : REST_BATCH_KEYS);

/** The keys have changed since the user saw them. `current` is the new state, as readKey() or countKeys() returns it. */
export class Conflict extends Error {
  constructor(message, current) {
    super(message);
    this.current = current;
  }
}

const versionOf = (record) => (record ? { revision: record.revision, lease: record.lease, data: dataOf(record) } : null);

/** Returns {key, seenAt, version}: a key's state at the revision `seenAt`, which is now. `version` is null if the key doesn't exist. If
 *  `known`, an earlier result, is still true, its value isn't transferred again, and `version` is the same object. */
export async function readKey(key, { known, signal } = {}) {
  const k_base64 = toBase64(key);
  const txn = { if: [{ k_base64, revision: known?.version?.revision ?? 0 }], else: [{ op: "get", k_base64 }] };
  const { succeeded, revision, results } = await post("/v1/txn", txn, { signal });
  return { key, seenAt: revision, version: succeeded ? known?.version ?? null : versionOf(results[0]) };
}

/** Returns a key's version at that revision, or null if the key didn't exist. */
export async function readVersion(key, revision, signal) {
  const isWanted = (record) => toBase64(keyOf(record)) === toBase64(key);
  try {
    // Browsers and proxies rewrite paths such as "a//b" and "..", so the key is safer in the query.
    for await (const { data: [first] } of pagesOf(`/v1/data?prefix=${toAddress(key)}&limit=1&revision=${revision}`, { signal })) {
      if (first) return isWanted(first) ? versionOf(first) : null;
    }
    return null;
  } catch (error) {
    if (error.status !== 403) throw error;
  }

  // The user may read this key, but not all keys that begin with it.
  const { changes: [change] } = await get(`/v1/history?key=${toAddress(key)}&limit=1&revision=${revision}`, { signal });
  if (!change || change.op === "delete") return null;
  const record = await get(`/v1/data/${toAddress(key).replaceAll("/", "%2f")}?revision=${revision}`, { signal });
  if (!isWanted(record)) throw new Error("a proxy has changed the key's name");
  return versionOf({ ...record, revision: change.revision });
}

/** Returns {prefix, seenAt, count, changedAt}. `changedAt` is the revision of the key that was written last. */
export async function countKeys(prefix, signal) {
  const seen = { prefix, count: 0, changedAt: 0 };
  for await (const { revision, data } of pagesOf(`/v1/data?prefix=${toAddress(prefix)}&keys_only=true&limit=${LIST_PAGE}`, { signal })) {
    seen.seenAt ??= revision;
    seen.count += data.length;
    seen.changedAt = Math.max(seen.changedAt, ...data.map((record) => record.revision));
  }
  return seen;
}

/** Returns the seconds that a lease has left, or null if it is gone. */
export async function leaseSeconds(lease, signal) {
  try {
    return (await get(`/v1/leases/${lease}`, { signal })).remaining;
  } catch (error) {
    if (error.code !== "lease_not_found") throw error;
    return null;
  }
}

/** The attempts whose outcome is unknown, each as the JSON of its transaction and of the revision at which the user saw the keys. The same
 *  transaction after a newer look is another write: the key may have been created and deleted in between. */
const inDoubt = new Set();

let appliedCount = 0;

/** Returns how many writes this page has made. */
export const writeCount = () => appliedCount;

const isTransient = (error) => error.status === 0 || (error.status >= 500 && error.status !== 507); // 507 is a full store or quota
const wasRejected = (error) => !isTransient(error) || error.message.startsWith("no leader");

/** Commits a transaction, in REST's form or the gateway's. Returns the last revision that is known to precede it, or null if its conditions
 *  have failed. wasApplied(revision) finds out whether an attempt that was made after that revision has been applied. */
async function commit(txn, seenAt, wasApplied, { signal, progress }) {
  const id = JSON.stringify([txn, seenAt]);
  const path = txn.compare ? "/v3/kv/txn" : "/v1/txn";
  const earlierAttempt = async () => (inDoubt.has(id) && (await wasApplied(seenAt)) ? seenAt : null);
  const newAttempt = async () => {
    const { succeeded, header, revision = header.revision } = await post(path, txn, { timeoutMs: WRITE_TIMEOUT_MS });
    return succeeded ? Math.max(seenAt, revision - 1) : null;
  };
  for (;;) {
    try {
      // Looking first keeps a key from being created twice, if another client has deleted it in between.
      const before = (await earlierAttempt()) ?? (await newAttempt()) ?? (await earlierAttempt());
      inDoubt.delete(id);
      if (before !== null) appliedCount++;
      return before;
    } catch (error) {
      if (wasRejected(error) && !inDoubt.has(id)) throw error;
      inDoubt.add(id);
      if (isTransient(error)) {
        progress(`The response was lost (${error.message}). Finding out whether the change was made…`);
        await sleep(RETRY_MS, signal);
      }
      if (signal.aborted || !isTransient(error)) {
        throw new Error(`A response was lost, so this change may or may not have been made. Finding out has failed: ${error.message}.`);
      }
    }
  }
}

// ---- One key ----

/** Returns whether the key's first change after that revision has set it to `data`, or deleted it if that is null. */
async function isFirstChange(key, since, data) {
  let first = null;
  let page = { next: `/v1/history?key=${toAddress(key)}&limit=${HISTORY_PAGE}`, changes: [] };
  while (page.next && page.changes.every((change) => change.revision > since)) {
    page = await get(page.next);
    first = page.changes.findLast((change) => change.revision > since) ?? first;
  }
  const version = first ? await readVersion(key, Math.max(first.revision, page.oldest_revision)) : (await readKey(key)).version;
  const isCompacted = page.oldest_revision > since + 1;
  const matches = data && version ? toBase64(data) === toBase64(version.data) : !data && !version;
  if (matches) return first !== null || isCompacted;
  if (isCompacted && first) throw new Error("the key has changed, and its history has been compacted");
  return false;
}

async function conflictOf({ key, version }) {
  const current = await readKey(key);
  if (current.version) {
    return new Conflict(version ? `This key was modified in the meantime, at revision ${number(current.version.revision)}.` : "This key already exists.", current);
  }
  const hasExpired = version?.lease && (await leaseSeconds(version.lease)) === null;
  return new Conflict(hasExpired ? "This key is gone, because its lease has expired or was revoked." : "This key was deleted in the meantime.", current);
}

/** Sets the key to `data`, or deletes it if that is null. The key keeps its lease. Throws a Conflict unless it is still as in `seen`. */
export async function writeKey(seen, data, task) {
  const key = toBase64(seen.key);
  const { revision = 0, lease } = seen.version ?? {};
  // REST can't put a key again with the lease that `ttl` has made for it.
  const txn = data && lease && mayUseGateway()
    ? { compare: [{ key, target: "MOD", result: "EQUAL", mod_revision: revision }], success: [{ request_put: { key, value: toBase64(data), lease } }] }
    : { if: [{ k_base64: key, revision }], then: [data ? { op: "put", k_base64: key, v_base64: toBase64(data), lease } : { op: "delete", k_base64: key }] };
  const before = await commit(txn, seen.seenAt, (since) => isFirstChange(seen.key, since, data), task).finally(refresh);
  if (before === null) throw await conflictOf(seen);
}

// ---- A folder ----

/** Deletes a range through the gateway, unless one of its keys was written after `seenAt`. Returns what commit() does. */
function deleteRange(range, seenAt, task) {
  const txn = { compare: [{ ...range, target: "MOD", result: "LESS", mod_revision: seenAt + 1 }], success: [{ request_delete_range: range }] };
  const wasApplied = async () => !(await call("kv/range", { ...range, max_create_revision: seenAt, keys_only: true, limit: 1 })).kvs;
  return commit(txn, seenAt, wasApplied, task);
}

/** Deletes the keys of one page of a list, unless one of them has changed. Returns what commit() does. */
function deleteBatch(records, seenAt, task) {
  if (mayUseGateway()) {
    return deleteRange({ key: toBase64(keyOf(records[0])), range_end: toBase64(Uint8Array.from([...keyOf(records.at(-1)), 0])) }, seenAt, task);
  }
  const keys = records.map((record) => ({ k_base64: toBase64(keyOf(record)) }));
  const txn = { if: keys.map((key, i) => ({ ...key, revision: records[i].revision })), then: keys.map((key) => ({ op: "delete", ...key })) };
  return commit(txn, seenAt, (since) => isFirstChange(keyOf(records[0]), since, null), task);
}

const isTooLarge = (error) => error.status === 413 || /request is too large|max-txn-ops/.test(error.message);

/** Deletes a prefix in several transactions. Returns false when it meets a key that was written after `seenAt`. */
async function deleteInBatches({ prefix, seenAt, count }, deletion, task) {
  if ((await countKeys(prefix, task.signal)).changedAt > seenAt) return false;
  const total = deletion.count + count;
  const limitMax = mayUseGateway() ? LIST_PAGE : REST_BATCH_KEYS;
  for (let after = "", limit = limitMax; ; ) {
    task.progress(`Deleted ${number(deletion.count)} of ${plural(total, "key")}…`);
    const { data, next } = await get(`/v1/data?prefix=${toAddress(prefix)}&keys_only=true&limit=${limit}${after}`);
    if (task.signal.aborted) throw new Error("You have canceled the deletion.");
    if (data.some((record) => record.revision > seenAt)) return false;
    try {
      if (data.length > 0) {
        const before = await deleteBatch(data, seenAt, task);
        if (before === null) continue;
        recordStep(deletion, before, data.length);
      }
    } catch (error) {
      if (!isTooLarge(error) || data.length === 1) throw error;
      limit = Math.ceil(data.length / 2);
      continue;
    }
    limit = Math.min(2 * limit, limitMax);
    // After the last page, the folder is listed from its beginning again, to be sure that it is empty.
    if (!next && !after) return true;
    after = next ? /&after=[^&]*/.exec(next.replace("?", "&"))[0] : "";
  }
}

/** Deletes the keys that countKeys() has counted. Never deletes a key that was written since, but throws a Conflict. Records its steps in
 *  `deletion` (deletions.js), which may have those of earlier attempts. */
export async function deleteKeys(seen, deletion, task) {
  const outcome = () => (deletion.count > 0 ? `${plural(deletion.count, "key")} had been deleted by then. The folder's Undo brings them back.` : "Nothing was deleted.");
  const inBatches = () => deleteInBatches(seen, deletion, task);
  const inOneStep = async () => {
    const before = await deleteRange(prefixRange(seen.prefix), seen.seenAt, task);
    if (before !== null) recordStep(deletion, before, seen.count);
    return before !== null;
  };
  // Deleted keys count as visits until they are compacted, so a folder can be too large with few keys.
  const atOnce = () => inOneStep().catch((error) => (isTooLarge(error) ? inBatches() : Promise.reject(error)));
  try {
    if (await (mayUseGateway() && seen.count <= ATOMIC_KEYS_MAX ? atOnce() : inBatches())) return;
    throw new Conflict(`Keys in this folder were written after they were counted. ${outcome()}`, await countKeys(seen.prefix));
  } catch (error) {
    throw error instanceof Conflict || deletion.count === 0 ? error : new Error(`${error.message.replace(/\.?$/, ".")} ${outcome()}`);
  } finally {
    refresh();
  }
}

/** Deletes whatever keys the folder has when the request arrives. Without a condition, that isn't safe to send again. */
export async function deleteAllKeys(deletion) {
  try {
    const { results: [{ count }], revision } = await post("/v1/txn", { then: [{ op: "delete", prefix_base64: toBase64(deletion.prefix) }] });
    appliedCount++;
    if (count > 0) recordStep(deletion, revision - 1, count);
  } catch (error) {
    throw wasRejected(error) ? error : new Error(`The response was lost (${error.message}), so the keys may or may not have been deleted.`);
  } finally {
    refresh();
  }
}
