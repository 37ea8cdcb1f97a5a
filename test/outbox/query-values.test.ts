import { ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { describeErrorForLog } from "../../sdk/deliveries/describe-error.ts";
import { traceBatch } from "../../sdk/deliveries/tracing.ts";
import { type PulledDelivery } from "../../sdk/gen/weir/v1/delivery_pb.ts";
import { queryText, type Transaction } from "../../sdk/outbox-transaction.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { type PrismaTx } from "../support/outbox/inbox-libraries.ts";
import { LIBRARIES } from "./libraries.ts";

/** Its second line looks like a frame of a stack. */
const ADA = 'Ada - "Countess"\n    at Lovelace';
const PERSONAL = /Ada|Countess|Lovelace|98765432109/;

/** A statement that fails, its parameter, and what the error must still say. */
const FAILURES = [
  ["insert into work select 'a', $1::text from generate_series(1, 2)", ADA, "violates unique constraint"],
  ["insert into work values (null, $1::text)", ADA, "not-null constraint"],
  ["select $1::text::int", ADA, "invalid input syntax for type integer"],
  ["select $1::text::int", "98765432109", "is out of range for type integer"],
  ["select $1::text::int[]", ADA, "malformed array literal"],
  ["select $1::text::jsonb", ADA, "invalid input syntax for type json"],
  ["select $1::text::tsquery", ADA, "syntax error in tsquery"],
  ["select $1::text::jsonpath", "$ 98765432109", "syntax error"],
  ["select to_date($1::text, 'YYYY')", "Ada", 'invalid value for "YYYY"'],
  ["select (now() at time zone $1::text)::text", ADA, "time zone not recognized"],
  ["select $1::text order from", ADA, 'syntax error at or near "from"'],
  ["select nothing, $1::text", ADA, "does not exist"],
] as const;

const exporter = new InMemorySpanExporter();
let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(
    "create table work (source text not null, id text primary key check (id <> source))",
  );
  trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
  );
});
afterAll(async () => {
  trace.disable();
  await shop[Symbol.asyncDispose]();
});

/** Checks what a consumer would log and put on its span, for the error itself and for one that wraps it. */
function expectNoValues(thrown: unknown, reason: string): void {
  for (const error of [
    thrown,
    new Error(`Could not bill: ${(thrown as Error).message}`, { cause: thrown }),
  ]) {
    const attempt = traceBatch(ROOT_CONTEXT, [{ name: "a/deliveries/1", traceParent: "" } as PulledDelivery]);
    attempt.start();
    attempt.end({ error });
    const { status, events } = exporter.getFinishedSpans().at(-1)!;
    const [log, exception] = [describeErrorForLog(error), events[0]!.attributes!];
    expect.soft(JSON.stringify([log, status, exception])).not.toMatch(PERSONAL);
    expect.soft(log).toContain(reason);
    expect.soft(status.message).toContain(reason);
    expect.soft(exception["exception.stacktrace"]).toMatch(/\n\s+at /);
  }
}

test.for(Object.keys(LIBRARIES))("logs and spans have no query parameters of %s", async (name) => {
  const library = await LIBRARIES[name]!(shop.ownerUrl);
  onTestFinished(() => library.close());
  const failureOf = (work: (tx: Transaction) => Promise<unknown>): Promise<unknown> =>
    library.transaction(work).catch((error: unknown) => error);

  for (const [text, value, reason] of FAILURES)
    expectNoValues(await failureOf((tx) => queryText(tx, { text, values: [value] }, "The outbox")), reason);

  if (name !== "Prisma") return;
  const create = (data: object): Promise<unknown> =>
    failureOf((tx) => (tx as unknown as PrismaTx).work.create({ data } as never));
  expectNoValues(await create({ source: ADA, id: ADA }), "violates check constraint");
  expectNoValues(await create({ source: ADA }), "Argument `id` is missing");
  expectNoValues(await create({ source: ADA, id: 98765432109 }), "Expected String");
});
