// A producer and a worker for BullMQ: `node bullmq.js produce|work ADDRESS NAME [MAX_STALLED_COUNT]`.
const { writeSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const [part, host, name, maxStalledCount] = process.argv.slice(2);
const log = (line) => writeSync(1, `${line}\n`);

async function produce() {
  const queue = new Queue("jobs", { connection: { host, enableOfflineQueue: false, commandTimeout: 1000 } });
  queue.on("error", () => {});
  for (;;) {
    const id = `${name}-${Date.now()}`;
    log(`sending ${id}`);
    await queue.add("job", {}, { jobId: id }).then(
      () => log(`confirmed ${id}`),
      () => log(`gave up ${id}`),
    );
    await sleep(100);
  }
}

function work() {
  // BullMQ notices a dead worker after a minute by default, so the two intervals are shorter here.
  const options = { connection: { host }, concurrency: 4, lockDuration: 2000, stalledInterval: 1000 };
  if (maxStalledCount) options.maxStalledCount = Number(maxStalledCount);

  const handle = async (job) => {
    await sleep(150);
    log(`got ${job.id}`);
  };
  new Worker("jobs", handle, options).on("error", () => {});
}

({ produce, work })[part]();
