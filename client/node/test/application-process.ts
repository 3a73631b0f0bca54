// Starts application.ts, and makes calls in it.

import { type ChildProcess, fork } from "node:child_process";
import type { TestContext } from "node:test";

import type { ClientOptions, Stats } from "groupcache-client";

import type { Command, Message, Removal } from "./application.js";
import { PATIENT } from "./ring.js";

export class Application {
  /** Answers the loads of the process. */
  source: (key: string) => string | Promise<string> = (key) => key;
  readonly #process: ChildProcess;
  readonly #calls: ((result: unknown) => void)[] = [];

  /** It is killed when the test ends. */
  constructor(test: Pick<TestContext, "after">, addresses: string[], options: ClientOptions = {}, group = "files") {
    const settings = [addresses.join(), JSON.stringify({ ...PATIENT, ...options }), group];
    this.#process = fork(new URL("application.js", import.meta.url), settings);
    this.#process.on("message", (message: Message) => this.#receive(message));
    test.after(() => this.kill());
  }

  read(key: string): Promise<string> {
    return this.#call((id) => ({ type: "read", id, key }));
  }

  remove(key: string, removal: Removal): Promise<void> {
    return this.#call((id) => ({ type: "remove", id, key, removal }));
  }

  /** Through the interface of cache-manager, as is `del`. */
  wrap(key: string): Promise<string> {
    return this.#call((id) => ({ type: "wrap", id, key }));
  }

  del(key: string): Promise<void> {
    return this.#call((id) => ({ type: "del", id, key }));
  }

  stats(): Promise<Stats> {
    return this.#call((id) => ({ type: "stats", id }));
  }

  blockEventLoop(untilFileExists: string): void {
    this.#send({ type: "block", untilFileExists });
  }

  kill(): void {
    this.#process.kill("SIGKILL");
  }

  #call<T>(command: (id: number) => Command): Promise<T> {
    return new Promise((resolve) => this.#send(command(this.#calls.push(resolve as (result: unknown) => void) - 1)));
  }

  async #receive(message: Message): Promise<void> {
    if (message.type === "done") {
      this.#calls[message.id]?.(message.result);
    } else {
      this.#send({ type: "loaded", id: message.id, value: await this.source(message.key) });
    }
  }

  #send(command: Command): void {
    this.#process.send(command);
  }
}
