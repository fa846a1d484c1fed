// An election with npm's `etcd3`. `GET /leader` responds with 200 on the replica that leads.
"use strict";

const http = require("node:http");
const { Etcd3 } = require("etcd3");

const TTL_S = 3;
const RETRY_MS = 5000;
const client = new Etcd3({ hosts: process.env.ETCDCTL_ENDPOINTS.split(",") });
const election = client.election("thin", TTL_S);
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

campaign();
http
  .createServer((request, response) => {
    response.writeHead(request.url === "/leader" && !leading ? 503 : 200);
    response.end();
  })
  .listen(Number(process.env.PORT), "127.0.0.1");
