// Reads a user through the cache, and then invalidates it: client.js ADDRESS KEY.
import { promisify } from "node:util";

import { credentials, type Metadata } from "@grpc/grpc-js";

import { options, tokenMetadata } from "./channel.js";
import { CacheServiceClient, GetRequest, type GetResponse, RemoveRequest } from "./generated/groupcache/v1/cache.js";

const [address, name] = process.argv.slice(2);
if (address === undefined || name === undefined) {
  throw new Error("usage: client.js ADDRESS KEY");
}

const cache = new CacheServiceClient(address, credentials.createInsecure(), options);
const get = promisify<GetRequest, Metadata, GetResponse>(cache.get.bind(cache));
const remove = promisify<RemoveRequest, Metadata, unknown>(cache.remove.bind(cache));

// Keys are bytes. Never pass a string: @grpc/proto-loader would read it as base64, which gives another key.
const key = Buffer.from(name, "utf8");

const response = await get(GetRequest.create({ group: "users", key }), tokenMetadata());
// A missing key is a result, not an error.
console.log(response.notFound ? "not found" : response.value?.toString("utf8"));

// Call Remove after you change the user in your database.
await remove(RemoveRequest.create({ group: "users", key }), tokenMetadata());
cache.close();
