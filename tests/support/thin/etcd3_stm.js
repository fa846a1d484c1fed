// An order book with the STM (software transactional memory) of npm's `etcd3`. `GET /put/ID` takes
// the next number from a counter, and stores the id under it. `GET /ids` lists the stored ids.
"use strict";

const http = require("node:http");
const { Etcd3 } = require("etcd3");

const client = new Etcd3({ hosts: process.env.ETCDCTL_ENDPOINTS.split(",") });

let last = Promise.resolve();

// One transaction at a time, so that they do not conflict with each other.
function storeInTurn(id) {
  const stored = last.then(() => store(id));
  last = stored.catch(() => {});
  return stored;
}

function store(id) {
  return client.stm().transact(async (tx) => {
    const number = Number(await tx.get("counter").string()) + 1;
    await tx.put("counter").value(number);
    await tx.put(`orders/${number}`).value(id);
  });
}

async function respond(url) {
  if (url.startsWith("/put/")) {
    await storeInTurn(url.slice("/put/".length));
  } else if (url === "/ids") {
    return Object.values(await client.getAll().prefix("orders/").strings()).join("\n");
  }
  return "";
}

http
  .createServer((request, response) => {
    respond(request.url).then(
      (text) => response.end(text),
      (error) => {
        console.error(`${request.url} failed: ${error}`);
        response.writeHead(503).end();
      },
    );
  })
  .listen(Number(process.env.PORT), "127.0.0.1");
