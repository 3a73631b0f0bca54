// An application with the real NestJS and its interceptor, whose cache module is that of docs/nestjs.md.

import "reflect-metadata";

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test, type TestContext } from "node:test";

import { Cache, CACHE_MANAGER, CacheInterceptor, CacheKey, CacheModule, CacheTTL } from "@nestjs/cache-manager";
import { Controller, type DynamicModule, Get, Inject, Param, Put, UseInterceptors } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { type CacheManagerOptions, Client } from "groupcache-client";
import { Keyv } from "keyv";

import { API_VERSIONS, realCacheManager } from "./cache-managers.js";
import { Proxy } from "./proxy.js";
import { connect } from "./ring.js";
import { ring } from "./shared-ring.js";

class Product {
  readonly since = new Date(0);

  constructor(
    readonly id: string,
    readonly query: number,
  ) {}
}

@Controller()
class Products {
  #queries = 0;

  constructor(
    @Inject(CACHE_MANAGER) private readonly byToken: Cache,
    @Inject(Cache) private readonly byClass: Cache,
  ) {}

  @Get("intercepted/:id")
  @UseInterceptors(CacheInterceptor)
  intercepted(@Param("id") id: string): Product {
    return this.#query(id);
  }

  @Get("all")
  @UseInterceptors(CacheInterceptor)
  @CacheKey("all")
  @CacheTTL(0)
  all(): Product[] {
    return [this.#query("1")];
  }

  @Get("wrapped/:id")
  wrapped(@Param("id") id: string): Promise<Product> {
    return this.byClass.wrap(`wrapped:${id}`, () => this.#query(id));
  }

  @Get("by-hand/:id")
  async byHand(@Param("id") id: string): Promise<Product> {
    return (await this.byToken.get<Product>(id)) ?? this.byToken.set(id, this.#query(id));
  }

  @Put(":id")
  async update(@Param("id") id: string): Promise<void> {
    await this.byToken.mdel([`/intercepted/${id}`, "all", `wrapped:${id}`]);
    await this.byToken.set(id, this.#query(id));
  }

  #query(id: string): Product {
    return new Product(id, ++this.#queries);
  }
}

const READS = ["GET intercepted/1", "GET intercepted/2", "GET all", "GET wrapped/1", "GET by-hand/1"];

function cacheModule(client: Client, options: CacheManagerOptions = {}): DynamicModule {
  const useFactory = (injected: Client) =>
    injected.cacheManager("files", { ttl: 600_000, namespace: randomUUID(), ...options });
  const providers = [
    { provide: Client, useFactory: () => client },
    { provide: CACHE_MANAGER, inject: [Client], useFactory },
    { provide: Cache, useExisting: CACHE_MANAGER },
  ];
  return {
    module: function AppCacheModule() {} as never,
    global: true,
    providers,
    exports: [CACHE_MANAGER, Cache, Client],
  };
}

async function start(t: TestContext, cache: DynamicModule) {
  const root = { module: function AppModule() {} as never, imports: [cache], controllers: [Products] };
  const application = await NestFactory.create(root, {
    logger: ["error"],
    abortOnError: false,
    forceCloseConnections: true,
  });
  t.after(() => application.close());
  await application.listen(0, "127.0.0.1");
  const url = await application.getUrl();
  async function send(requests: string[]): Promise<string[]> {
    const responses = [];
    for (const request of requests) {
      const [method, path] = request.split(" ");
      const response = await fetch(`${url}/${path}`, { method });
      responses.push(`${response.status} ${response.headers.get("x-cache")} ${await response.text()}`);
    }
    return responses;
  }
  return { application, send };
}

test("a NestJS application has the same hits and responses as with its CacheModule", async (t) => {
  const { client, warnings } = connect(ring.address(0));
  const own = await start(t, cacheModule(client));
  const real = await start(t, CacheModule.register({ isGlobal: true, ttl: 600_000, stores: [new Keyv()] }));
  const requests = [...READS, ...READS, "PUT 1", ...READS, ...READS];
  const responses = await own.send(requests);
  assert.deepEqual(responses, await real.send(requests));
  assert.equal(responses.filter((response) => response.startsWith("200 HIT")).length, 7);
  assert.deepEqual(warnings, []);
});

for (const apiVersion of API_VERSIONS) {
  test(`a NestJS application has the same hits and responses as with cache-manager ${apiVersion}`, async (t) => {
    const { client, warnings } = connect(ring.address(0));
    const own = await start(t, cacheModule(client, { apiVersion }));
    const extraProviders = [{ provide: CACHE_MANAGER, useValue: realCacheManager(apiVersion, 600_000) }];
    const real = await start(t, CacheModule.registerAsync({ isGlobal: true, useFactory: () => ({}), extraProviders }));
    const requests = [...READS, ...READS, "PUT 1", ...READS, ...READS];
    const responses = await own.send(requests);
    assert.deepEqual(responses, await real.send(requests));
    // From version 8 on, @CacheTTL(0) stores nothing.
    assert.equal(responses.filter((response) => response.startsWith("200 HIT")).length, apiVersion === 8 ? 5 : 7);
    assert.deepEqual(warnings, []);
  });
}

test("a NestJS application serves reads in an outage, and its shutdown reports lost removals", async (t) => {
  const proxy = await Proxy.start(t, ring.address(0));
  proxy.handle = async () => "cut";
  const { client, group } = connect(proxy.address);
  const { application, send } = await start(t, cacheModule(client));
  const statuses = (await send(READS)).map((response) => response.slice(0, 3));
  assert.deepEqual(statuses, Array(READS.length).fill("200"));
  await application.close();
  assert.deepEqual([group.stats().pendingRemovals, group.stats().lostRemovals], [0, 4]);
});
