import { type Client, createClient, type Interceptor, type Transport } from "@connectrpc/connect";
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from "@connectrpc/connect-node";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { expect, onTestFinished } from "vitest";

import {
  IngestService,
  type StreamEventsRequestSchema,
  type StreamEventsResponse,
} from "#gen/weir/v1/ingest_pb.ts";

import { readLog } from "../../support/event-log.ts";
import { type Weir } from "../../support/weir.ts";
import { sketch, toMessage } from "../../support/server/events.ts";

type Request = MessageInitShape<typeof StreamEventsRequestSchema>;

/** The client side of a StreamEvents call. */
export interface EventStream {
  /** The remaining credit, according to the responses read so far. */
  readonly credit: number;
  /** How many events the transport has yet to take. */
  readonly unsent: number;
  /** Sends an event, even without credit. */
  send(request: Request): void;
  /** Closes the client's side. */
  end(): void;
  /** Cancels the call. */
  abort(): void;
  /** The next response, or undefined if the stream ended with OK. Rejects if it ended with an error. */
  next(): Promise<StreamEventsResponse | undefined>;
  /** The next responses to events, skipping those that have only credit. */
  results(count: number): Promise<StreamEventsResponse[]>;
}

/** Opens a stream. Responses are read only on request. */
export function openStream({ streamEvents }: Client<typeof IngestService>): EventStream {
  const requests: Request[] = [];
  let ended = false;
  let changed = Promise.withResolvers<void>();
  const change = (): void => {
    changed.resolve();
    changed = Promise.withResolvers();
  };
  async function* sent(): AsyncGenerator<Request> {
    for (;;) {
      const request = requests.shift();
      if (request !== undefined) yield request;
      else if (ended) return;
      else await changed.promise;
    }
  }
  const abort = new AbortController();
  const responses = streamEvents(sent(), { signal: abort.signal })[Symbol.asyncIterator]();
  let credit = 0;
  const stream: EventStream = {
    get credit() {
      return credit;
    },
    get unsent() {
      return requests.length;
    },
    send(request) {
      credit -= 1;
      requests.push(request);
      change();
    },
    end() {
      ended = true;
      change();
    },
    abort() {
      abort.abort();
    },
    async next() {
      const { done, value } = await responses.next();
      if (done === true) return undefined;
      credit += value.credit;
      return value;
    },
    async results(count) {
      const results: StreamEventsResponse[] = [];
      while (results.length < count) {
        const message = await stream.next();
        if (message === undefined) throw new Error(`The stream ended after ${results.length} responses.`);
        if (message.sequence > 0n) results.push(message);
      }
      return results;
    },
  };
  return stream;
}

/** The credit that a stream starts with. */
export const WINDOW = 256;

type CreateTransport = (baseUrl: string, interceptors: Interceptor[]) => Transport;

/** The protocols that can stream requests. */
export const PROTOCOLS: Readonly<Record<"Connect" | "gRPC" | "gRPC-Web", CreateTransport>> = {
  Connect: (baseUrl, interceptors) => createConnectTransport({ baseUrl, httpVersion: "2", interceptors }),
  gRPC: (baseUrl, interceptors) => createGrpcTransport({ baseUrl, interceptors }),
  "gRPC-Web": (baseUrl, interceptors) => createGrpcWebTransport({ baseUrl, httpVersion: "2", interceptors }),
};

/** Opens a stream that is cancelled when the test ends. */
export async function open(
  weir: Pick<Weir, "baseUrl" | "token">,
  protocol: keyof typeof PROTOCOLS = "gRPC",
): Promise<EventStream> {
  const token = await weir.token({ scope: "events.write" });
  const bearer: Interceptor = (next) => (request) => {
    request.header.set("authorization", `Bearer ${token}`);
    return next(request);
  };
  const stream = openStream(createClient(IngestService, PROTOCOLS[protocol](weir.baseUrl, [bearer])));
  onTestFinished(() => stream.abort());
  return stream;
}

/** The ids in the topic of events whose key has this prefix, in partition order. */
export async function idsOnLog(weir: Weir, key = ""): Promise<string[]> {
  const records = await readLog(weir, weir.topic);
  return records
    .filter((record) => String(record.key).startsWith(key))
    .map(({ headers }) => headers.find(([name]) => name === "ce_id")?.[1]?.toString() ?? "");
}

/** Sends events as credit allows and reads all responses. */
export async function sendAll(
  stream: EventStream,
  ids: readonly string[],
  source: string,
): Promise<StreamEventsResponse[]> {
  const results: StreamEventsResponse[] = [];
  let sent = 0;
  while (results.length < ids.length) {
    const message = await stream.next();
    if (message === undefined) throw new Error("The stream ended.");
    if (message.sequence > 0n) results.push(message);
    for (; stream.credit > 0 && sent < ids.length; sent += 1) {
      stream.send({ sequence: BigInt(sent + 1), event: toMessage(sketch({ id: ids[sent]!, source })) });
    }
    if (sent === ids.length) stream.end();
  }
  expect(await stream.next()).toBeUndefined();
  return results;
}

/** The events accepted over RPC so far, the queued records, and the server's memory in bytes. */
export async function measure(weir: Weir): Promise<{ accepted: number; queued: number; memory: number }> {
  const page = await weir.metrics();
  const read = (line: string): number => Number(new RegExp(`^${line} (\\S+)$`, "m").exec(page)?.[1] ?? 0);
  return {
    accepted: read('weir_ingest_events_total\\{protocol="rpc",outcome="accepted"\\}'),
    queued: read("weir_producer_queue_records"),
    memory: read("process_memory_usage"),
  };
}
