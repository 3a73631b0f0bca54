// The framing of gRPC: each message follows a byte for its compression, and four for its length.

const PREFIX_BYTES = 5;

export function frame(messages: readonly Uint8Array[]): Buffer {
  const bytes = Buffer.allocUnsafe(messages.reduce((sum, message) => sum + PREFIX_BYTES + message.length, 0));
  let offset = 0;
  for (const message of messages) {
    bytes[offset] = 0;
    bytes.writeUInt32BE(message.length, offset + 1);
    bytes.set(message, offset + PREFIX_BYTES);
    offset += PREFIX_BYTES + message.length;
  }
  return bytes;
}

export class FrameReader {
  #chunks: Buffer[] = [];
  #bytes = 0;
  /** Chunks are joined only when they have this many bytes, so that a large message is copied once. */
  #neededBytes = PREFIX_BYTES;

  /** Returns the messages that the chunk completes. */
  read(chunk: Buffer): Buffer[] {
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
    if (this.#bytes < this.#neededBytes) {
      return [];
    }
    const bytes = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    const messages = [];
    let offset = 0;
    for (;;) {
      this.#bytes = bytes.length - offset;
      this.#neededBytes = PREFIX_BYTES + (this.#bytes < PREFIX_BYTES ? 0 : bytes.readUInt32BE(offset + 1));
      if (this.#bytes < this.#neededBytes) {
        break;
      }
      messages.push(bytes.subarray(offset + PREFIX_BYTES, offset + this.#neededBytes));
      offset += this.#neededBytes;
    }
    this.#chunks = this.#bytes === 0 ? [] : [bytes.subarray(offset)];
    return messages;
  }
}
