// Worker threads count primes, and get their next range when they have answered.
const { Worker, isMainThread, parentPort } = require("node:worker_threads");

function primesIn(block) {
  let count = 0;
  for (let n = 2 + block * 100000; n < 2 + (block + 1) * 100000; ++n) {
    let divisor = 2;
    while (divisor * divisor <= n && n % divisor) ++divisor;
    count += divisor * divisor > n;
  }
  return count;
}

if (isMainThread) {
  const results = [];
  let given = 0, printed = 0;
  for (let i = 0; i < 3; ++i) {
    const worker = new Worker(__filename);
    const feed = () => (given < 150 ? worker.postMessage(given++) : worker.terminate());
    worker.on("message", ([block, count]) => {
      results[block] = count;
      while (printed in results) console.log(printed, results[printed++]);
      feed();
    });
    feed();
  }
} else {
  parentPort.on("message", (block) => parentPort.postMessage([block, primesIn(block)]));
}
