// Tells a Node.js of a wide job the cluster's CPUs (see start.c).
'use strict';
const os = require('os');

const rest = (process.env.NODE_OPTIONS || '').replace(`--require=${process.env.DROVER_WIDE_DIR}/node.cjs`, '').trim();
if (rest) process.env.NODE_OPTIONS = rest;
else delete process.env.NODE_OPTIONS;

const count = Number(process.env.DROVER_WIDE);
if (count > 0) {
  const realCpus = os.cpus;
  os.cpus = () => {
    const real = realCpus();
    return real.length > 0 ? Array.from({ length: count }, (_, i) => real[i % real.length]) : real;
  };
  if (os.availableParallelism) os.availableParallelism = () => count;
}
