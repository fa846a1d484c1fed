// The part of etcd's JSON API that the page needs:
// https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/

import { endOf, fromBase64, toBase64 } from "./binary.js";

const BATCH = 200;
const RESUME_MS = 500;
const UNAVAILABLE = 14; // a gRPC status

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
  async watch(prefix, signal, listener) {
    const create_request = { key: toBase64(prefix || "\0"), range_end: toBase64(endOf(prefix)) };
    for (;;) {
      await this.#follow(create_request, signal, listener);
      await new Promise((resume) => setTimeout(resume, RESUME_MS));
    }
  }

  // Follow a watch until its member is lost or replaced. `start_revision` stays at the next change.
  async #follow(create_request, signal, listener) {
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
        if (result.canceled) throw new Error(result.cancel_reason || "the next changes have been compacted");
        if (result.created) {
          const next = Number(result.header.revision) + 1;
          create_request.start_revision ??= next;
          if (next < create_request.start_revision) throw new Error("the cluster is at an earlier revision; it may have been restored");
        }
        for (const { type = "PUT", kv } of result.events ?? []) {
          create_request.start_revision = Number(kv.mod_revision) + 1;
          listener({ type, key: fromBase64(kv.key), value: fromBase64(kv.value), revision: Number(kv.mod_revision) });
        }
      }
    }
  }
}
