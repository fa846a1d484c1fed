// An election with npm's `etcd3`: `node election.js PACKAGE`. PACKAGE names the installed version.
//
//     GET /leader    responds with 200 on the replica that leads
//     GET /setting   reads a key, on any replica
"use strict";

const http = require("node:http");
const { Etcd3 } = require(process.argv[2]);

const TTL_S = 5;
const RETRY_MS = 5000;
const client = new Etcd3({ hosts: process.env.ETCDCTL_ENDPOINTS.split(",") });
const election = client.election("app", TTL_S);
let leading = false;

function campaign() {
  election
    .campaign(process.env.PORT)
    .on("elected", () => {
      console.log("elected");
      leading = true;
    })
    .on("error", (error) => {
      console.error(`campaign failed: ${error}`);
      leading = false;
      setTimeout(campaign, RETRY_MS);
    });
}

async function statusOf(url) {
  if (url === "/setting") {
    return client.get("setting").string().then(() => 200, () => 503);
  }
  return url === "/leader" && !leading ? 503 : 200;
}

campaign();
http
  .createServer(async (request, response) => response.writeHead(await statusOf(request.url)).end())
  .listen(Number(process.env.PORT), "127.0.0.1");
