#!/usr/bin/env node
// A node: eager reliable broadcast over stdin and stdout.
//
// When a node receives a new message, it sends it to all other nodes until
// they acknowledge it, and delivers it.
//
//   temblor run eager --bin ./node.mjs        checks every delivery
//   temblor run broadcast --bin ./node.mjs    checks the final reads

import { createInterface } from "node:readline";

const AGAIN = 50; // ms until an unacknowledged message is sent again

let me, others; // this node, and all other nodes
let watched = []; // the events that temblor wants to see
const seen = new Set(); // the delivered messages, in their order
const owed = new Map(); // "n2/17": unacknowledged, with the time to send it again

// temblor sees events in the order in which they are printed.
function write(dest, body, more = {}) {
  process.stdout.write(JSON.stringify({ src: me, dest, ...more, body }) + "\n");
}

function reply(request, body) {
  write(request.src, { ...body, in_reply_to: request.body.msg_id });
}

function report(type, message) {
  if (watched.includes(type)) write("observer", { type, message });
}

function send(peer, message) {
  // Faults target messages by key, so a step must have the same key in every run.
  write(peer, { type: "relay", message }, { key: `relay/${message}` });
  owed.set(`${peer}/${message}`, { peer, message, due: Date.now() + AGAIN });
}

// Sends a new message to all other nodes, and then delivers it.
function deliver(message) {
  if (seen.has(message)) return;
  for (const peer of others) send(peer, message);
  report("deliver", message);
  seen.add(message);
}

const handlers = {
  init(line, body) {
    me = body.node_id;
    others = body.node_ids.filter((node) => node !== me);
    watched = (body.observe ?? []).filter((type) => ["broadcast", "deliver"].includes(type));
    reply(line, { type: "init_ok", observe: watched });
  },
  // The neighbours; this node sends to all nodes.
  topology(line) {
    reply(line, { type: "topology_ok" });
  },
  broadcast(line, body) {
    report("broadcast", body.message);
    deliver(body.message);
    reply(line, { type: "broadcast_ok" });
  },
  read(line) {
    reply(line, { type: "read_ok", messages: [...seen] });
  },
  relay(line, { message }) {
    write(line.src, { type: "relay_ok", message }, { key: `ack/relay/${message}` });
    deliver(message);
  },
  relay_ok(line, { message }) {
    owed.delete(`${line.src}/${message}`);
  },
};

function handle(line) {
  const { type, msg_id } = line.body;
  if (Object.hasOwn(handlers, type)) handlers[type](line, line.body);
  else if (msg_id !== undefined) reply(line, { type: "error", code: 10, text: `${type} is not supported` });
}

function sendAgain() {
  const late = [...owed.values()].filter(({ due }) => due <= Date.now());
  late.sort((a, b) => a.due - b.due); // the oldest first, so that every step gets its turn
  // Not all at once, because a dead peer never answers.
  for (const { peer, message } of late.slice(0, 64)) send(peer, message);
}

setInterval(sendAgain, AGAIN / 2);
createInterface({ input: process.stdin })
  .on("line", (text) => handle(JSON.parse(text)))
  .on("close", () => process.exit(0)); // the run is over
