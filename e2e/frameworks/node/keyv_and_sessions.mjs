// Runs the documented calls of Keyv, and of Express sessions in connect-redis.

import assert from "node:assert";
import KeyvRedis from "@keyv/redis";
import { RedisStore } from "connect-redis";
import session from "express-session";
import { Keyv } from "keyv";
import { createClient } from "redis";

const url = `redis://${process.argv[2]}`;

async function checkKeyv() {
  const keyv = new Keyv({ store: new KeyvRedis(url), namespace: "keyv" });
  keyv.on("error", (error) => assert.fail(error));
  assert(await keyv.set("a", { b: [1, 2] }, 60_000));
  assert.deepStrictEqual(await keyv.get("a"), { b: [1, 2] });
  assert(await keyv.has("a"));
  await keyv.setMany([{ key: "x", value: 1 }, { key: "y", value: 2, ttl: 60_000 }]);
  assert.deepStrictEqual(await keyv.getMany(["x", "y", "missing"]), [1, 2, undefined]);
  assert.deepStrictEqual(await keyv.hasMany(["x", "missing"]), [true, false]);
  assert(await keyv.delete("a"));
  assert(!(await keyv.delete("a")));
  const keys = [];
  for await (const [key] of keyv.iterator()) keys.push(key);
  assert.deepStrictEqual(keys.sort(), ["x", "y"]);
  await keyv.clear();
  assert.strictEqual(await keyv.get("x"), undefined);
  await keyv.disconnect();
}

async function checkSessions() {
  const client = await createClient({ url }).connect();
  const store = new RedisStore({ client, prefix: "session:" });
  // As Express calls it.
  const call = (name, ...values) =>
    new Promise((resolve, reject) =>
      store[name](...values, (error, result) => (error ? reject(error) : resolve(result))),
    );
  const cookie = new session.Cookie({ maxAge: 60_000 });
  await call("set", "one", { user: 5, cookie });
  await call("set", "two", { user: 6, cookie });
  assert.strictEqual((await call("get", "one")).user, 5);
  await call("touch", "one", { user: 5, cookie });
  assert.strictEqual(await call("length"), 2);
  assert.deepStrictEqual((await call("ids")).sort(), ["one", "two"]);
  assert.deepStrictEqual((await call("all")).map(({ user }) => user).sort(), [5, 6]);
  await call("destroy", "one");
  assert(!(await call("get", "one")));
  const ids = Array.from({ length: 5_000 }, (_, id) => id);
  await client.mSet(ids.map((id) => [`session:${id}`, "{}"]));
  assert.strictEqual(await call("length"), 5_001);
  await call("clear");
  assert.strictEqual(await call("length"), 0);
  await client.close();
}

await checkKeyv();
await checkSessions();
console.log("ok");
