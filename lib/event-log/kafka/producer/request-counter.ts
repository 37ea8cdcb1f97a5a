import { type Socket } from "node:net";

/** Calls `count` for every Produce request written to the socket. Assumes that each request starts a new chunk. */
export function countProduceRequests(socket: Socket, count: () => void): void {
  const write = socket.write.bind(socket) as (chunk: Uint8Array | string, ...rest: unknown[]) => boolean;
  socket.write = (chunk: Uint8Array | string, ...rest: unknown[]) => {
    if (isProduceRequest(chunk)) count();
    return write(chunk, ...rest);
  };
}

/** A request starts with its length (int32) and its API key (int16), which is 0 for Produce (Kafka protocol guide). */
function isProduceRequest(chunk: Uint8Array | string): boolean {
  return typeof chunk !== "string" && chunk.length > 8 && chunk[4] === 0 && chunk[5] === 0;
}
