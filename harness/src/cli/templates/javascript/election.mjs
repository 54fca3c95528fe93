#!/usr/bin/env node
// A node: Raft's leader election over stdin and stdout, without a log.
//
// A node with no leader starts a new term, and becomes leader if a majority votes
// for it. Each node votes once per term, so a term has at most one leader.
// Ongaro and Ousterhout 2014, section 5.2.
//
//   temblor run election --bin ./election.mjs --nemesis kill,partition

import fs from "node:fs";
import { createInterface } from "node:readline";

const HEARTBEAT = 50; // ms between a leader's heartbeats
const TIMEOUT = 250; // a node's election timeout is one to two times this long
const REPORTS = ["term", "vote", "leader", "follows", "steps-down"];
const FOLDER = process.env.TEMBLOR_DATA_DIR, STATE = `${FOLDER}/state.json`;

let me, nodes, watched, timer;
let term = 0, votedFor = null; // both on disk
let leader = null; // of this term
const votes = new Set(); // for this node, in this term

function handle(line) {
  const { src, body } = line;
  if (body.type === "init") {
    [me, nodes] = [body.node_id, body.node_ids];
    watched = REPORTS.filter((what) => body.observe?.includes(what));
    if (fs.existsSync(STATE)) [term, votedFor] = JSON.parse(fs.readFileSync(STATE, "utf8"));
    reply(line, { type: "init_ok", observe: watched });
    report("term");
    waitForLeader();
  } else if (nodes.includes(src)) {
    receive(src, body);
  } else if (body.type === "topology") {
    reply(line, { type: "topology_ok" });
  } else {
    reply(line, { type: "error", code: 10, text: "this node only elects" });
  }
}

function receive(peer, body) {
  if (body.term > term) enter(body.term);
  if (body.term < term) {
    send(peer, "newer_term");
  } else if (body.type === "request_vote" && (votedFor === null || votedFor === peer)) {
    vote(peer);
    send(peer, "grant_vote");
  } else if (body.type === "grant_vote") {
    countVote(peer);
  } else if (body.type === "heartbeat") {
    if (leader === null) {
      leader = peer;
      report("follows", { leader });
    }
    waitForLeader();
  }
}

function onDeadline() {
  if (leader === me) {
    sendToAll("heartbeat");
    setDeadline(HEARTBEAT);
  } else {
    enter(term + 1);
    vote(me);
    sendToAll("request_vote");
    countVote(me);
  }
}

function enter(newTerm) {
  if (leader === me) {
    report("steps-down");
    waitForLeader();
  }
  [term, votedFor, leader] = [newTerm, null, null];
  votes.clear();
  save();
  report("term");
}

function vote(candidate) {
  votedFor = candidate;
  save();
  report("vote", { for: candidate });
  waitForLeader();
}

function countVote(voter) {
  votes.add(voter); // a set, because links may duplicate a vote
  const quorum = Math.floor(nodes.length / 2) + 1;
  if (leader === null && votes.size >= quorum) {
    leader = me;
    report("leader");
    setDeadline(0);
  }
}

// The timeout is random, so that candidates rarely split the vote.
function waitForLeader() {
  setDeadline(TIMEOUT * (1 + Math.random()));
}

function setDeadline(ms) {
  clearTimeout(timer);
  timer = setTimeout(onDeadline, ms);
}

// Makes term and vote durable. A crash leaves either the old file or the new one.
function save() {
  fs.writeFileSync(`${STATE}.new`, JSON.stringify([term, votedFor]));
  sync(`${STATE}.new`);
  fs.renameSync(`${STATE}.new`, STATE);
  sync(FOLDER);
}

function sync(path) {
  const descriptor = fs.openSync(path, "r");
  fs.fsyncSync(descriptor);
  fs.closeSync(descriptor);
}

function report(type, more = {}) {
  if (watched.includes(type)) write("observer", { type, term, ...more });
}

function sendToAll(type) {
  for (const peer of nodes) if (peer !== me) send(peer, type);
}

function send(peer, type) {
  write(peer, { type, term });
}

function reply(request, body) {
  write(request.src, { ...body, in_reply_to: request.body.msg_id });
}

function write(dest, body) {
  process.stdout.write(JSON.stringify({ src: me, dest, body }) + "\n");
}

createInterface({ input: process.stdin })
  .on("line", (text) => handle(JSON.parse(text)))
  .on("close", () => process.exit(0)); // the run is over
