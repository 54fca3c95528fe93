// crash.js PLACE FAILURE: fails in a callback. It runs on Node.js 4 and later.
"use strict";
const assert = require("assert");

const failures = {
  null: (report) => attempt(() => null.term, report),
  assertion: (report) => attempt(() => assert.deepStrictEqual({ term: 3 }, { term: 4 }), report),
  refusal: (report) => report(new Error("n2 leads")),
  reset: (report) => {
    const listener = require("net").createServer((socket) => socket.destroy());
    listener.listen(0, "127.0.0.1", () => {
      const url = "http://127.0.0.1:" + listener.address().port;
      const fail = (error) => listener.close(() => report(error));
      // fetch reports a lost connection as a TypeError.
      if (global.fetch) fetch(url).catch(fail);
      else require("http").get(url).on("error", fail);
    });
  },
};

const places = {
  uncaught: (error) => setImmediate(() => { throw error; }),
  caught: (error) => console.error("request failed:", error.stack),
  caught_json: (error) => console.error(JSON.stringify({ level: "error", stack: error.stack })),
};

function attempt(fail, report) {
  try {
    fail();
  } catch (error) {
    report(error);
  }
}

failures[process.argv[3]](places[process.argv[2]]);
