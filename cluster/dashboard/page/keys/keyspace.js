// The part of etcd's JSON API that the page needs:
// https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/

import { Refused } from "../session.js";
import { endOf, fromBase64, toBase64 } from "./binary.js";

const BATCH = 200;
const SEARCH_BATCH = 5000;
const RESUME_MS = 500;
const UNAVAILABLE = 14; // a gRPC status
const BAD_REQUEST = 400; // also the HTTP status of a read at a compacted revision
const FORBIDDEN = 403;
const NOT_SERVING = 503;

export class Keyspace {
  #session;

  constructor(session) {
    this.#session = session;
  }

  async #ask(path, request) {
    return (await this.#session.ask(`/v3/${path}`, { method: "POST", body: JSON.stringify(request) })).json();
  }

  // A text that changes with every write to the cluster. The user may be permitted to read only `prefix`.
  async state(prefix) {
    const { header } = await this.#ask("kv/range", { key: toBase64(prefix || "\0"), count_only: true });
    return `${header.cluster_id} ${header.revision}`;
  }

  async #names(start, prefix, limit) {
    const answer = await this.#ask("kv/range", { key: toBase64(start || "\0"), range_end: toBase64(endOf(prefix)), limit: `${limit}`, keys_only: true });
    return { keys: (answer.kvs ?? []).map((record) => fromBase64(record.key)), more: answer.more, count: Number(answer.count ?? 0) };
  }

  // Whether a key exists, or any key with a prefix. Keys that the user may not read do not count.
  async has(key, isPrefix = false) {
    try {
      const { count } = await this.#ask("kv/range", { key: toBase64(key), range_end: toBase64(isPrefix ? endOf(key) : ""), count_only: true });
      return Number(count ?? 0) > 0;
    } catch (error) {
      if (error.status === FORBIDDEN) return false;
      throw error;
    }
  }

  // At most `limit` keys and folders directly below a prefix, from the key `start` on: [{ path, folder }]. A
  // folder's path ends in "/" and stands for all keys that begin with it. Folders are skipped, so that one
  // with a million keys costs no more. `total` counts the keys from `start` on. The following page starts at
  // `next`; null = there is none.
  async list(prefix, start, limit, isWanted) {
    const found = [];
    let total = null;
    for (;;) {
      const { keys, more, count } = await this.#names(start, prefix, BATCH);
      total ??= count;
      for (const key of keys) {
        if (key < start) continue;  // in a folder that was listed
        if (found.length === limit) return { found, next: start, total };
        const slash = key.indexOf("/", prefix.length);
        const folder = slash >= 0;
        const path = folder ? key.slice(0, slash + 1) : key;
        found.push({ path, folder });
        start = folder ? endOf(path) : `${key}\0`;
      }
      if (!more || !isWanted()) return { found, next: null, total };
    }
  }

  // At most `limit` keys with a prefix whose names contain `part`, with `start`, `total` and `next` as for
  // `list`. etcd cannot search, so this reads the names of up to `searchedMax` keys. `onProgress` gets the
  // results so far.
  async search(prefix, start, part, limit, searchedMax, isWanted, onProgress) {
    const found = [];
    let [searched, total] = [0, null];
    while (searched < searchedMax && isWanted()) {
      const { keys, more, count } = await this.#names(start, prefix, SEARCH_BATCH);
      total ??= count;
      for (const key of keys) {
        if (key.includes(part)) {
          if (found.length === limit) return { found, next: key, searched, total };
          found.push(key);
        }
        searched++;
      }
      if (!more) return { found, next: null, searched, total: searched };
      start = `${keys.at(-1)}\0`;
      onProgress({ found, next: start, searched, total });
    }
    return { found, next: start, searched, total };
  }

  // A key now or at a revision; null = it did not exist.
  async get(key, revision = 0) {
    return recordOf(await this.#ask("kv/range", { key: toBase64(key), revision: `${revision}` }));
  }

  // The revision of a key's last change; 0 = it does not exist.
  async modified(key) {
    return recordOf(await this.#ask("kv/range", { key: toBase64(key), keys_only: true }))?.modified ?? 0;
  }

  // Write a key if it is still `expected` (null = absent). It keeps its lease.
  put(key, value, expected) {
    const request_put = { key: toBase64(key), value: toBase64(value), ignore_lease: expected !== null };
    return this.#ifUnchanged(key, expected, { request_put });
  }

  // Delete a key if it is still this record.
  remove(record) {
    return this.#ifUnchanged(record.key, record, { request_delete_range: { key: toBase64(record.key) } });
  }

  // Returns whether the operation `isDone`, and the cluster's `revision` and the key's `record` afterwards.
  async #ifUnchanged(key, expected, operation) {
    const read = { request_range: { key: toBase64(key) } };
    const compare = [{ key: toBase64(key), target: "MOD", result: "EQUAL", mod_revision: `${expected?.modified ?? 0}` }];
    const { succeeded, header, responses } = await this.#ask("kv/txn", { compare, success: [operation, read], failure: [read] });
    return { isDone: Boolean(succeeded), revision: Number(header.revision), record: recordOf(responses.at(-1).response_range) };
  }

  // The first `limit` leases with { id, left, granted } in seconds, and their number of keys. The requests
  // follow each other, because a browser has only six connections.
  async leases(limit, isWanted) {
    const { leases = [] } = await this.#ask("lease/leases", {});
    const ids = leases.map(({ ID }) => BigInt(ID)).sort((one, other) => (one < other ? -1 : 1));
    const found = [];
    for (const id of ids.slice(0, limit).map(String)) {
      if (!isWanted()) break;
      const lease = await this.#ask("lease/timetolive", { ID: id, keys: true });
      found.push({ id, left: Number(lease.TTL ?? 0), granted: Number(lease.grantedTTL ?? 0), keys: (lease.keys ?? []).length });
    }
    return { found, total: ids.length };
  }

  async left(lease) {
    return Number((await this.#ask("lease/timetolive", { ID: lease })).TTL ?? 0);
  }

  // Follow the changes below a prefix until aborted. The listeners are:
  //   onChange({ type, key, value, revision })
  //   onGap(reason)     changes may be missing or undone
  //   onPause(reason)   no changes arrive for now; "" = they do again
  async watch(prefix, signal, listeners) {
    const range = { key: toBase64(prefix || "\0"), range_end: toBase64(endOf(prefix)) };
    const position = {}; // the `cluster` ID, the `next` revision, and the `last` event's key-value pair
    while (!signal.aborted) {
      const connection = new AbortController();
      try {
        await this.#follow(range, position, AbortSignal.any([signal, connection.signal]), listeners);
      } catch (error) {
        if (error.status < 500) throw error; // otherwise a member or the supervisor is restarting
        listeners.onPause(error.message);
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
  async #follow(range, position, signal, { onChange, onGap, onPause }) {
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
        if (error) throw new Refused((error.code ?? error.grpc_code) === UNAVAILABLE ? NOT_SERVING : BAD_REQUEST, error);
        if (result.compact_revision) {
          Object.assign(position, { next: Number(result.compact_revision), last: null });
          return onGap(`The history before revision ${position.next} is compacted. Changes may be missing or undone here.`);
        }
        if (result.canceled) throw new Refused(BAD_REQUEST, { message: result.cancel_reason || "the member canceled it" });
        if (result.created) {
          onPause("");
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
          onChange({ type, key: fromBase64(kv.key), value: fromBase64(kv.value), revision: Number(kv.mod_revision) });
        }
      }
    }
  }
}

// The first key of a range response; null = it has none.
function recordOf({ kvs: [found] = [] }) {
  if (!found) return null;
  const number = (name) => Number(found[name] ?? 0);
  return {
    key: fromBase64(found.key),
    value: fromBase64(found.value),
    created: number("create_revision"),
    modified: number("mod_revision"),
    version: number("version"),
    lease: found.lease ?? "0",
  };
}
