// What the signed-in user may do, so that pages offer only that. The node decides; this only saves the user a denied request.
//
// No request tells a client which user its certificate stands for. So without a password login, everything is offered.

import { call, fromBase64, prefixEnd, user } from "./api.js";

/** The user's permissions as {type, from, to}, or null if they are unlimited or unknown. */
let ranges = null;
let isAuthEnabled = false;

export const hasAuthentication = () => isAuthEnabled;

/** Returns false if the user can only be known by a client certificate, which etcd's JSON gateway ignores. REST must do then. */
export const mayUseGateway = () => !isAuthEnabled || Boolean(user());

// Keys are compared as strings with one character for each byte. END is greater than all of them.
const END = "\u0100";
const asString = (key) => Array.from(key, (byte) => String.fromCharCode(byte)).join("");
const asBound = (end) => (end === "\0" ? END : end);
const endOf = (prefix) => asBound(asString(prefixEnd(prefix)));

/** Reads whether authentication is on, and the user's roles. */
export async function loadPermissions() {
  const options = { isQuiet: true };
  const { enabled = false } = await call("auth/status", {}, options);
  isAuthEnabled = enabled;
  const roles = enabled && user() ? (await call("auth/user/get", { name: user() }, options)).roles ?? [] : null;
  if (!roles || roles.includes("root")) {
    ranges = null;
    return;
  }
  const responses = await Promise.all(roles.map((role) => call("auth/role/get", { role }, options).catch(ignoreMissingRole)));
  ranges = responses.flatMap(({ perm = [] }) => perm).map(({ permType = "READ", key = "", range_end }) => ({
    type: permType,
    key: fromBase64(key),
    isOneKey: !range_end,
    from: atob(key),
    to: range_end ? asBound(atob(range_end)) : `${atob(key)}\0`,
  }));
  ranges.sort((a, b) => (a.from < b.from ? -1 : Number(a.from > b.from)));
}

const ignoreMissingRole = (error) => (error.message === "role name not found" ? {} : Promise.reject(error));

const rangesFor = (access) => ranges.filter(({ type }) => type.includes(access));

function covers(access, from, to) {
  if (!ranges) return true;
  const reached = rangesFor(access).reduce((at, range) => (range.from <= at && range.to > at ? range.to : at), from || "\0");
  return reached >= to;
}

// The console's writes have conditions, so they need both permissions.
const mayChange = (from, to) => covers("READ", from, to) && covers("WRITE", from, to);

export const mayChangeKey = (key) => mayChange(asString(key), `${asString(key)}\0`);
export const mayChangePrefix = (prefix) => mayChange(asString(prefix), endOf(prefix));
export const mayReadPrefix = (prefix) => covers("READ", asString(prefix), endOf(prefix));

/** Returns whether the user may write at least one key with this prefix. */
export const mayWriteBelow = (prefix) => !ranges || rangesFor("WRITE").some(({ from, to }) => from < endOf(prefix) && to > asString(prefix));

export const mayBeRoot = () => !ranges;

/** Returns the ranges that the user may read, as {key, isOneKey}, if they are known. */
export const readableRanges = () => (ranges ? rangesFor("READ") : []);
