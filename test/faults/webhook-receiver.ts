import { createHmac, hash } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import { type AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

import { type Random } from "../support/random.ts";

/** What one subscription's receiver should get. Events are numbered from 0. */
export interface Expectation {
  readonly events: number;
  matches(index: number): boolean;
  /** The payload that a request must carry. */
  payload(index: number): string | undefined;
  /** If given, the path to which an event must be posted. */
  readonly pathOf?: (index: number) => string;
  /** If given, events with the same key must be accepted in order. */
  readonly keyOf?: ((index: number) => string) | undefined;
}

/** The ways in which a receiver's requests can be wrong. Each lists at most 20 event numbers. */
export type Problems = Record<
  | "missing"
  | "unexpected"
  | "altered"
  | "badSignature"
  | "changedWebhookId"
  | "sharedWebhookId"
  | "outOfOrder",
  number[]
>;

/** What has arrived for one subscription. */
export interface Receiver {
  readonly counts: {
    readonly expected: number;
    /** Events that it accepted at least once. */
    readonly accepted: number;
    /** Requests that it made fail. */
    readonly failed: number;
    /** Requests for an event that it had already accepted. */
    readonly repeats: number;
  };
  problems(): Partial<Problems>;
}

/** A flaky webhook endpoint on loopback that checks every request. It shares no code with the sender. */
export interface CheckingReceiver extends Receiver, AsyncDisposable {
  readonly url: string;
  /** The subscription's `whsec_…` secret. Set it before the first request. */
  secret: string;
}

const FAILURE_RATE = 0.1;
const FAILURES = [408, 429, 500, 502, 503, "reset"] as const;
/** The share of failures that are a response that never comes. It is small because each holds a slot until its timeout. */
const HANG_RATE = 0.005;
/** The length of each list of {@link Problems}. */
export const MAX_EXAMPLES = 20;

export async function startCheckingReceiver(
  expectation: Expectation,
  random: Random,
): Promise<CheckingReceiver> {
  const expected = Array.from({ length: expectation.events }, (_, index) => index).filter((index) =>
    expectation.matches(index),
  );
  const counts = { expected: expected.length, accepted: 0, failed: 0, repeats: 0 };
  const isAccepted = new Uint8Array(expectation.events);
  const webhookIds = new Map<number, string>();
  const usedIds = new Set<string>();
  const lastOfKey = new Map<string, number>();
  const found: Omit<Problems, "missing"> = {
    unexpected: [],
    altered: [],
    badSignature: [],
    changedWebhookId: [],
    sharedWebhookId: [],
    outOfOrder: [],
  };
  const note = (kind: keyof typeof found, index: number): void => {
    if (found[kind].length < MAX_EXAMPLES) found[kind].push(index);
  };

  /** Returns the event's number. */
  function check({ headers, url }: IncomingMessage, body: Buffer): number {
    const { id, data } = decode(headers, body);
    const index = Number(id);
    if (!(index < expectation.events && expectation.matches(index))) note("unexpected", index);
    if (url !== (expectation.pathOf?.(index) ?? url)) note("unexpected", index);
    if (data !== expectation.payload(index)) note("altered", index);
    if (!isSigned(receiver.secret, headers, body)) note("badSignature", index);
    const webhookId = String(headers["webhook-id"]);
    const known = webhookIds.get(index);
    if (known !== undefined && known !== webhookId) note("changedWebhookId", index);
    if (known === undefined && usedIds.has(webhookId)) note("sharedWebhookId", index);
    webhookIds.set(index, webhookId);
    usedIds.add(webhookId);
    if (isAccepted[index] === 1) counts.repeats += 1;
    return index;
  }

  function accept(index: number): void {
    if (isAccepted[index] === 1) return;
    isAccepted[index] = 1;
    counts.accepted += 1;
    const key = expectation.keyOf?.(index);
    if (key === undefined) return;
    if (index < (lastOfKey.get(key) ?? 0)) note("outOfOrder", index);
    lastOfKey.set(key, index);
  }

  const server = createServer((request, response) => {
    void buffer(request).then(
      (body) => {
        const index = check(request, body);
        if (!random.chance(FAILURE_RATE)) {
          accept(index);
          response.writeHead(204).end();
          return;
        }
        counts.failed += 1;
        if (random.chance(HANG_RATE)) return;
        const failure = random.pick(FAILURES);
        if (failure === "reset") response.destroy();
        else response.writeHead(failure).end();
      },
      // The worker was killed in the middle of the request.
      () => {},
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const receiver: CheckingReceiver = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/hook`,
    secret: "",
    counts,
    problems: () => ({
      missing: expected.filter((index) => isAccepted[index] === 0).slice(0, MAX_EXAMPLES),
      ...found,
    }),
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
  return receiver;
}

/** A payload that depends only on the event's number. */
export function payloadOf(index: number): string {
  return hash("sha512", String(index)).repeat(1 + (index % 4));
}

function decode(headers: IncomingHttpHeaders, body: Buffer): { id: unknown; data?: unknown } {
  const id = headers["ce-id"];
  return id === undefined ? (JSON.parse(String(body)) as { id: unknown }) : { id, data: String(body) };
}

function isSigned(secret: string, headers: IncomingHttpHeaders, body: Buffer): boolean {
  const hmac = createHmac("sha256", Buffer.from(secret.slice("whsec_".length), "base64"));
  hmac.update(`${String(headers["webhook-id"])}.${String(headers["webhook-timestamp"])}.`).update(body);
  return headers["webhook-signature"] === `v1,${hmac.digest("base64")}`;
}
