// Prints how many INCRs per second one ioredis client with default settings makes for 64 callers.
// scripts/bench-redis-port runs it in a directory where ioredis is installed.
//
//   node bench-ioredis.mjs URL SECONDS
import { createRequire } from "node:module";
import process from "node:process";

const callers = 64;
const [url, seconds] = process.argv.slice(2);
const Redis = createRequire(`${process.cwd()}/`)("ioredis");
const redis = new Redis(url);

/**
 * @param {number} milliseconds
 * @returns {Promise<number>} the numbers allocated per second
 */
async function measure(milliseconds) {
  const start = Date.now();
  let numbers = 0;
  const loops = Array.from({ length: callers }, async (_, caller) => {
    while (Date.now() - start < milliseconds) {
      await redis.incr(`room${caller}`);
      numbers++;
    }
  });
  await Promise.all(loops);
  return Math.round((1000 * numbers) / (Date.now() - start));
}

await measure(1000); // warm-up
process.stdout.write(`${await measure(1000 * Number(seconds))}\n`);
redis.disconnect();
