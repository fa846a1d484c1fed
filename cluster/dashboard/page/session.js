// Stores the key of this server, and sends requests with it.
//
// `conclave dashboard` opens the page with #token=…, which is exchanged once for the key. The browser
// stores the key for this origin; it is valid until the supervisor ends. The secret stays in the page's
// memory. After every loss of connection, the server first proves that it knows the secret, at this
// port. Then the page sends the secret and gets the new key.

import { bytes } from "./format.js";

const KEY = "conclave-key";
const TOO_LARGE = 413;
const REASON_MAX = 500;

export class Refused extends Error {
  constructor(status, error) {
    super(error.message || `the server responded with ${status}`);
    this.status = status;
    this.hint = error.hint || "";
  }
}

// No program listens at the port, or the connection broke.
export class Unreachable extends Error {
  constructor() {
    super("the supervisor is not responding");
  }
}

// An error or a refusal in one line, with its next command.
export const reasonOf = ({ message, hint }) => (hint ? `${message} (${hint})` : message);

// The supervisor's errors are { error: { message, hint } }. etcd's are { message }, or plain text.
function errorIn(text) {
  try {
    const document = JSON.parse(text);
    return document.error?.message ? document.error : document;
  } catch {
    return { message: text.length > REASON_MAX ? `${text.slice(0, REASON_MAX)}…` : text.trim() };
  }
}

export class Session {
  #trusted = true;
  #secret = "";
  #bodyBytesMax = Infinity;
  #cluster = "";
  refusal = null; // the server's error, if this browser is not authorised

  // A command line for this cluster. The name of a cluster needs no quotes.
  command(words) {
    return `conclave ${words} -c ${this.#cluster}`;
  }

  // Whether this browser is authorised. Removes the token from the address.
  async begin() {
    const token = /^#token=(.+)$/.exec(location.hash);
    if (token) history.replaceState(null, "", "#/");
    return (token !== null && (await this.#enter(token[1]))) || (await this.#return());
  }

  async #enter(token) {
    return this.#accept(await fetch("/session", { method: "POST", body: JSON.stringify({ token }) }));
  }

  // After a reload. Without a key the server refuses, and its hint tells how to get one.
  async #return() {
    return this.#accept(await fetch("/session", { headers: this.#headers() }));
  }

  async #accept(answer) {
    this.refusal = answer.ok ? null : errorIn(await answer.text());
    if (!answer.ok) return false;
    const { cluster, key, secret, body_bytes_max } = await answer.json();
    localStorage.setItem(KEY, key);
    this.#cluster = cluster;
    this.#secret = secret;
    this.#bodyBytesMax = body_bytes_max;
    return true;
  }

  #headers() {
    return { authorization: `Bearer ${localStorage.getItem(KEY)}` };
  }

  // Send a request with the key; throws Refused for an error response.
  async ask(path, options = {}) {
    // The server would close the connection during the upload, and the browser would not show why.
    if (options.body?.length > this.#bodyBytesMax) {
      const message = `request is too large: it has ${bytes(options.body.length)} as JSON, and the limit is ${bytes(this.#bodyBytesMax)}`;
      throw new Refused(TOO_LARGE, { message, hint: "twice the cluster's --max-request-bytes" });
    }
    let answer;
    try {
      if (!this.#trusted) await this.#recognise();
      answer = await fetch(path, { ...options, headers: { ...options.headers, ...this.#headers() } });
    } catch (error) {
      if (options.signal?.aborted) throw error;
      this.#trusted = false;
      throw error instanceof Refused ? error : new Unreachable();
    }
    if (answer.ok) return answer;
    throw new Refused(answer.status, errorIn(await answer.text().catch(() => "")));
  }

  // Call a management command.
  async call(method, params = {}) {
    const body = JSON.stringify({ method, params });
    return (await (await this.ask("/v1/rpc", { method: "POST", body })).json()).result;
  }

  // The connection was lost: the next server has to prove that it knows the secret.
  doubt() {
    this.#trusted = false;
  }

  async #recognise() {
    const encoder = new TextEncoder();
    const nonce = crypto.randomUUID();
    const { proof } = await (await fetch(`/hello?nonce=${nonce}`)).json();
    const algorithm = { name: "HMAC", hash: "SHA-256" };
    const secret = await crypto.subtle.importKey("raw", encoder.encode(this.#secret), algorithm, false, ["sign"]);
    const told = encoder.encode(`${location.port || 80}:${nonce}`);
    const digest = new Uint8Array(await crypto.subtle.sign("HMAC", secret, told));
    const own = [...digest].map((byte) => byte.toString(16).padStart(2, "0")).join("");
    if (own !== proof) throw new Refused(401, { message: "this page belongs to another cluster", hint: this.command("dashboard") });
    this.#trusted = await this.#enter(this.#secret);
  }
}
