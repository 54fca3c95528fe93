// A subscriber of ../from_logs/broker.py that acknowledges a message, computes for a moment, and then logs it.
const { connect } = require("node:net");
const { createInterface } = require("node:readline");

const server = connect({ host: process.argv[2], port: 7000, noDelay: true });
server.write("next sub\n");
createInterface(server).on("line", (message) => {
  if (message === "" || message === "ok") return server.write("next sub\n");
  server.write(`acknowledge sub ${message}\n`);
  const until = Date.now() + 20;
  while (Date.now() < until);
  console.log(`got ${message}`);
});
