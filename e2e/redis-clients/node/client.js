// Uses a Redis client as a Node.js application does: connects, pipelines, and handles errors.
"use strict";

const assert = require("node:assert");
const Redis = require("ioredis");

async function main() {
  const client = new Redis(`redis://${process.argv[2]}`, { maxRetriesPerRequest: 1 });
  assert.strictEqual(await client.get("names:a"), "a");
  assert.strictEqual(await client.get("names:none"), null);
  assert.strictEqual(await client.set("names:node", "1", "EX", 60), "OK");
  assert.strictEqual(await client.get("names:node"), "1");
  assert.strictEqual(await client.del("names:node"), 1);
  const pipeline = client.pipeline();
  for (let number = 0; number < 100; number++) pipeline.get(`names:${number}`);
  const answers = await pipeline.exec();
  answers.forEach(([error, value], number) => assert.deepStrictEqual([error, value], [null, `${number}`]));
  await assert.rejects(client.get("names:fail"), /ERR/);
  await assert.rejects(client.incr("names:a"), /has a loader/);
  await client.quit();
  console.log("ok");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
