// A gRPC loader, which cache nodes call on a miss: loader.js ADDRESS.
import { Server, ServerCredentials } from "@grpc/grpc-js";

import {
  LoadResponse,
  type LoaderServiceServer,
  LoaderServiceService,
} from "./generated/groupcache/loader/v1/loader.js";

const [address] = process.argv.slice(2);
if (address === undefined) {
  throw new Error("usage: loader.js ADDRESS");
}

const users = new Map([
  ["ada", "Ada Lovelace"],
  ["jürgen/1", "Jürgen"],
]);

// LoadMany is left unimplemented, so nodes call Load for each key.
const loader: Pick<LoaderServiceServer, "load"> = {
  load(call, respond) {
    const name = users.get(call.request.key.toString("utf8"));
    respond(null, LoadResponse.create(name === undefined ? { notFound: {} } : { value: Buffer.from(name, "utf8") }));
  },
};

const server = new Server();
server.addService(LoaderServiceService, loader);
server.bindAsync(address, ServerCredentials.createInsecure(), (error) => {
  if (error) throw error;
});
