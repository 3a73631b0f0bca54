// Increments the key on each line of the input with the settings of docs/redis.md, and prints the result.
"use strict";

const readline = require("node:readline");

function withIoredis(url) {
  const Redis = require("ioredis");
  const settings = { socketTimeout: 10_000, commandTimeout: 10_000, autoResendUnfulfilledCommands: false };
  const client = new Redis(url, settings);
  client.on("error", console.error);
  return (key) => client.incr(key);
}

function withNodeRedis(url) {
  const { createClient, TimeoutError, TimeoutReadError } = require("redis");
  function connect() {
    const client = createClient({ url, commandOptions: { timeout: 10_000, rejectInFlight: true } });
    client.on("error", console.error);
    client.connect().catch(console.error);
    return client;
  }
  let client = connect();
  return async (key) => {
    const used = client;
    try {
      return await used.incr(key);
    } catch (error) {
      // The client would keep its connection to a node that hangs.
      if ((error instanceof TimeoutError || error instanceof TimeoutReadError) && used === client) {
        used.destroy();
        client = connect();
      }
      throw error;
    }
  };
}

async function main() {
  const connect = process.argv[3] === "ioredis" ? withIoredis : withNodeRedis;
  const increment = connect(`redis://${process.argv[2]}`);
  for await (const key of readline.createInterface({ input: process.stdin })) {
    console.log(await increment(key).then(String, (error) => `error: ${error}`));
  }
  process.exit(0);
}

main();
