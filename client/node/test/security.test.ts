// TLS and bearer tokens.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import dns from "node:dns/promises";
import { readFileSync, writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { after, before, test, type TestContext } from "node:test";
import { inspect } from "node:util";

import { Proxy } from "./proxy.js";
import { connect, DATA_PORT, Ring, scratchFolder } from "./ring.js";
import { mustNotRun, times } from "./waiting.js";

const TOKEN = "0123456789abcdef".repeat(4);
const SERVICE = "orders.shop.svc";
const ACCESS = "access: { secretName: tokens, tokens: [{ name: shop, verbs: [Get, Set, Remove] }] }\n";

function openssl(folder: string, command: string): void {
  execFileSync("openssl", command.split(" "), { cwd: folder, stdio: "pipe" });
}

const certificates = scratchFolder();
const newCertificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";
const extensions = `-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:cache.test,DNS:${SERVICE}`;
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
const plaintext = new Ring(1, ACCESS, [`--token-dir=${tokens}`]);
before(() => Promise.all([ring.waitUntilCaching({ tls, token: TOKEN }), plaintext.waitUntilCaching({ token: TOKEN })]));
after(() => Promise.all([ring.stop(), plaintext.stop()]));

function setVariable(t: TestContext, value: string): void {
  process.env.GROUPCACHE_TOKEN = value;
  t.after(() => delete process.env.GROUPCACHE_TOKEN);
}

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

test("the values of the operator's Secret work as they are, with and without TLS", async (t) => {
  setVariable(t, ` ${TOKEN}\n`);
  const forms = [
    { address: `${SERVICE}:${DATA_PORT}`, ip: plaintext.ips[0], options: {} },
    { address: `https://${SERVICE}:${DATA_PORT}`, ip: ring.ips[0], options: { tls: { ca } } },
  ];
  const lookup = t.mock.method(dns, "lookup");
  const connections = t.mock.method(Socket.prototype, "connect");
  for (const { address, ip = "", options } of forms) {
    // Nothing listens at the others.
    const ips = [ip, `${ip}1`, `${ip}2`];
    lookup.mock.mockImplementation((async () => ips.map((address) => ({ address, family: 4 }))) as never);
    const { group, warnings } = connect(address, { ...options, fallback: false });
    await group.set("from the Secret", "value");
    await times(6, (index) => group.getIfCached(`spread ${index}`));
    assert.equal(await group.getOrLoad("from the Secret", mustNotRun), "value");
    assert.deepEqual(warnings, []);
    assert.equal(lookup.mock.calls.at(-1)?.arguments[0], SERVICE);
    const hosts = connections.mock.calls.map((call) => ([call.arguments].flat(2)[0] as { host?: string }).host);
    assert.deepEqual(
      ips.filter((each) => !hosts.includes(each)),
      [],
    );
  }
});

test("an option wins over GROUPCACHE_TOKEN, and an empty token is none", async (t) => {
  const proxy = await Proxy.start(t, plaintext.address(0));
  const cases = [
    { variable: "line\nbreak", options: { token: TOKEN }, sent: `Bearer ${TOKEN}` },
    { variable: "other", options: { tokenFile: join(tokens, "shop") }, sent: `Bearer ${TOKEN}` },
    { variable: TOKEN, options: { token: "" }, sent: undefined },
    { variable: " \n", options: {}, sent: undefined },
  ];
  for (const { variable, options, sent } of cases) {
    setVariable(t, variable);
    await Promise.allSettled([connect(proxy.address, options).group.getIfCached("token")]);
    assert.deepEqual(new Set(proxy.headers.splice(0).map((headers) => headers.authorization)), new Set([sent]));
  }
});

test("the error for an invalid GROUPCACHE_TOKEN names the variable, and not its value", (t) => {
  setVariable(t, `${TOKEN}\n${TOKEN}`);
  assert.throws(
    () => connect(plaintext.addresses),
    (error) => /GROUPCACHE_TOKEN/.test(String(error)) && !inspect(error).includes(TOKEN),
  );
});

test("the node's reason for a refusal is in the error, and in one warning for callers that swallow errors", async () => {
  const response = await fetch(`http://${plaintext.address(0)}/v1/groups/files/keys/refused`);
  const { detail } = (await response.json()) as { detail: string };
  const { client, group, warnings } = connect(plaintext.addresses);
  const refusal = { code: "not-allowed", message: `the cache answered UNAUTHENTICATED: ${detail}` };
  await assert.rejects(client.cacheManager("files").get("refused"), refusal);
  await assert.rejects(group.getOrLoad("refused", mustNotRun), refusal);
  await assert.rejects(group.set("refused", 1), refusal);
  assert.deepEqual(warnings, [`reads in the group files fail: ${refusal.message}`]);
});
