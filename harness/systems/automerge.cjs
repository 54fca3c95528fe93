#!/usr/bin/env node
// automerge.cjs [--on-receipt] PEER...: a replica of one Automerge document, and its adapter (node/PROTOCOL.md).
//
// Each broadcast is one change. Changes travel in single UDP packets and go to `applyChanges` in the order of their arrival.
// Nothing here sorts them or reads their dependencies, so causal order is Automerge's work alone.
"use strict";

const dgram = require("node:dgram");
const fs = require("node:fs");
const path = require("node:path");
const readline = require("node:readline");

const PORT = 7000;
const RESEND_MS = 100;
const RESEND_MAX = 32; // packets for each peer in one round
const NOT_SUPPORTED = 10;

// temblor adds the description's `path`, or the directory of --bin, to PATH.
const dist = process.env.PATH.split(":").find((folder) => fs.existsSync(path.join(folder, "automerge.wasm")));
// The slim build takes its WebAssembly from us, so the file that runs is the one that --bin names and the run records.
const Automerge = require(path.join(dist, "cjs/slim.cjs"));
// That build needs the global of browsers, which Node.js only has since version 19.
globalThis.crypto ??= require("node:crypto").webcrypto;

/** Sends each change to each peer until that acknowledges it. It keeps no order. */
class Transport {
  constructor(peers, onChange) {
    this.unacknowledged = new Map(peers.map((peer) => [peer, new Map()]));
    this.onChange = onChange;
    this.socket = dgram.createSocket("udp4", (packet, sender) => this.receive(JSON.parse(packet), sender.address));
    this.socket.bind(PORT);
    setInterval(() => this.resend(), RESEND_MS);
  }

  spread(hash, change) {
    for (const changes of this.unacknowledged.values()) {
      changes.set(hash, change);
    }
  }

  sendNow(hash, change) {
    for (const peer of this.unacknowledged.keys()) {
      this.send(peer, { hash, change });
    }
  }

  resend() {
    for (const [peer, changes] of this.unacknowledged) {
      for (const [hash, change] of [...changes].slice(0, RESEND_MAX)) {
        this.send(peer, { hash, change });
        // The change moves to the end, so the next round sends others.
        changes.delete(hash);
        changes.set(hash, change);
      }
    }
  }

  /** A packet without a change is an acknowledgement. */
  receive({ hash, change }, peer) {
    if (change) {
      this.onChange(change);
      this.send(peer, { hash });
    }
    this.unacknowledged.get(peer).delete(hash);
  }

  send(peer, packet) {
    // A packet that can't be sent is as good as lost.
    this.socket.send(JSON.stringify(packet), PORT, peer, () => {});
  }
}

/** The document, and a journal of all changes in the order of their arrival. Changes are passed around in base64. */
class Replica {
  constructor(name, peers, deliversOnReceipt) {
    this.name = name;
    this.deliversOnReceipt = deliversOnReceipt;
    this.document = Automerge.init();
    this.known = new Set();
    this.journal = path.join(process.env.TEMBLOR_DATA_DIR, "changes");
    this.transport = new Transport(peers, (change) => this.receive(change));
  }

  /** Applies the journal again. That repeats the deliveries, because a kill may have come before the last report. */
  recover() {
    const text = fs.readFileSync(this.journal, { encoding: "ascii", flag: "a+" });
    fs.truncateSync(this.journal, text.lastIndexOf("\n") + 1);

    for (const change of text.split("\n").slice(0, -1)) {
      this.remember(change);
      this.apply(change);
    }
  }

  broadcast(message) {
    this.report("broadcast", message);
    this.document = Automerge.change(this.document, String(message), (content) => {
      content[this.name] = message;
    });

    const change = Buffer.from(Automerge.getLastLocalChange(this.document)).toString("base64");
    this.store(change);
    this.report("deliver", message);
    this.transport.sendNow(decode(change).hash, change);
  }

  receive(change) {
    const { hash, message } = decode(change);
    if (this.known.has(hash)) {
      return;
    }

    this.store(change);
    if (this.apply(change) === 0) {
      console.error(`Automerge held back message ${message}`);
    }
  }

  store(change) {
    fs.appendFileSync(this.journal, `${change}\n`);
    this.remember(change);
  }

  /** Every replica passes every change on, because its author may stay down. */
  remember(change) {
    const { hash } = decode(change);
    this.known.add(hash);
    this.transport.spread(hash, change);
  }

  /** Hands one change to Automerge, and returns how many it has applied as a result. */
  apply(change) {
    const bytes = Buffer.from(change, "base64");
    const heads = Automerge.getHeads(this.document);
    [this.document] = Automerge.applyChanges(this.document, [bytes]);
    const applied = Automerge.getChangesSince(this.document, heads);

    for (const delivered of this.deliversOnReceipt ? [bytes] : applied) {
      this.report("deliver", Number(Automerge.decodeChange(delivered).message));
    }
    return applied.length;
  }

  report(type, message) {
    write(this.name, "observer", { type, message });
  }
}

function decode(change) {
  return Automerge.decodeChange(Buffer.from(change, "base64"));
}

/** Writes a line before it returns, because a kill would destroy a buffered report. */
function write(src, dest, body) {
  fs.writeFileSync(1, `${JSON.stringify({ src, dest, body })}\n`);
}

async function serve(peers, deliversOnReceipt) {
  await Automerge.initializeWasm(fs.readFileSync(path.join(dist, "automerge.wasm")));

  let replica;
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const { src, dest, body } = JSON.parse(line);
    const reply = { type: `${body.type}_ok`, in_reply_to: body.msg_id };

    if (body.type === "init") {
      replica = new Replica(dest, peers, deliversOnReceipt);
      replica.recover();
      reply.observe = ["broadcast", "deliver"];
    } else if (body.type === "broadcast") {
      replica.broadcast(body.message);
    } else if (body.type !== "topology") {
      Object.assign(reply, { type: "error", code: NOT_SUPPORTED, text: `${body.type} is not supported` });
    }
    write(dest, src, reply);
  }
  process.exit(0);
}

const words = process.argv.slice(2);
const peers = words.filter((word) => !word.startsWith("--"));
serve(peers, words.includes("--on-receipt"));
