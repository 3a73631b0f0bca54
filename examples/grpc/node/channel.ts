// The recommended options for a channel to the cache, and the metadata of its calls.
import { readFileSync } from "node:fs";

import { type ChannelOptions, Metadata } from "@grpc/grpc-js";

export const options: ChannelOptions = {
  // The service config sets deadlines, load balancing and retries.
  "grpc.service_config": readFileSync("generated/service-config.json", "utf8"),
  // Pings detect a node that hangs.
  "grpc.keepalive_time_ms": 2000,
  "grpc.keepalive_timeout_ms": 2000,
  "grpc.keepalive_permit_without_calls": 1,
};

/** Pass this to each call. It is empty if GROUPCACHE_TOKEN is not set. */
export function tokenMetadata(): Metadata {
  const metadata = new Metadata();
  const token = process.env.GROUPCACHE_TOKEN?.trim();
  if (token) {
    metadata.set("authorization", `Bearer ${token}`);
  }
  return metadata;
}
