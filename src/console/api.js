// Calls the public API of the node that served this page.

/** The path below which the node is reached: "/", or the sub-path of a reverse proxy, such as "/coracle/". */
export const ROOT = new URL("..", import.meta.url).pathname;

// Other sub-paths of this origin may lead to other clusters, which must not get this one's token.
const SESSION = `coracle-session:${ROOT}`;
let session = JSON.parse(sessionStorage.getItem(SESSION) ?? "null");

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
    return new Problem(response.status, error?.code ?? "", error?.message ?? message ?? error);
  } catch {
    return new Problem(response.status, "", text.slice(0, 200) || `the node responded with status ${response.status}`);
  }
}

async function send(path, options = {}) {
  const headers = { ...options.headers };
  if (session) headers.Authorization = `Bearer ${session.token}`;
  let response;
  try {
    response = await fetch(ROOT + path.slice(1), { cache: "no-store", ...options, headers });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new Problem(0, "unreachable", "this node isn't responding");
  }
  if (response.ok) return response;
  const problem = await problemOf(response);
  if (response.status === 401) dispatchEvent(new CustomEvent("credentials-needed", { detail: problem }));
  throw problem;
}

export const get = async (path, options) => (await send(path, options)).json();
export const getText = async (path, options) => (await send(path, options)).text();

/** Calls a method of the etcd interface as JSON, such as "kv/range". */
export const call = async (method, request, options) =>
  (await send(`/v3/${method}`, { method: "POST", body: JSON.stringify(request), ...options })).json();

export const user = () => session?.name;

export async function signIn(name, password) {
  session = null;
  const { token } = await call("auth/authenticate", { name, password });
  session = { name, token };
  sessionStorage.setItem(SESSION, JSON.stringify(session));
}

export function signOut() {
  session = null;
  sessionStorage.removeItem(SESSION);
}

/** Yields the server-sent events of a path as {event, data, id}. An EventSource can't send a token, so this reads the stream itself. */
export async function* events(path, signal) {
  const response = await send(path, { signal, headers: { Accept: "text/event-stream, */*" } });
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

// In URLs, keys are percent-encoded bytes, since a key needn't be text.

export function toAddress(key) {
  const plain = /[\w.~/-]/;
  return Array.from(key, (byte) => {
    const character = String.fromCharCode(byte);
    return byte < 128 && plain.test(character) ? character : "%" + byte.toString(16).padStart(2, "0");
  }).join("");
}

export function fromAddress(text) {
  return Uint8Array.from(text.match(/%[0-9a-f]{2}|[^%]/gi) ?? [], (part) =>
    part.length > 1 ? parseInt(part.slice(1), 16) : part.charCodeAt(0),
  );
}
