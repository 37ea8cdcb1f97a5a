import { connect } from "node:net";

const METADATA = 3;
const VERSION = 1;
const TIMEOUT_MS = 2000;

/**
 * Whether the Kafka broker on this port of 127.0.0.1 responds to a Metadata request with at least one broker. An open
 * port is not enough, because the broker accepts connections before it serves them. Coordinators may take a moment
 * longer, but every client retries that.
 */
export function servesMetadata(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    let response = Buffer.alloc(0);
    const finish = (isReady: boolean): void => {
      socket.destroy();
      resolve(isReady);
    };
    socket.setTimeout(TIMEOUT_MS, () => finish(false));
    socket.once("error", () => finish(false));
    socket.once("close", () => finish(false));
    socket.once("connect", () => socket.write(metadataRequest()));
    socket.on("data", (chunk: Buffer) => {
      response = Buffer.concat([response, chunk]);
      // length, correlation id, number of brokers (Kafka protocol guide, Metadata response version 1)
      if (response.length >= 12) finish(response.readInt32BE(8) > 0);
    });
  });
}

/** A Metadata request, version 1, with no client id and no topics (see the Kafka protocol guide). */
function metadataRequest(): Buffer {
  const request = Buffer.alloc(18);
  request.writeInt32BE(14, 0);
  request.writeInt16BE(METADATA, 4);
  request.writeInt16BE(VERSION, 6);
  request.writeInt32BE(0, 8);
  request.writeInt16BE(-1, 12);
  request.writeInt32BE(0, 14);
  return request;
}
