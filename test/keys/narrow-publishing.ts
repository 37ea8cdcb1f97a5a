import { randomUUID } from "node:crypto";
import { Readable } from "node:stream";
import { Code } from "@connectrpc/connect";
import { beforeAll, describe, expect, test } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type EventResult } from "#gen/weir/v1/ingest_pb.ts";
import {
  createClients,
  httpRejectionOf,
  PROTOCOLS,
  rejectionOf,
  statusRejectionOf,
} from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { readLog } from "../support/event-log.ts";
import { createApiKey } from "../support/keys.ts";
import { type Weir } from "../support/weir.ts";
import { postEvent } from "../support/server/post-event.ts";

const SCOPES = ["events.write:/own", "events.write:/team/*"];
const OTHER = "/own/other";
const MIXED = ["/own", OTHER, "/team/a"];
const OUTCOMES = ["receipt", "SOURCE_NOT_ALLOWED", "receipt"];
const DENIED = { reason: "SOURCE_NOT_ALLOWED", metadata: { source: OTHER, allowed: "/own /team/*" } };

const eventFrom = (source: string) => toMessage(sketch({ id: randomUUID(), source }));
const outcomeOf = ({ outcome }: Pick<EventResult, "outcome">) =>
  outcome.case === "error" ? statusRejectionOf(outcome.value).reason : outcome.case;

/** Declares the tests of `events.write:SOURCE`, on a Weir that stores events. They run in order. */
export function describeNarrowPublishing(weir: () => Weir): void {
  describe("events.write:SOURCE", () => {
    let key: string;
    beforeAll(async () => {
      key = await createApiKey(weir(), { scopes: SCOPES });
    });

    test.each(PROTOCOLS)("holds for each event over %s, whether or not receipts wait", async (protocol) => {
      const { ingest } = createClients(weir().baseUrl, key, protocol);
      await ingest.createEvent({ event: eventFrom("/own") });
      const event = eventFrom(OTHER);
      for (const waitFor of [Stage.UNSPECIFIED, Stage.STORED]) {
        expect(await rejectionOf(ingest.createEvent({ event, waitFor }))).toMatchObject({
          ...DENIED,
          code: Code.PermissionDenied,
          message: expect.stringContaining('"/own/other". It allows only "/own", "/team/*".') as string,
        });
        const { results } = await ingest.batchCreateEvents({ events: MIXED.map(eventFrom), waitFor });
        expect(results.map(outcomeOf)).toEqual(OUTCOMES);
        expect(results[2]!.outcome.value).toMatchObject({ stage: waitFor || Stage.ACCEPTED });
      }
      expect(await ingest.validateEvent({ event })).toMatchObject({
        valid: false,
        violations: [{ field: "event.source", reason: DENIED.reason }],
      });
    });

    test("holds for each event of a stream, which continues, and in a JWT", async () => {
      const { ingest } = createClients(
        weir().baseUrl,
        await weir().token({ scope: SCOPES.join(" ") }),
        "gRPC",
      );
      const requests = MIXED.map((source, at) => ({ sequence: BigInt(at + 1), event: eventFrom(source) }));
      const [, ...responses] = await Array.fromAsync(ingest.streamEvents(Readable.from(requests)));
      expect(responses.toSorted((a, b) => Number(a.sequence - b.sequence)).map(outcomeOf)).toEqual(OUTCOMES);
    });

    test("holds on every HTTP route", async () => {
      const post = (path: string, body: object): Promise<Response> =>
        fetch(`${weir().baseUrl}/v1/${path}`, {
          method: "POST",
          headers: {
            authorization: `Bearer ${key}`,
            "content-type": `application/cloudevents${Array.isArray(body) ? "-batch" : ""}+json`,
          },
          body: JSON.stringify(body),
        });
      const events = MIXED.map((source) => ({
        specversion: "1.0",
        id: "1",
        source,
        type: "t",
        time: new Date(),
      }));
      expect(await httpRejectionOf(await postEvent(weir(), key, OTHER))).toMatchObject({
        ...DENIED,
        status: 403,
      });
      for (const path of ["events", "events:batchCreate"]) {
        expect((await post(path, events)).status).toBe(207);
        expect((await post(path, [events[1]])).status).toBe(403);
      }
      expect(await (await post("events:validate", events[1]!)).json()).toMatchObject({
        valid: false,
        violations: [{ reason: DENIED.reason }],
      });
    });

    test("has let no denied event into the log", async () => {
      const records = await readLog(weir(), weir().topic);
      const sources = records.map(({ headers }) =>
        String(headers.find(([name]) => name === "ce_source")?.[1]),
      );
      expect(MIXED.filter((source) => sources.includes(source))).toEqual(["/own", "/team/a"]);
    });

    test("keeps its error short, however long the source and the patterns are", async () => {
      const scopes = Array.from({ length: 50 }, (_, at) => `events.write:/${at}${"a".repeat(1_000)}`);
      const response = await postEvent(weir(), await createApiKey(weir(), { scopes }), "b".repeat(50_000));
      const { reason, message, metadata } = await httpRejectionOf(response);
      expect(reason).toBe(DENIED.reason);
      expect(JSON.stringify([message, metadata]).length).toBeLessThan(1_500);
    });
  });
}
