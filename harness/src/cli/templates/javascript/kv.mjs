#!/usr/bin/env node
// A node: a key-value store over stdin and stdout.
//
// The first node owns all keys. The other nodes forward requests to it and relay
// replies to the clients. So there is one order of operations, and the store is
// linearizable. But it is unavailable while the first node is down.
//
//   temblor test -w lin-kv --bin ./kv.mjs --nemesis partition

import { createInterface } from "node:readline";

const NO_SUCH_KEY = 20, MISMATCH = 22; // Maelstrom's error codes: the request had no effect

let me, owner; // this node, and the one that has the keys
const values = new Map(); // at the owner: the value of each key, as JSON
const answered = new Map(); // at the owner: the reply to "n2/17", because links may duplicate a request
const waiting = []; // elsewhere: the clients' requests, by the ids that they were forwarded with

function write(dest, body) {
  process.stdout.write(JSON.stringify({ src: me, dest, body }) + "\n");
}

function reply(request, body) {
  write(request.src, { ...body, in_reply_to: request.body.msg_id });
}

// Executes a request, and returns the reply.
function apply({ type, key, value, from, to }) {
  const name = JSON.stringify(key);
  if (type === "write") {
    values.set(name, JSON.stringify(value));
    return { type: "write_ok" };
  }
  const now = values.get(name);
  if (now === undefined) return { type: "error", code: NO_SUCH_KEY, text: `there is no key ${name}` };
  if (type === "read") return { type: "read_ok", value: JSON.parse(now) };
  if (now !== JSON.stringify(from)) return { type: "error", code: MISMATCH, text: `${name} is ${now}` };
  values.set(name, JSON.stringify(to));
  return { type: "cas_ok" };
}

createInterface({ input: process.stdin }).on("line", (text) => {
  const line = JSON.parse(text);
  const { type, id, request } = line.body;
  if (type === "init") {
    me = line.body.node_id;
    owner = line.body.node_ids[0];
    reply(line, { type: "init_ok" });
  } else if (["read", "write", "cas"].includes(type)) {
    if (me === owner) reply(line, apply(line.body));
    else write(owner, { type: "ask", id: waiting.push(line) - 1, request: line.body });
  } else if (type === "ask") {
    const step = `${line.src}/${id}`;
    if (!answered.has(step)) answered.set(step, apply(request));
    write(line.src, { type: "answer", id, reply: answered.get(step) });
  } else if (type === "answer") {
    if (waiting[id]) reply(waiting[id], line.body.reply);
    waiting[id] = null; // never reuse this id
  } else if (line.body.msg_id !== undefined) {
    reply(line, { type: "error", code: 10, text: `${type} is not supported` });
  }
});
