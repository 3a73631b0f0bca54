// Makes calls with the example's options: calls.js ADDRESSES. See e2e/tests/clients/hung_node.rs.
import { createInterface } from "node:readline";

import { credentials } from "@grpc/grpc-js";

import { options } from "./channel.js";
import { CacheServiceClient, GetRequest, type GetResponse } from "./generated/groupcache/v1/cache.js";
import { GetOrLoadRequest, LoadTokenServiceClient } from "./generated/groupcache/v1/load_token.js";

const target = `ipv4:${process.argv[2]}`;
const insecure = credentials.createInsecure();
const cache = new CacheServiceClient(target, insecure, options);
const tokens = new LoadTokenServiceClient(target, insecure, { channelOverride: cache.getChannel() });

function print(error: Error | null, response?: GetResponse): void {
  console.log(error ? JSON.stringify(error.message) : response?.value?.toString("utf8"));
}

for await (const line of createInterface({ input: process.stdin })) {
  const [method, name = ""] = line.split(" ");
  const key = Buffer.from(name, "utf8");
  if (method === "Get") {
    cache.get(GetRequest.create({ group: "files", key }), print);
  } else {
    const request = GetOrLoadRequest.create({ group: "files", key, loadMs: 1000n });
    tokens.getOrLoad(request, (error, result) => print(error, result?.response));
  }
}
