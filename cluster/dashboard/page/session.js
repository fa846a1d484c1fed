// Stores the key of this server, and sends requests with it.
//
// `conclave dashboard` opens the page with #token=…, which is exchanged once for the key. The browser
// stores the key for this origin; it is valid until the supervisor ends. The secret stays in the page's
// memory. After every loss of connection, the server first proves that it knows the secret, at this
// port. Then the page sends the secret and gets the new key.

const KEY = "conclave-key";

export class Refused extends Error {
  constructor(status, error) {
    super(error.message || `the server responded with ${status}`);
    this.status = status;
    this.hint = error.hint || "";
  }
}

export class Session {
  #trusted = true;
  #secret = "";

  // Whether this browser is authorised. Removes the token from the address.
  async begin() {
    const token = /^#token=(.+)$/.exec(location.hash);
    if (token) history.replaceState(null, "", "#/");
    return (token !== null && (await this.#enter(token[1]))) || (await this.#return());
  }

  async #enter(token) {
    return this.#accept(await fetch("/session", { method: "POST", body: JSON.stringify({ token }) }));
  }

  // After a reload.
  async #return() {
    return localStorage.getItem(KEY) !== null && this.#accept(await fetch("/session", { headers: this.#headers() }));
  }

  async #accept(answer) {
    if (!answer.ok) return false;
    const { key, secret } = await answer.json();
    localStorage.setItem(KEY, key);
    this.#secret = secret;
    return true;
  }

  #headers() {
    return { authorization: `Bearer ${localStorage.getItem(KEY)}` };
  }

  // Send a request with the key; throws Refused for an error response.
  async ask(path, options = {}) {
    let answer;
    try {
      if (!this.#trusted) await this.#recognise();
      answer = await fetch(path, { ...options, headers: { ...options.headers, ...this.#headers() } });
    } catch (error) {
      this.#trusted = false;
      throw error instanceof Refused ? error : new Error("the supervisor is not responding");
    }
    if (answer.ok) return answer;
    const document = await answer.json().catch(() => ({}));
    throw new Refused(answer.status, document.error || {});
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
    const bytes = new TextEncoder();
    const nonce = crypto.randomUUID();
    const { proof } = await (await fetch(`/hello?nonce=${nonce}`)).json();
    const algorithm = { name: "HMAC", hash: "SHA-256" };
    const secret = await crypto.subtle.importKey("raw", bytes.encode(this.#secret), algorithm, false, ["sign"]);
    const told = bytes.encode(`${location.port || 80}:${nonce}`);
    const digest = new Uint8Array(await crypto.subtle.sign("HMAC", secret, told));
    const own = [...digest].map((byte) => byte.toString(16).padStart(2, "0")).join("");
    if (own !== proof) throw new Refused(401, { message: "this page belongs to another cluster", hint: "conclave dashboard" });
    this.#trusted = await this.#enter(this.#secret);
  }
}
