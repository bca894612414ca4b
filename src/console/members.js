// Remembers the cluster's members, since they can't be asked for once the page's node is down, and links to their consoles.

import { ROOT, get, isSessionExpired, sleep, user } from "./api.js";
import { h } from "./dom.js";

const REFRESH_MS = 1000;

let cluster = null; // the last response of /v1/cluster
const addresses = new Map(); // {api_address, api_tls} by member id; a removed node forgets them
let askedAt = -Infinity;
let isRejected = false;
let down = null; // the ids of the members that were unreachable when the node last reached a majority; null if that was never seen
let fragment = () => location.hash;

export const lastCluster = () => cluster;
export const nodeName = () => cluster?.node_id;

/** Returns true if the node wants a login from a browser that has no session. */
export const isAnonymousRejected = () => !user() && isRejected;

/** Reads /v1/cluster, and dispatches the event "members". `options` are those of get(). */
export async function readCluster(options) {
  askedAt = performance.now();
  try {
    cluster = await get("/v1/cluster", options);
  } catch (error) {
    if (error.status === 401) {
      isRejected = true;
      dispatchEvent(new Event("members"));
    }
    throw error;
  }
  isRejected = false;

  for (const member of cluster.members) {
    if (member.api_address) addresses.set(member.member_id, { api_address: member.api_address, api_tls: member.api_tls });
    else Object.assign(member, addresses.get(member.member_id));
  }

  // To a node that is cut off, all others look alike.
  const voters = cluster.members.filter((member) => !member.learner && !member.joining);
  if (2 * voters.filter((member) => member.reachable).length > voters.length) {
    down = new Set(cluster.members.filter((member) => !member.reachable).map((member) => member.member_id));
  }
  dispatchEvent(new Event("members"));
  return cluster;
}

/** Keeps the list current while the tab is visible. That also keeps the auth token alive, which an open stream doesn't. */
export async function readClusterForever() {
  const { signal } = new AbortController();
  for (;;) {
    await sleep(REFRESH_MS, signal);
    if (document.hidden || isSessionExpired() || isAnonymousRejected() || performance.now() - askedAt < REFRESH_MS) continue;
    await readCluster({ isQuiet: true }).catch(() => null); // the probe reports a node that fails
  }
}

/** Until `signal` is aborted, links to other members have the URL fragment that `current` returns, instead of the page's own. */
export function handOver(current, signal) {
  fragment = current;
  signal.addEventListener("abort", () => (fragment = () => location.hash));
}

const addressOf = (member) => member.api_address.split(",")[0];
const isLoopback = (address) => /^(localhost|127(\.\d+){3}|\[::1\])(:\d+)?$/.test(address);

/** Returns the URL of the present page on that member. */
export const consoleOf = (member) => `${member.api_tls ? "https" : "http"}://${addressOf(member)}/console/${fragment()}`;

/** Returns false behind a proxy or a forwarded port, where the browser may not reach the members' addresses. */
export function reachesMembers() {
  const self = addresses.get(cluster.member_id);
  const address = self ? addressOf(self) : "";
  return ROOT === "/" && address.endsWith(`:${location.port}`) && isLoopback(location.host) === isLoopback(address);
}

/** Returns links to the other members, with commas between them. Those that were down come last. */
export function otherMemberLinks() {
  const others = cluster?.members.filter((member) => member.member_id !== cluster.member_id && !member.witness && member.api_address) ?? [];
  const wasDown = (member) => down?.has(member.member_id) ?? false;
  // The loopback address of a remote machine would lead to the user's own computer.
  const link = (member) => isLoopback(addressOf(member)) && !isLoopback(location.host)
    ? `${member.node_id} (${addressOf(member)} on the node's machine)`
    : h("a", { href: consoleOf(member), "data-id": member.member_id }, member.node_id);
  return others.sort((a, b) => wasDown(a) - wasDown(b)).map((member, i) => [i > 0 && ", ", link(member), wasDown(member) && " (was unreachable)"]);
}

export function otherMembersView() {
  const links = otherMemberLinks();
  return links.length > 0 && h("p", {},
    "Try another member: ", links, ".",
    !down && " This node can't tell which of them are up.",
    !reachesMembers() && " These are the members' own addresses. If you can reach them only through a proxy or a forwarded port, point that at one of them.",
  );
}
