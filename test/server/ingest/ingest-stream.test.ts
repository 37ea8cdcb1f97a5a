/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { IngestService, type StreamEventsResponse } from "#gen/weir/v1/ingest_pb.ts";

import { startWeir, type Weir } from "../../support/weir.ts";
import { createClients, rejectionOf, statusRejectionOf } from "../../support/server/clients.ts";
import { idsOnLog, measure, open, openStream, PROTOCOLS, sendAll, WINDOW } from "./event-stream.ts";
import { sketch, toMessage } from "../../support/server/events.ts";

function sequences(results: readonly StreamEventsResponse[]): number[] {
  return results.map(({ sequence }) => Number(sequence)).toSorted((a, b) => a - b);
}

describe("a stream", () => {
  let weir: Weir;
  beforeAll(async () => {
    weir = await startWeir();
  });
  afterAll(() => weir[Symbol.asyncDispose]());

  test.each(Object.keys(PROTOCOLS) as (keyof typeof PROTOCOLS)[])(
    "over %s opens with credit, responds to every event by sequence, and ends with OK",
    async (protocol) => {
      const stream = await open(weir, protocol);
      const ids = Array.from({ length: 2 * WINDOW + 1 }, (_, index) => `${protocol}-${index}`);
      const results = await sendAll(stream, ids, `/stream/${protocol}`);
      expect(sequences(results)).toEqual(ids.map((_, index) => index + 1));
      for (const { sequence, outcome, credit } of results) {
        expect(credit).toBe(1);
        expect(outcome.case).toBe("receipt");
        if (outcome.case !== "receipt") continue;
        expect(outcome.value.name).toContain(`:${ids[Number(sequence) - 1]}`);
        expect(outcome.value.partitionKey).toBe(`/stream/${protocol}`);
      }
      // All have one key, so the topic has them in sending order.
      expect(await idsOnLog(weir, `/stream/${protocol}`)).toEqual(ids);
    },
  );

  test("grants a full window of credit before anything is sent", async () => {
    const stream = await open(weir);
    expect(await stream.next()).toMatchObject({ sequence: 0n, outcome: { case: undefined }, credit: WINDOW });
  });

  test("rejects an invalid event as CreateEvent does, and continues", async () => {
    const stream = await open(weir);
    const { ingest } = createClients(weir.baseUrl, await weir.token());
    const bad = toMessage(sketch({ id: "", source: "a b" }));
    stream.send({ sequence: 5n, event: bad });
    stream.send({ sequence: 9n, event: toMessage(sketch({ id: "good", source: "/rejecting" })) });
    stream.send({ sequence: 10n });
    stream.end();
    const results = await stream.results(3);
    expect(await stream.next()).toBeUndefined();
    const at = (sequence: bigint): StreamEventsResponse["outcome"] | undefined =>
      results.find((result) => result.sequence === sequence)?.outcome;
    const [rejected, missing] = [at(5n), at(10n)];
    if (rejected?.case !== "error" || missing?.case !== "error") throw new Error("They were accepted.");
    expect(statusRejectionOf(rejected.value)).toEqual(await rejectionOf(ingest.createEvent({ event: bad })));
    expect(statusRejectionOf(missing.value)).toEqual(await rejectionOf(ingest.createEvent({})));
    expect(at(9n)?.case).toBe("receipt");
    expect(await idsOnLog(weir, "/rejecting")).toEqual(["good"]);
  });

  test.each([[["0"]], [["-1"]], [["1", "1"]], [["7", "3"]]])(
    "ends on the invalid sequences %j, after responding to earlier events",
    async (given) => {
      const stream = await open(weir);
      const source = `/sequences/${given.join("-")}`;
      for (const text of given) {
        stream.send({ sequence: BigInt(text), event: toMessage(sketch({ source })) });
      }
      await stream.results(given.length - 1);
      const rejection = await rejectionOf(stream.results(1));
      expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_SEQUENCE" });
      expect(rejection.metadata["sequence"]).toBe(given.at(-1));
      expect(await idsOnLog(weir, source)).toHaveLength(given.length - 1);
    },
  );

  test("ends on an event without credit, after responding to earlier events", async () => {
    const stream = await open(weir);
    await stream.next();
    // A server that kept up with the client would return the credit in time.
    process.kill(weir.server.pid, "SIGSTOP");
    try {
      for (let index = 1; index <= WINDOW + 50; index += 1) {
        const event = toMessage(sketch({ id: `${index}`, source: "/beyond" }));
        stream.send({ sequence: BigInt(index), event });
      }
      await expect.poll(() => stream.unsent).toBe(0);
    } finally {
      process.kill(weir.server.pid, "SIGCONT");
    }
    const results: StreamEventsResponse[] = [];
    const reading = async (): Promise<never> => {
      for (;;) results.push(...(await stream.results(1)));
    };
    const rejection = await rejectionOf(reading());
    expect(rejection).toMatchObject({ code: Code.ResourceExhausted, reason: "CREDIT_EXCEEDED" });
    expect(rejection.metadata).toEqual({ sequence: String(results.length + 1), window: String(WINDOW) });
    expect(sequences(results)).toEqual(results.map((_, index) => index + 1));
    expect(await idsOnLog(weir, "/beyond")).toEqual(results.map((_, index) => `${index + 1}`));
  });

  test("needs HTTP/2", async () => {
    const response = await fetch(`${weir.baseUrl}/${IngestService.typeName}/StreamEvents`, {
      method: "POST",
      headers: { "content-type": "application/connect+proto", authorization: `Bearer ${await weir.token()}` },
      body: new Uint8Array(5),
    });
    expect(response.status).toBe(505);
    expect(await response.json()).toMatchObject({ message: expect.stringContaining("HTTP/2") as string });
  });

  test("needs the scope events.write", async () => {
    const token = await weir.token({ scope: "events.read" });
    const { ingest } = createClients(weir.baseUrl, token, "gRPC");
    const stream = openStream(ingest);
    expect(await rejectionOf(stream.next())).toMatchObject({
      code: Code.PermissionDenied,
      reason: "SCOPE_MISSING",
    });
  });

  test("that breaks loses no event whose receipt was read", async () => {
    const stream = await open(weir);
    await stream.next();
    const ids = Array.from({ length: WINDOW }, (_, index) => `broken-${index}`);
    ids.forEach((id, index) =>
      stream.send({
        sequence: BigInt(index + 1),
        event: toMessage(sketch({ id, source: `/broken/${index % 5}` })),
      }),
    );
    const results = await stream.results(20);
    stream.abort();
    const acknowledged = results.map(({ sequence }) => ids[Number(sequence) - 1]);
    // Wait until nothing more is being published.
    await expect.poll(async () => (await measure(weir)).queued).toBe(0);
    const onLog = new Set(await idsOnLog(weir, "/broken"));
    expect(acknowledged.filter((id) => !onLog.has(id!))).toEqual([]);

    // Events without a response are sent again on a new stream.
    const again = await open(weir);
    const rest = ids.filter((id) => !acknowledged.includes(id));
    await sendAll(again, rest, "/broken/again");
    expect(new Set(await idsOnLog(weir, "/broken"))).toEqual(new Set(ids));
  });
});
