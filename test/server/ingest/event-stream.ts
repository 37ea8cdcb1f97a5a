import { type Client } from "@connectrpc/connect";
import { type MessageInitShape } from "@bufbuild/protobuf";

import {
  type IngestService,
  type StreamEventsRequestSchema,
  type StreamEventsResponse,
} from "#gen/weir/v1/ingest_pb.ts";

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
