import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { inFormOf, KINDS, sampleEvents } from "./events.ts";
import { type Expectations } from "./expectations.ts";
import { type Mode, type Peer, type PeerEvent, type Read } from "./peer.ts";
import { openPlatform, type Platform } from "./platform.ts";
import { type Offer } from "../support/programs/toolchains.ts";

/** An SDK, the modes that it can send and read, and the expected results. */
interface Sdk {
  readonly name: string;
  readonly offer: Offer<Peer>;
  readonly sends: readonly Mode[];
  readonly reads: readonly Mode[];
  readonly expectations: Expectations;
}

/** The modes that every SDK sends and reads. */
export const COMMON: readonly Mode[] = ["HTTP binary", "HTTP structured JSON", "Kafka binary"];

/** Declares the tests of these SDKs, which share one Weir on Kafka. */
export function describeSdks(sdks: readonly Sdk[]): void {
  let platform: Platform;
  beforeAll(async () => {
    platform = await openPlatform();
  });
  afterAll(() => platform[Symbol.asyncDispose]());

  for (const { name, offer: offered, sends, reads, expectations } of sdks) {
    const why = "missing" in offered ? ` (skipped: ${offered.missing.split("\n", 1)[0]})` : "";

    describe.skipIf("missing" in offered)(`${name}${why}`, () => {
      const peer = "peer" in offered ? offered.peer : undefined;

      test.each(sends)("sends %s", async (mode) => {
        const samples = sampleEvents();
        const events = KINDS.map((kind) => samples[kind]);
        const isBatch = mode === "HTTP batch JSON";
        const sendings = isBatch ? [{ mode, events }] : events.map((event) => ({ mode, events: [event] }));
        const sent = await peer!.send(sendings, platform.destination);
        const outcomes = await platform.outcomes(sent, events);
        expect(byKind((_, index) => outcomes[index])).toEqual(
          byKind((kind) => expectations.sent(mode, kind, samples[kind])),
        );
      });

      test.each(reads)("reads %s", async (mode) => {
        const { events, messages } = platform.written(mode);
        const results = (await peer!.read(messages)).flatMap(singly);
        expect(byKind((kind, index) => seenIn(results[index], events[kind]))).toEqual(
          byKind((kind, index) => expectations.read(mode, events[kind], messages[index]?.key?.toString())),
        );
      });

      test("reads a dead letter", async () => {
        const { message, event } = await platform.deadLetter();
        const [result] = await peer!.read([message]);
        const expected = expectations.read("Kafka structured JSON", event, message.key?.toString());
        expect(seenIn(result, event)).toEqual(expected);
      });
    });
  }
}

function byKind(value: (kind: (typeof KINDS)[number], index: number) => unknown): Record<string, unknown> {
  return Object.fromEntries(KINDS.map((kind, index) => [kind, value(kind, index)]));
}

/** Splits a batch result into one result per event. */
function singly(result: Read): readonly Read[] {
  return "error" in result ? [result] : result.events.map((event) => ({ events: [event] }));
}

/** Returns the event that was read, with its data in the sender's representation. */
function seenIn(result: Read | undefined, { data }: PeerEvent): unknown {
  if (result === undefined || "error" in result) return result?.error;
  const [event, ...more] = result.events;
  if (event === undefined || more.length > 0) return result.events;
  return { ...event, data: inFormOf(data, event.data) };
}
