// Gives Node.js the clock of month_clock.py. V8 does not call the function that the preloaded library replaces.
const { readFileSync } = require('node:fs');

const realNow = Date.now;
Date.now = () => realNow() + 1000 * Number(readFileSync('wall-offset').readBigInt64LE());
