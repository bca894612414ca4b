// Calls the public API of the node that served this page.

/** The path below which the node is reached: "/", or the sub-path of a reverse proxy, such as "/coracle/". */
export const ROOT = new URL("..", import.meta.url).pathname;

// A browser has six HTTP/1.1 connections to a node. The other three are for a stream and for the probes of freshness.js.
const REQUESTS_MAX = 3;
const TIMEOUT_MS = 30000;

// Other sub-paths of this origin may lead to other clusters, which must not get this one's token.
const SESSION = `coracle-session:${ROOT}`;
// A session is {name, token}. After a login without a quorum it is {name, password}, which is never stored. `isExpired` is set when the
// node rejects it. Even then it is sent, or the browser's certificate might silently make the user somebody else.
const storedSession = () => JSON.parse(sessionStorage.getItem(SESSION) ?? "null");
let session = storedSession();

// Back may restore a page with its variables, although the user has signed out since.
addEventListener("pageshow", ({ persisted }) => persisted && session && session.token !== storedSession()?.token && location.reload());

const authorizationOf = ({ name, token, password }) => (token ? `Bearer ${token}` : `Basic ${toBase64(encode(`${name}:${password}`))}`);

/** A request that failed. `status` is the HTTP status, or 0 if the node didn't respond. */
export class Problem extends Error {
  constructor(status, code, message) {
    super(message);
    Object.assign(this, { status, code });
  }
}

async function problemOf(response) {
  const text = await response.text();
  try {
    const { error, message } = JSON.parse(text);
    const reason = (error?.message ?? message ?? error).replace(/^(etcdserver|coracle): (mvcc: )?/, "");
    // etcd's interface has the status 400 for these, although signing in is what helps.
    const needsLogin = reason === "revision of auth store is old" || reason === "user name is empty";
    return new Problem(needsLogin ? 401 : response.status, error?.code ?? "", reason);
  } catch {
    return new Problem(response.status, "", `the response has status ${response.status}, and may come from a proxy`);
  }
}

/** Returns what `read` makes of the response. Throws a Problem, or an AbortError if the caller has aborted the request. If the node wants
 *  other credentials, the user is asked for them, unless the option `isQuiet` is set. */
async function send(path, { login = session, isQuiet = false, ...options }, read) {
  const headers = { ...options.headers };
  if (login) headers.Authorization = authorizationOf(login);
  let problem;
  try {
    const response = await fetch(ROOT + path.slice(1), { cache: "no-store", ...options, headers });
    if (response.ok) return await read(response);
    problem = await problemOf(response);
  } catch (error) {
    if (options.signal?.reason?.name === "AbortError") throw error;
    throw new Problem(0, "unreachable", "this node isn't responding");
  }
  if (problem.status === 401 && login === session) { // and not one that the user has replaced meanwhile
    if (session) session.isExpired = true;
    dispatchEvent(new CustomEvent("credentials-needed", { detail: { isQuiet } }));
  }
  throw problem;
}

let requestCount = 0;
const waiting = [];

/** Like send(), but waits for its turn, and has a timeout. */
async function request(path, { timeoutMs = TIMEOUT_MS, signal, ...options } = {}, read = (response) => response.json()) {
  if (requestCount < REQUESTS_MAX) requestCount++;
  else await new Promise((resolve) => waiting.push(resolve));
  try {
    return await send(path, { ...options, signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), signal].filter(Boolean)) }, read);
  } finally {
    if (waiting.length > 0) waiting.shift()();
    else requestCount--;
  }
}

/** In the result, `next` is a path for this function, whether or not a proxy has made the node put ROOT in front of it. */
export async function get(path, options) {
  const result = await request(path, options);
  if (result.next) result.next = result.next.replace(/^[^?]*/, path.split("?")[0]);
  return result;
}

export const getText = (path, options) => request(path, options, (response) => response.text());

/** Resolves after that time, or as soon as `signal` is aborted. */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, signal.aborted ? 0 : ms);
    signal.addEventListener("abort", wake);
  });
}

export const post = (path, body, options) => request(path, { method: "POST", body: JSON.stringify(body), ...options });

/** Calls a method of etcd's JSON gateway, such as "kv/range". The gateway ignores client certificates; see mayUseGateway(). */
export const call = (method, body, options) => post(`/v3/${method}`, body, options);

/** Yields the pages of a list of the REST API. */
export async function* pagesOf(path, options) {
  for (let next = path; next; ) {
    const page = await get(next, options);
    yield page;
    next = page.next;
  }
}

export const user = () => session?.name;

export const isSessionExpired = () => Boolean(session?.isExpired);

async function requestToken(name, password, signal) {
  const { token } = await call("auth/authenticate", { name, password }, { login: null, isQuiet: true, signal });
  return { name, token };
}

/** Only a quorum can issue a token. But a node without a leader checks the password of a status request by itself. */
async function tryPassword(name, password, signal) {
  const login = { name, password };
  try {
    await get("/v1/cluster", { login, signal });
    return login;
  } catch (error) {
    if (error.code === "no_leader") error.message = "This node has no quorum, and doesn't know this user and password. If the password is new, try the previous one.";
    throw error;
  }
}

function beginSession(login) {
  session = login;
  if (login.token) sessionStorage.setItem(SESSION, JSON.stringify(login));
  else sessionStorage.removeItem(SESSION);
}

/** If this fails, or `signal` is aborted, the previous session stays. */
export async function signIn(name, password, signal) {
  const login = await requestToken(name, password, signal).catch((error) => (error.status >= 500 ? tryPassword(name, password, signal) : Promise.reject(error)));
  signal.throwIfAborted();
  beginSession(login);
}

/** After a login without a quorum, gets a token, and forgets the password. */
export async function replacePassword() {
  const before = session;
  if (before?.password === undefined || before.isExpired) return;
  const login = await requestToken(before.name, before.password);
  if (session === before) beginSession(login);
}

export function signOut() {
  session = null;
  sessionStorage.removeItem(SESSION);
}

/** Yields the server-sent events of a path as {event, data, id}. Calls `onOpen` once the node has accepted the request. An EventSource
 *  can't send a token, so this reads the stream itself. */
export async function* events(path, signal, onOpen) {
  const response = await send(path, { signal, headers: { Accept: "text/event-stream, */*" } }, (opened) => opened);
  onOpen();
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const blocks = (rest + value).split("\n\n");
    rest = blocks.pop();
    for (const block of blocks) {
      const event = {};
      for (const line of block.split("\n")) {
        const colon = line.indexOf(": ");
        if (colon > 0) event[line.slice(0, colon)] = line.slice(colon + 2);
      }
      if (event.id || event.event) yield event;
    }
  }
}

// Keys and values are bytes. Here they are Uint8Arrays, and base64 in requests.

export const encode = (text) => new TextEncoder().encode(text);

/** Returns the text, or null if the bytes aren't UTF-8. */
export function decode(data) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    return null;
  }
}

export function toBase64(data) {
  let binary = "";
  for (let i = 0; i < data.length; i += 32768) binary += String.fromCharCode(...data.subarray(i, i + 32768));
  return btoa(binary);
}

export const fromBase64 = (text) => Uint8Array.from(atob(text ?? ""), (character) => character.charCodeAt(0));

/** Returns the end of the range of all keys with this prefix. */
export function prefixEnd(prefix) {
  const end = prefix.slice();
  for (let i = end.length - 1; i >= 0; i--) {
    if (end[i] < 255) {
      end[i]++;
      return end.slice(0, i + 1);
    }
  }
  return new Uint8Array(1); // all keys
}

/** Returns the range of all keys with this prefix, as the etcd interface takes it. */
export const prefixRange = (prefix) => ({ key: toBase64(prefix.length > 0 ? prefix : new Uint8Array(1)), range_end: toBase64(prefixEnd(prefix)) });

/** Returns the key of an item of the REST API. */
export const keyOf = ({ k, k_base64 }) => (k_base64 ? fromBase64(k_base64) : encode(k));

/** Returns the value of an item of the REST API. */
export const dataOf = ({ v, v_base64 }) => (v_base64 ? fromBase64(v_base64) : encode(v));

// In URLs, keys are percent-encoded bytes, since a key needn't be text.

export function toAddress(key) {
  const plain = /[\w.~/-]/;
  return Array.from(key, (byte) => {
    const character = String.fromCharCode(byte);
    return byte < 128 && plain.test(character) ? character : "%" + byte.toString(16).padStart(2, "0");
  }).join("");
}

export function fromAddress(text) {
  return Uint8Array.from(text.match(/%[0-9a-f]{2}|./gi) ?? [], (part) =>
    part.length > 1 ? parseInt(part.slice(1), 16) : part.charCodeAt(0),
  );
}
