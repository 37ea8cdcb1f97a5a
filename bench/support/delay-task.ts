import { type AddressInfo, connect, createServer } from "node:net";

import { reply } from "./child-task.ts";
import { watchRoundTrips } from "./round-trips.ts";

// A TCP proxy on loopback that delays what clients send, and so each round trip. Its arguments are the server's port and the
// delay in milliseconds. Timers count whole milliseconds, so the delay is right only on average. With `--count`, it answers
// each message with the round trips to PostgreSQL since the last one.

const [port, delayMs] = process.argv.slice(2).map(Number) as [number, number];
const waiting: { readonly dueAt: number; readonly send: () => void }[] = [];
let roundTrips: Record<string, number> = {};

function count(statements: string): void {
  roundTrips[statements] = (roundTrips[statements] ?? 0) + 1;
}

function delay(send: () => void): void {
  if (waiting.push({ dueAt: performance.now() + delayMs, send }) === 1) sendDue();
}

function sendDue(): void {
  while (waiting.length > 0) {
    const leftMs = Math.round(waiting[0]!.dueAt - performance.now());
    if (leftMs > 0) return void setTimeout(sendDue, leftMs);
    waiting.shift()!.send();
  }
}

const server = createServer({ noDelay: true }, (client) => {
  const upstream = connect({ host: "127.0.0.1", port, noDelay: true });
  client.on("data", (chunk) => delay(() => upstream.write(chunk)));
  if (process.argv.includes("--count")) client.on("data", watchRoundTrips(count));
  client.on("close", () => delay(() => upstream.end()));
  client.on("error", () => upstream.destroy());
  upstream.on("error", () => client.destroy());
  upstream.pipe(client);
});
server.listen(0, "127.0.0.1", () => reply({ port: (server.address() as AddressInfo).port }));
process.on("message", () => {
  reply(roundTrips);
  roundTrips = {};
});
process.on("disconnect", () => process.exit());
