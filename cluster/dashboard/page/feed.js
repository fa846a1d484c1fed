// The cluster's status, permitted actions and summary (four times a second) and its events, from one stream.
//
// When the stream ends, it is requested again from the last event on. It is closed while the page is
// hidden.

import { Refused, Unreachable, reasonOf } from "./session.js";

const STATUS_MS = 250;
const SILENCE_MS = 3000; // a supervisor that hangs does not end the stream
const EVENTS_MAX = 5000;
const RETRY_MS = [250, 500, 1000, 2000];

export class Feed {
  status = null;
  actions = null;
  summary = null;
  events = []; // oldest first
  connected = false;
  problem = ""; // why not
  isGone = false; // the supervisor has ended, or has closed this port
  ending = null; // its last event, if it has stopped in order
  heardAt = 0;
  #session;
  #listeners = new Set();
  #seq = 0;
  #abort = null;
  #failures = 0;

  constructor(session) {
    this.#session = session;
    document.addEventListener("visibilitychange", () => (document.hidden ? this.#rest() : this.follow()));
  }

  // Call `listener(feed)` now and after every change; returns a function that ends this.
  subscribe(listener) {
    this.#listeners.add(listener);
    listener(this);
    return () => this.#listeners.delete(listener);
  }

  async follow() {
    if (this.#abort) return;
    const abort = (this.#abort = new AbortController());
    while (!abort.signal.aborted) {
      try {
        await this.#read(abort.signal);
        this.problem = "the supervisor has closed the connection";
        this.isGone = Boolean(this.ending);
      } catch (error) {
        if (abort.signal.aborted) break;
        this.problem = error instanceof Refused ? reasonOf(error) : "the supervisor is not responding";
        this.isGone = error instanceof Unreachable || (Boolean(this.ending) && !(error instanceof Refused));
      }
      this.connected = false;
      this.#session.doubt();
      this.#tell();
      const pause = RETRY_MS[Math.min(this.#failures++, RETRY_MS.length - 1)];
      await new Promise((done) => setTimeout(done, pause));
    }
  }

  #rest() {
    this.#abort?.abort();
    this.#abort = null;
  }

  async #read(signal) {
    const path = `/v1/events?follow=1&summary=1&status_ms=${STATUS_MS}&since=${this.#seq}`;
    const unanswered = setTimeout(() => this.#notHeard(), SILENCE_MS);
    const answer = await this.#session.ask(path, { signal }).finally(() => clearTimeout(unanswered));
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (;;) {
      const silence = setTimeout(() => this.#notHeard(), SILENCE_MS);
      const { value, done } = await reader.read().finally(() => clearTimeout(silence));
      if (done) return;
      const lines = (rest + value).split("\n");
      rest = lines.pop();
      for (const line of lines) this.#take(JSON.parse(line));
      this.#tell();
    }
  }

  #notHeard() {
    [this.connected, this.isGone, this.problem] = [false, false, "the supervisor is not responding"];
    this.#tell();
  }

  #take(event) {
    if (event.type === "snapshot") {
      if (event.status.supervisor.pid !== this.status?.supervisor.pid) this.ending = null;
      Object.assign(this, { status: event.status, actions: event.actions, summary: event.summary, connected: true, isGone: false, heardAt: Date.now() });
      this.#failures = 0;
      if (!this.#seq) this.#catchUp(event.seq).catch(() => {}); // the list says that events are missing
      this.#seq = Math.max(this.#seq, event.seq);
      return;
    }
    this.#seq = event.seq;
    if (event.type === "cluster.stopped") this.ending = event;
    this.events.push(event);
    if (this.events.length > EVENTS_MAX) this.events.splice(0, this.events.length - EVENTS_MAX);
  }

  // Load the events from before the page was opened.
  async #catchUp(seq) {
    const answer = await this.#session.ask(`/v1/events?since=${Math.max(0, seq - EVENTS_MAX)}`);
    const lines = (await answer.text()).split("\n").filter(Boolean).map(JSON.parse);
    this.events = [...lines.filter((event) => event.seq <= seq), ...this.events];
    this.#tell();
  }

  #tell() {
    for (const listener of this.#listeners) listener(this);
  }
}
