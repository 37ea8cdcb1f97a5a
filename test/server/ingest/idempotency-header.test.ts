import { Readable } from "node:stream";
import { afterAll, beforeAll, expect, test } from "vitest";

import { readLog } from "../../support/event-log.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { createClients, rejectionOf } from "../clients.ts";
import { sketch, toJsonBatch, toMessage } from "../events.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token({ scope: "events.write" });
});
afterAll(() => weir[Symbol.asyncDispose]());

test.each(["Connect binary", "Connect JSON", "gRPC"] as const)(
  "Idempotency-Key applies to CreateEvent in %s",
  async (protocol) => {
    const ingest = (key: string) =>
      createClients(weir.baseUrl, token, protocol, { "Idempotency-Key": key }).ingest;
    const event = toMessage(sketch());
    await ingest(protocol).createEvent({ event });
    const headers = (await readLog(weir, weir.topic)).flatMap((record) => record.headers);
    expect(headers.map(([name, value]) => [name, value?.toString()])).toContainEqual([
      "ce_weiridempotencykey",
      protocol,
    ]);
    const invalid = { violations: [{ field: "idempotency-key" }] };
    expect(await rejectionOf(ingest('"').createEvent({ event }))).toMatchObject(invalid);
    expect(await ingest('"').validateEvent({ event })).toMatchObject(invalid);
  },
);

test.each([
  [{ "Idempotency-Key": "k" }, [expect.stringContaining("weiridempotencykey")]],
  [{}, []],
])("a batch or a stream gets a warning if it has the header: %j", async (header, warnings) => {
  const { headers, body } = toJsonBatch([sketch()]);
  const response = await fetch(`${weir.baseUrl}/v1/events`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, ...headers, ...header },
    body,
  });
  expect({ warnings: [], ...((await response.json()) as object) }).toMatchObject({
    results: [{ receipt: {} }],
    warnings,
  });
  const { ingest } = createClients(weir.baseUrl, token, "gRPC", header);
  const event = toMessage(sketch());
  expect(await ingest.batchCreateEvents({ events: [event] })).toMatchObject({ warnings });
  const responses = [];
  for await (const each of ingest.streamEvents(Readable.from([{ sequence: 1n, event }])))
    responses.push(each);
  expect(responses).toMatchObject([{ warnings }, { outcome: { case: "receipt" }, warnings: [] }]);
});
