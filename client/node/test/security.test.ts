// TLS and bearer tokens.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import dns from "node:dns/promises";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { connect, DATA_PORT, Ring, scratchFolder } from "./ring.js";
import { mustNotRun } from "./waiting.js";

const TOKEN = "a-token-that-allows-everything";
const ACCESS = "access: { secretName: tokens, tokens: [{ name: shop, verbs: [Get, Set, Remove] }] }\n";

function openssl(folder: string, command: string): void {
  execFileSync("openssl", command.split(" "), { cwd: folder, stdio: "pipe" });
}

const certificates = scratchFolder();
const newCertificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";
const extensions = "-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:cache.test";
openssl(certificates, `${newCertificate} -subj /CN=ca -keyout ca.key -out ca.pem`);
openssl(
  certificates,
  `${newCertificate} -subj /CN=cache -keyout tls.key -out tls.crt -CA ca.pem -CAkey ca.key ${extensions}`,
);
const ca = readFileSync(join(certificates, "ca.pem"));
const tls = { ca, serverName: "cache.test" };

const tokens = scratchFolder();
writeFileSync(join(tokens, "shop"), TOKEN);

const ring = new Ring(1, ACCESS, [`--data-tls-dir=${certificates}`, `--token-dir=${tokens}`]);
before(() => ring.waitUntilCaching({ tls, token: TOKEN }));
after(() => ring.stop());

test("the certificate is checked against the name of the Service", async (t) => {
  t.mock.method(dns, "lookup", async () => [{ address: ring.ips[0], family: 4 }]);
  const options = { tls: { ca }, token: TOKEN, fallback: false };
  const { group } = connect(`cache.test:${DATA_PORT}`, options);
  await group.set("secure", "value");
  assert.equal(await group.getOrLoad("secure", mustNotRun), "value");

  const otherName = connect(`other.test:${DATA_PORT}`, options).group;
  await assert.rejects(otherName.getOrLoad("secure", mustNotRun), /does not match/);
  const otherCa = connect(`https://cache.test:${DATA_PORT}`, { token: TOKEN, fallback: false }).group;
  await assert.rejects(otherCa.getOrLoad("secure", mustNotRun), /certificate/);
});

test("a wrong token is an error, and a token file is read again", async (t) => {
  const tokenFile = join(scratchFolder(), "token");
  writeFileSync(tokenFile, "wrong\n");
  const { group } = connect(ring.addresses, { tls, tokenFile });
  await assert.rejects(group.getOrLoad("token", mustNotRun), { code: "not-allowed" });
  await assert.rejects(group.remove("token"), { code: "not-allowed" });

  writeFileSync(tokenFile, `${TOKEN}\n`);
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 1000);
  await group.remove("token");
});
