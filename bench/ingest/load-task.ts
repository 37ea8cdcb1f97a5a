import * as net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { reply, taskOptions } from "../support/child-task.ts";
import { createResponseReader } from "./http-responses.ts";

// The load generator process. It repeats the same HTTP/1.1 request over plain sockets, one at a time per connection. A
// client library would use more CPU than the server under test.

/** What to send, and where. */
export interface LoadOptions {
  readonly port: number;
  /** The bytes of a whole request, in base64. */
  readonly request: string;
  readonly connections: number;
  readonly warmupSeconds: number;
  readonly seconds: number;
  /** Starts requests at this fixed rate, however long responses take. By default they are sent back to back. */
  readonly perSecond?: number | undefined;
}

/** The results. Latencies are in milliseconds, measured from when a request was due. */
export interface LoadReport {
  readonly perSecond: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

const { port, request, connections, warmupSeconds, seconds, perSecond } = await taskOptions<LoadOptions>();
const bytes = Buffer.from(request, "base64");
const latencies: number[] = [];
let isMeasuring = false;
let isOver = false;

/** Opens a connection. The returned function sends a request and resolves when the response is complete. */
async function connect(): Promise<() => Promise<void>> {
  const socket = net.connect({ port, host: "127.0.0.1", noDelay: true });
  let responded = Promise.withResolvers<void>();
  const read = createResponseReader(({ status, body }) => {
    if (status === 200) responded.resolve();
    else responded.reject(new Error(`The server returned ${status}: ${body}`));
  });
  socket.on("data", read);
  socket.on("error", (error) => responded.reject(error));
  socket.on("close", () => responded.reject(new Error("The server closed the connection")));
  await new Promise<void>((resolve) => socket.once("connect", resolve));
  return () => {
    responded = Promise.withResolvers();
    socket.write(bytes);
    return responded.promise;
  };
}

function note(due: number): void {
  if (isMeasuring) latencies.push(performance.now() - due);
}

const open = await Promise.all(Array.from({ length: connections }, connect));

async function loadBackToBack(): Promise<void> {
  await Promise.all(
    open.map(async (send) => {
      while (!isOver) {
        const due = performance.now();
        await send();
        note(due);
      }
    }),
  );
}

async function loadAtRate(rate: number): Promise<void> {
  const idle = [...open];
  const pending = new Set<Promise<void>>();
  const began = performance.now();
  for (let count = 1; !isOver; count++) {
    const due = began + (count * 1000) / rate;
    await sleep(Math.max(0, due - performance.now()));
    // If every connection is busy, the request starts late, and the delay counts towards its latency.
    while (idle.length === 0) await Promise.race(pending);
    const send = idle.pop()!;
    const sent = send().then(() => {
      note(due);
      idle.push(send);
      pending.delete(sent);
    });
    pending.add(sent);
  }
  await Promise.all(pending);
}

const loading = perSecond === undefined ? loadBackToBack() : loadAtRate(perSecond);
await Promise.race([loading, sleep(warmupSeconds * 1000)]);
reply({});
isMeasuring = true;
const began = performance.now();
await Promise.race([loading, sleep(seconds * 1000)]);
isMeasuring = false;
const took = (performance.now() - began) / 1000;
latencies.sort((a, b) => a - b);
const at = (share: number): number => latencies[Math.ceil(share * latencies.length) - 1] ?? Number.NaN;
const report: LoadReport = { perSecond: latencies.length / took, p50: at(0.5), p99: at(0.99), max: at(1) };
reply(report);
isOver = true;
await loading;
process.exit(0);
