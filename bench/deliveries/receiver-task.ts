import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

import { reply } from "../support/child-task.ts";

// The webhook endpoints of the delivery benchmark, in their own process. POST /fast responds at once, /timed also
// records the event's age, /slow responds after ten seconds and /dead resets the connection. GET /N waits for N
// different deliveries to /fast or /timed, responds with their Arrivals, and starts counting again.

/** What the receiver measured. */
export interface Arrivals {
  /** Requests with a new webhook-id. */
  readonly count: number;
  /** Requests with a webhook-id that was counted already. */
  readonly repeats: number;
  /** From the first request to the last. */
  readonly perSecond: number;
  /** The age of each event that was posted to /timed, in milliseconds. */
  readonly ages: readonly number[];
}

const ids = new Set<unknown>();
let [repeats, first, last] = [0, 0, 0];
let ages: number[] = [];
let waiter: { readonly count: number; readonly response: ServerResponse } | undefined;

function arrived({ headers }: IncomingMessage, response: ServerResponse): void {
  response.writeHead(204).end();
  last = performance.now();
  if (ids.size === 0) first = last;
  if (ids.has(headers["webhook-id"])) repeats += 1;
  ids.add(headers["webhook-id"]);
  report();
}

function report(): void {
  const count = ids.size;
  if (waiter === undefined || count < waiter.count) return;
  const perSecond = (count * 1_000) / (last - first);
  waiter.response.end(JSON.stringify({ count, repeats, perSecond, ages } satisfies Arrivals));
  ids.clear();
  [repeats, ages, waiter] = [0, [], undefined];
}

const server = createServer({ keepAliveTimeout: 60_000 }, (request, response) => {
  switch (request.url?.split("?")[0]) {
    case "/fast":
      request.resume().once("end", () => arrived(request, response));
      break;
    case "/timed":
      void text(request).then((body) => {
        const { time } = JSON.parse(body) as { time: string };
        const belowMillisecond = Number(`0.${/\.\d{3}(\d+)/.exec(time)?.[1] ?? 0}`);
        ages.push(performance.timeOrigin + performance.now() - Date.parse(time) - belowMillisecond);
        arrived(request, response);
      });
      break;
    case "/slow":
      request.resume();
      setTimeout(() => response.writeHead(204).end(), 10_000);
      break;
    case "/dead":
      request.socket.resetAndDestroy();
      break;
    default:
      waiter = { count: Number(request.url?.slice(1)), response };
      report();
  }
});
await once(server.listen({ host: "127.0.0.1", port: 0, backlog: 4_096 }), "listening");
process.once("disconnect", () => process.exit());
reply({ port: (server.address() as AddressInfo).port });
