import { context, INVALID_SPAN_CONTEXT, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { expect, test } from "vitest";

import { activeTraceContext, type TraceContext } from "../../sdk/index.ts";
import { accept, createTestPublisher, event, UNAVAILABLE } from "../../sdk/testing/publisher.ts";
import { createCaller, trackContext, within } from "../support/traced-caller.ts";

const [first, second] = [createCaller(), createCaller()];

test.each([
  ["in the span that its events share", [first, first], first.headers],
  ["in no span if its events have several", [first, second], {}],
  ["in no span if one of its events has none", [first, undefined], {}],
  ["in no span if its events have none", [undefined, undefined], {}],
])("whoever flushes a batch, it is sent and retried %s", async (_name, callers, expected) => {
  using _ = trackContext();
  const active: TraceContext[] = [];
  const { publisher } = createTestPublisher((ids, call) => {
    active.push(activeTraceContext());
    return call === 1 ? ids.map(() => UNAVAILABLE) : accept(ids, call);
  });
  const receipts = callers.map((caller, id) => within(caller, () => publisher.publish(event(id))));
  await Promise.all([...receipts, within(createCaller(), () => publisher.close())]);
  expect(active).toEqual([expected, expected]);
});

test("there is no trace context without OpenTelemetry, or in a span without ids", () => {
  expect(activeTraceContext()).toEqual({});
  using _ = trackContext();
  const invalid = trace.setSpanContext(ROOT_CONTEXT, INVALID_SPAN_CONTEXT);
  expect(context.with(invalid, activeTraceContext)).toEqual({});
});
