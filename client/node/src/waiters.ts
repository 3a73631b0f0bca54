// The calls of a stream that wait for an answer. They share one timer, which costs much less than one each.

import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";

import { Failure } from "./failure.js";
import { InFlight } from "./in-flight.js";

export interface Wait {
  timeoutMs: number;
  /** Sockets keep no process alive. A call does, unless this is set. */
  isBackground?: boolean;
}

interface Waiter<A> {
  resolve(answer: A): void;
  reject(failure: Failure): void;
  deadline: number;
  isBackground: boolean;
}

export class Waiters<A> {
  readonly #byId = new InFlight<number, Waiter<A>>();
  readonly #onTimeout: () => void;
  #inForeground = 0;
  /** It is left running when calls are answered. */
  #timer: NodeJS.Timeout | undefined;
  #timerDeadline = Infinity;

  constructor(onTimeout: () => void) {
    this.#onTimeout = onTimeout;
  }

  get size(): number {
    return this.#byId.size;
  }

  add(id: number, { timeoutMs, isBackground = false }: Wait): Promise<A> {
    const deadline = performance.now() + timeoutMs;
    if (!isBackground && this.#inForeground++ === 0) {
      this.#timer?.ref();
    }
    if (deadline < this.#timerDeadline) {
      this.#startTimer(deadline);
    }
    return new Promise((resolve, reject) => this.#byId.set(id, { resolve, reject, deadline, isBackground }));
  }

  /** Returns whether a call was waiting. */
  settle(id: number, answer: A | Failure): boolean {
    const waiter = this.#byId.get(id);
    if (waiter === undefined) {
      return false;
    }
    this.#byId.delete(id);
    if (!waiter.isBackground && --this.#inForeground === 0) {
      this.#timer?.unref();
    }
    if (answer instanceof Failure) {
      waiter.reject(answer);
    } else {
      waiter.resolve(answer);
    }
    return true;
  }

  failAll(failure: Failure): void {
    for (const [id] of this.#byId.entries()) {
      this.settle(id, failure);
    }
    this.#stopTimer();
  }

  #stopTimer(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#timerDeadline = Infinity;
  }

  #startTimer(deadline: number): void {
    clearTimeout(this.#timer);
    this.#timerDeadline = deadline;
    this.#timer = setTimeout(() => this.#expire(), Math.max(Math.ceil(deadline - performance.now()), 1));
    if (this.#inForeground === 0) {
      this.#timer.unref();
    }
  }

  #expire(): void {
    const now = Math.max(performance.now(), this.#timerDeadline);
    const before = this.size;
    this.#stopTimer();
    let earliest = Infinity;
    for (const [id, { deadline }] of this.#byId.entries()) {
      if (deadline <= now) {
        this.settle(id, new Failure("timed out"));
      } else {
        earliest = Math.min(earliest, deadline);
      }
    }
    if (earliest < Infinity) {
      this.#startTimer(earliest);
    }
    if (this.size < before) {
      this.#onTimeout();
    }
  }
}
