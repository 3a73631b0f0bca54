// One process of the application that check.mjs tests: node application.mjs GROUP_URL SOURCE_URL
// It answers GET /KEY with the key's value, which it reads through the cache.

import { createServer } from "node:http";

import { getOrLoad } from "../../examples/load-tokens/cache.mjs";

const [group, source] = process.argv.slice(2);

/** @param {string} key */
async function load(key) {
  const response = await fetch(`${source}/${key}`);
  return response.text();
}

const server = createServer(async (request, response) => {
  response.end(await getOrLoad(group, String(request.url).slice(1), load));
});
server.listen(0, "127.0.0.1", () => process.send?.(server.address()));
process.on("disconnect", () => process.exit());
