// Connects to a node, with the client's TLS settings and token.

import * as http2 from "node:http2";
import * as net from "node:net";
import * as tls from "node:tls";

import { BearerToken } from "./bearer-token.js";
import type { ClientOptions, Timeouts } from "./options.js";

/** With the default of 64 KiB, a large value would take many round trips. */
const WINDOW_BYTES = 4 << 20;
/** In megabytes. With the default of 10, Node.js refuses new streams while large values wait to be sent. */
const MAX_SESSION_MEMORY = 1 << 20;

/** One of the client's addresses, with one of the IP addresses of its host. */
export interface Target {
  url: URL;
  ip: string;
}

export class Transport {
  readonly token: BearerToken;
  readonly timeouts: Timeouts;
  readonly #secureContext: tls.SecureContext | undefined;
  readonly #serverName: string | undefined;

  constructor(options: ClientOptions, timeouts: Timeouts) {
    this.token = new BearerToken(options);
    this.timeouts = timeouts;
    this.#serverName = options.tls?.serverName;
    if (options.tls?.ca !== undefined) {
      const ca = Buffer.from(options.tls.ca);
      if (!ca.includes("-----BEGIN ")) {
        throw new TypeError("tls.ca must be the text of certificates in PEM, not the name of a file");
      }
      this.#secureContext = tls.createSecureContext({ ca });
    }
  }

  connect(target: Target): http2.ClientHttp2Session {
    const connection = http2.connect(target.url.origin, {
      createConnection: () => this.#socketTo(target).unref(),
      settings: { enablePush: false, initialWindowSize: WINDOW_BYTES },
      maxSessionMemory: MAX_SESSION_MEMORY,
    });
    return connection.on("connect", () => connection.destroyed || connection.setLocalWindowSize(WINDOW_BYTES));
  }

  #socketTo({ url, ip }: Target): net.Socket {
    if (url.protocol !== "https:") {
      return net.connect({ host: ip, port: Number(url.port || 80) });
    }
    const name = this.#serverName ?? url.hostname.replace(/^\[|\]$/g, "");
    return tls.connect({
      host: ip,
      port: Number(url.port || 443),
      ALPNProtocols: ["h2"],
      secureContext: this.#secureContext,
      // SNI allows no IP address.
      servername: net.isIP(name) ? undefined : name,
      checkServerIdentity: (_, certificate) => tls.checkServerIdentity(name, certificate),
    });
  }
}
