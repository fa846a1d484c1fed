// The part of etcd's JSON API that the page needs:
// https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/

import { endOf, fromBase64, toBase64 } from "./binary.js";

const BATCH = 200;
const RESUME_MS = 500;
const UNAVAILABLE = 14; // a gRPC status
const BAD_REQUEST = 400; // the HTTP status of a read at a compacted revision

export class Keyspace {
  #session;

  constructor(session) {
    this.#session = session;
  }

  async #ask(path, request) {
    return (await this.#session.ask(`/v3/${path}`, { method: "POST", body: JSON.stringify(request) })).json();
  }

  // The keys and folders directly below a prefix: [{ path, folder }]. A folder's path ends in "/" and
  // stands for all keys that begin with it. Folders are skipped, so that one with a million keys costs
  // no more. Returns at most `limit` of them, and the key to continue from (null = no more).
  async list(prefix, after, limit) {
    const end = endOf(prefix);
    const found = [];
    let start = after ?? (prefix || "\0");
    for (;;) {
      const answer = await this.#ask("kv/range", { key: toBase64(start), range_end: toBase64(end), limit: `${BATCH}`, keys_only: true });
      const keys = (answer.kvs ?? []).map((record) => fromBase64(record.key));
      for (const key of keys) {
        if (key < start) continue;  // in a folder that was listed
        if (found.length === limit) return { found, next: start };
        const slash = key.indexOf("/", prefix.length);
        const folder = slash >= 0;
        const path = folder ? key.slice(0, slash + 1) : key;
        found.push({ path, folder });
        start = folder ? endOf(path) : `${key}\0`;
      }
      if (!answer.more) return { found, next: null };
    }
  }

  // A key now or at a revision; null = it did not exist.
  async get(key, revision = 0) {
    const answer = await this.#ask("kv/range", { key: toBase64(key), revision: `${revision}` });
    const [record] = answer.kvs ?? [];
    if (!record) return null;
    const number = (name) => Number(record[name] ?? 0);
    return {
      key,
      value: fromBase64(record.value),
      created: number("create_revision"),
      modified: number("mod_revision"),
      version: number("version"),
      lease: record.lease ?? "0",
    };
  }

  put(key, value, lease) {
    return this.#ask("kv/put", { key: toBase64(key), value: toBase64(value), lease });
  }

  remove(key) {
    return this.#ask("kv/deleterange", { key: toBase64(key) });
  }

  // All leases with { id, left, granted } in seconds, and their number of keys.
  async leases(limit) {
    const { leases = [] } = await this.#ask("lease/leases", {});
    return Promise.all(
      leases.slice(0, limit).map(async ({ ID: id }) => {
        const lease = await this.#ask("lease/timetolive", { ID: id, keys: true });
        return { id, left: Number(lease.TTL ?? 0), granted: Number(lease.grantedTTL ?? 0), keys: (lease.keys ?? []).length };
      }),
    );
  }

  async left(lease) {
    return Number((await this.#ask("lease/timetolive", { ID: lease })).TTL ?? 0);
  }

  // Call `listener({ type, key, value, revision })` for every change below a prefix, until aborted.
  // If changes may be missing or undone, call `onGap(reason)` and go on.
  async watch(prefix, signal, listener, onGap) {
    const range = { key: toBase64(prefix || "\0"), range_end: toBase64(endOf(prefix)) };
    const position = {}; // the `cluster` ID, the `next` revision, and the `last` event's key-value pair
    for (;;) {
      const connection = new AbortController();
      try {
        await this.#follow(range, position, AbortSignal.any([signal, connection.signal]), listener, onGap);
      } catch (error) {
        if (!(position.cluster && error.status >= 500)) throw error; // otherwise a member is restarting
      } finally {
        connection.abort();
      }
      await new Promise((resume) => setTimeout(resume, RESUME_MS));
    }
  }

  // Whether the cluster has the history that a watch has seen. This is the rule of
  // node/client/position.py for large ranges. Reads are linearizable, so a member that lags passes.
  async #hasHistory(key, { cluster, next, last }) {
    const { header } = await this.#ask("kv/range", { key, count_only: true });
    if (header.cluster_id !== cluster || Number(header.revision) < next - 1) return false;
    if (!last) return true;
    try {
      const { kvs: [found] = [] } = await this.#ask("kv/range", { key: last.key, revision: last.mod_revision });
      return last.version ? found?.mod_revision === last.mod_revision && found.value === last.value : !found;
    } catch (error) {
      if (error.status === BAD_REQUEST) return true;
      throw error;
    }
  }

  // Follow a watch until its member is lost or replaced, or until it has to start at another revision.
  async #follow(range, position, signal, listener, onGap) {
    const create_request = { ...range, start_revision: position.next };
    const answer = await this.#session.ask("/v3/watch", { method: "POST", body: JSON.stringify({ create_request }), signal });
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return;
      const lines = (rest + value).split("\n");
      rest = lines.pop();
      for (const line of lines.filter(Boolean)) {
        const { result = {}, error } = JSON.parse(line);
        if (error && error.code !== UNAVAILABLE) throw new Error(error.message);
        if (result.compact_revision) {
          Object.assign(position, { next: Number(result.compact_revision), last: null });
          return onGap(`The history before revision ${position.next} is compacted. Changes may be missing or undone here.`);
        }
        if (result.canceled) throw new Error(result.cancel_reason || "the member canceled it");
        if (result.created) {
          const present = { cluster: result.header.cluster_id, next: Number(result.header.revision) + 1, last: null };
          if (!position.cluster) Object.assign(position, present);
          else if (!(await this.#hasHistory(range.key, position))) {
            Object.assign(position, present);
            return onGap(`The cluster was restored or replaced. The watch starts again at revision ${position.next}.`);
          }
          signal.throwIfAborted();
        }
        for (const { type = "PUT", kv } of result.events ?? []) {
          Object.assign(position, { next: Number(kv.mod_revision) + 1, last: kv });
          listener({ type, key: fromBase64(kv.key), value: fromBase64(kv.value), revision: Number(kv.mod_revision) });
        }
      }
    }
  }
}
